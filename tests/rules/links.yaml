# The node with which other nodes have loss or delay.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 1m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-dead-endpoints, tracer-peers, tracer-findings, tracer-itself]
tests:
  - name: a sick node is named once, whatever the signal and the form of its address
    interval: 1m
    input_series:
      - {series: 'tracer_node_address_info{node="n4",address="192.168.0.4"}', values: '1x10'}
      - {series: 'tracer_node_address_info{node="n4",address="10.0.4.0/24"}', values: '1x10'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="n4",signal="loss"}', values: '1 1 stale 1x3 stale'}
      - {series: 'tracer_node_link_degraded{node="n2",peer="192.168.0.4",signal="loss"}', values: '1x6 stale'}
      - {series: 'tracer_node_link_degraded{node="n2",peer="192.168.0.4",signal="delay"}', values: '1x6 stale'}
      - {series: 'tracer_node_link_degraded{node="n3",peer="10.0.4.7",signal="delay"}', values: '1x6 stale'}
      - {series: 'tracer_node_link_degraded{node="n4",peer="n1",signal="loss"}', values: '1x6 stale'}
      - {series: 'tracer_node_link_degraded{node="n4",peer="n2",signal="loss"}', values: '1x6 stale'}
      - {series: 'tracer_node_link_degraded{node="n4",peer="n3",signal="loss"}', values: '1x6 stale'}
    promql_expr_test:
      - expr: ALERTS{alertname="TracerNodeNetworkDegraded",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="TracerNodeNetworkDegraded",alertstate="firing"}
        eval_time: 9m
        exp_samples: []
    alert_rule_test:
      - alertname: TracerNodeNetworkDegraded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {node: n4, scope: node, severity: critical}
            exp_annotations:
              summary: "Traffic between node n4 and 3 other nodes is lost or delayed"
              description: "Calls from and to the pods on n4 are slow, even if none fails. kubectl tracer why -A shows the loss or delay, and who is slowed."
              runbook_url: "https://tracer.example/docs/runbooks/TracerNodeNetworkDegraded.md"
  - name: two sick nodes do not accuse their victims
    interval: 1m
    input_series:
      - {series: 'tracer_node_link_degraded{node="x",peer="y",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="y",peer="x",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="x",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="x",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="x",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="n2",peer="x",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="y",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="y",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="y",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{node="n2",peer="y",signal="loss"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (node) (ALERTS{alertname="TracerNodeNetworkDegraded",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{node="x"}', value: 1}
          - {labels: '{node="y"}', value: 1}
  - name: one bad pair, a bad network, a short loss and reporters at their limit name no node
    interval: 1m
    input_series:
      - {series: 'tracer_node_link_degraded{cluster="pair",node="n1",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pair",node="n2",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pair",node="n1",peer="n2",signal="delay"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n1",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n2",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n1",peer="n3",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n3",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n2",peer="n3",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="network",node="n3",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="short",node="n1",peer="n3",signal="loss"}', values: '1 1 stale'}
      - {series: 'tracer_node_link_degraded{cluster="short",node="n2",peer="n3",signal="loss"}', values: '1 1 stale'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="x",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="x",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="x",peer="n3",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="x",peer="n4",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="x",peer="n5",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="y",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="y",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="y",peer="n3",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="y",peer="n4",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="limit",node="y",peer="n5",signal="loss"}', values: '1x5'}
    promql_expr_test:
      - expr: ALERTS{alertname="TracerNodeNetworkDegraded",alertstate="firing"}
        eval_time: 5m
        exp_samples: []
  - name: a node's own report and lost lookups name it together, but lookups or one pod alone do not
    interval: 1m
    input_series:
      - {series: 'tracer_node_link_degraded{cluster="sick",node="n3",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="sick",node="n3",peer="n2",signal="own_loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="sick",node="n3",peer="n2",signal="lookups"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="sick",node="n1",peer="n3",signal="lookups"}', values: '1x5'}
      # What real agents reported while the network lost a fifth of the packets from n3, which had a shop's database.
      - {series: 'tracer_node_link_degraded{cluster="shop",node="n1",peer="n3",signal="lookups"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="shop",node="n2",peer="n3",signal="lookups"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="shop",node="n3",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="shop",node="n3",peer="n2",signal="own_loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="dns",node="n1",peer="n3",signal="lookups"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="dns",node="n2",peer="n3",signal="lookups"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pod",node="n3",peer="n1",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pod",node="n3",peer="n2",signal="loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pod",node="n1",peer="n3",signal="own_loss"}', values: '1x5'}
      - {series: 'tracer_node_link_degraded{cluster="pod",node="n2",peer="n3",signal="own_loss"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (cluster, node) (ALERTS{alertname="TracerNodeNetworkDegraded",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{cluster="sick",node="n3"}', value: 1}
          - {labels: '{cluster="shop",node="n3"}', value: 1}

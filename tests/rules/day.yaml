# What looks back a day; evaluated as seldom as that needs.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 10m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-change, tracer-dead-endpoints, tracer-peers, tracer-itself]
tests:
  - name: the ticket for an overflow ends a day later, and says how many
    interval: 1m
    input_series:
      - series: tracer_node_neighbour_table_fulls_total{node="n1",family="ipv4"}
        values: 3x60 403x1700
    promql_expr_test:
      - expr: count by (node) (ALERTS{alertname="TracerNeighbourTableWasFull",alertstate="firing"})
        eval_time: 23h
        exp_samples:
          - {labels: '{node="n1"}', value: 1}
      - expr: count(ALERTS{alertname="TracerNeighbourTableWasFull"})
        eval_time: 26h
        exp_samples: []
    alert_rule_test:
      - alertname: TracerNeighbourTableWasFull
        eval_time: 26h
        exp_alerts: []
  - name: more failures than yesterday, by node and by cluster; a daily job and more traffic are no news
    interval: 1m
    input_series:
      # From 3 failures a minute to 30, at the same traffic, at 26h; over at 29h.
      - series: tracer_node_dns_lookups_total{node="n1",outcome="noerror"}
        values: 0+600x2000
      - series: tracer_node_dns_lookups_total{node="n1",outcome="timeout"}
        values: 0+3x1560 4680+30x180 10080+3x260
      - series: tracer_node_dns_failures_total{node="n1",cause="no_answer"}
        values: 0+3x1560 4680+30x180 10080+3x260
      # A job that fails for half an hour at that time of each day: at 2.5h and at 26.5h.
      - series: tracer_node_connects_total{node="n2",result="established"}
        values: 0+600x2000
      - series: tracer_node_connects_total{node="n2",result="refused"}
        values: 0x150 0+60x30 1800x1410 1800+60x30 3600x380
      # Ten times the traffic, and ten times the failures with it.
      - series: tracer_node_dns_lookups_total{node="n3",outcome="noerror"}
        values: 0+60x1560 93600+600x440
      - series: tracer_node_dns_lookups_total{node="n3",outcome="servfail"}
        values: 0+1x1560 1560+10x440
      - series: tracer_node_dns_failures_total{node="n3",cause="server"}
        values: 0+1x1560 1560+10x440
      # Has no yesterday.
      - series: tracer_node_connects_total{node="n4",result="established"}
        values: _x1500 0+60x500
      - series: tracer_node_connects_total{node="n4",result="timeout"}
        values: _x1500 0+30x500
    promql_expr_test:
      - expr: count(ALERTS{alertname="TracerFailuresAboveYesterday"})
        eval_time: 25h
        exp_samples: []
      - expr: count by (node, scope, signal) (ALERTS{alertname="TracerFailuresAboveYesterday",alertstate="firing",signal="dns"})
        eval_time: 28h
        exp_samples:
          - {labels: '{node="n1",scope="node",signal="dns"}', value: 1}
          - {labels: '{scope="cluster",signal="dns"}', value: 1}
      # n4 is new, and the cluster has more failures with it.
      - expr: count by (node, scope, signal) (max_over_time(ALERTS{alertname="TracerFailuresAboveYesterday",alertstate="firing",signal="connect"}[33h]))
        eval_time: 33h
        exp_samples:
          - {labels: '{scope="cluster",signal="connect"}', value: 1}
      - expr: count(ALERTS{alertname="TracerFailuresAboveYesterday",signal="dns"})
        eval_time: 31h
        exp_samples: []
    alert_rule_test:
      - alertname: TracerFailuresAboveYesterday
        eval_time: 28h
        exp_alerts:
          - exp_labels: {node: n1, scope: node, severity: warning, signal: dns}
            exp_annotations:
              summary: "Node n1: dns failures are well above the same hour yesterday"
              description: "1800 in the last hour on n1, yesterday 180. The day before the outage often looks like this."
              runbook_url: "https://tracer.example/docs/runbooks/TracerFailuresAboveYesterday.md"
          - exp_labels: {scope: cluster, severity: warning, signal: dns}
            exp_annotations:
              summary: "All nodes together: dns failures are well above the same hour yesterday"
              description: "2400 in the last hour, yesterday 240. Most of them on: n1 1800; n3 600;"
              runbook_url: "https://tracer.example/docs/runbooks/TracerFailuresAboveYesterday.md"
  - name: more harmless failures than yesterday are no news, and hide no real ones
    interval: 1m
    input_series:
      # A client that falls back to another address, from 26h on.
      - {series: 'tracer_node_connects_total{cluster="harmless",node="n1",result="established"}', values: '0+600x1700'}
      - {series: 'tracer_node_connects_total{cluster="harmless",node="n1",result="refused"}', values: '0x1560 600+600x139'}
      - {series: 'tracer_node_harmless_ratio{cluster="harmless",node="n1",signal="connect"}', values: '_x1561 1x139'}
      # It has always done so. From 26h on, 25 real failures a minute are added.
      - {series: 'tracer_node_connects_total{cluster="mixed",node="n1",result="established"}', values: '0+600x1700'}
      - {series: 'tracer_node_connects_total{cluster="mixed",node="n1",result="refused"}', values: '0+600x1560 936625+625x139'}
      - {series: 'tracer_node_harmless_ratio{cluster="mixed",node="n1",signal="connect"}', values: '1x1560 0.96x139'}
      - {series: 'tracer_node_connects_total{cluster="older",node="n1",result="established"}', values: '0+600x1700'}
      - {series: 'tracer_node_connects_total{cluster="older",node="n1",result="refused"}', values: '0x1560 600+600x139'}
      # The rules were upgraded today, so yesterday has only the figures of all failures.
      - {series: 'tracer_node_connects_total{cluster="upgraded",node="n1",result="established"}', values: '_x1500 0+600x200'}
      - {series: 'tracer_node_connects_total{cluster="upgraded",node="n1",result="refused"}', values: '_x1500 0+60x200'}
      - {series: 'node:tracer_attempts:rate1h{cluster="upgraded",node="n1",signal="connect"}', values: '10x1400'}
      - {series: 'node:tracer_failures:rate1h{cluster="upgraded",node="n1",signal="connect"}', values: '0x1400'}
    promql_expr_test:
      - expr: count by (cluster, scope) (ALERTS{alertname="TracerFailuresAboveYesterday",alertstate="firing"})
        eval_time: 28h
        exp_samples:
          - {labels: '{cluster="mixed",scope="node"}', value: 1}
          - {labels: '{cluster="mixed",scope="cluster"}', value: 1}
          - {labels: '{cluster="older",scope="node"}', value: 1}
          - {labels: '{cluster="older",scope="cluster"}', value: 1}
          - {labels: '{cluster="upgraded",scope="node"}', value: 1}
          - {labels: '{cluster="upgraded",scope="cluster"}', value: 1}
  - name: a step in pods, not a roll-out, not a new node
    interval: 1m
    input_series:
      # The autoscaler took a node away at 2h.
      - series: tracer_node_pods{node="n1",source="kubernetes"}
        values: 30x120 45x300
      - series: tracer_node_pods{node="n1",source="local"}
        values: 300x420
      - series: tracer_node_pods{node="n2",source="kubernetes"}
        values: 30x110 45x8 30x302
      - series: tracer_node_pods{node="n3",source="kubernetes"}
        values: _x110 0+5x8 40x302
    promql_expr_test:
      - expr: count(ALERTS{alertname="TracerPodsStepOnNode",alertstate="firing"})
        eval_time: 2h5m
        exp_samples: []
      - expr: count by (node, severity) (ALERTS{alertname="TracerPodsStepOnNode",alertstate="firing"})
        eval_time: 2h30m
        exp_samples:
          - {labels: '{node="n1",severity="info"}', value: 1}
      - expr: count by (node) (max_over_time(ALERTS{alertname="TracerPodsStepOnNode",alertstate="firing"}[7h]))
        eval_time: 7h
        exp_samples:
          - {labels: '{node="n1"}', value: 1}
      - expr: count(ALERTS{alertname="TracerPodsStepOnNode"})
        eval_time: 4h
        exp_samples: []
    alert_rule_test:
      - alertname: TracerPodsStepOnNode
        eval_time: 2h30m
        exp_alerts:
          - exp_labels: {node: n1, scope: node, severity: info}
            exp_annotations:
              summary: "Node n1 has 15 pods more than an hour ago"
              description: "45 pods are on n1 now. What is shared by all pods of a node, such as its neighbour tables, fills with them."
              runbook_url: "https://tracer.example/docs/runbooks/TracerPodsStepOnNode.md"

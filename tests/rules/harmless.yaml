# Failures that `tracer why` calls harmless fire no alert, and hide no real ones.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 1m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-change, tracer-dead-endpoints, tracer-peers, tracer-itself]
tests:
  - name: harmless calls to a dead endpoint, real ones, and an older agent
    interval: 1m
    input_series:
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="harmless",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="harmless",destination="[::1]:8080"}', values: '1x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="tracer",exported_namespace="shop",exported_pod="google",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="tracer",exported_namespace="shop",exported_pod="google",destination="[::1]:8080"}', values: '1x20'}
      # The share ends before the rate does.
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="stopped",destination="[::1]:8080"}', values: '0+60x5 300x14'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="stopped",destination="[::1]:8080"}', values: '1x5 stale'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="mixed",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="mixed",destination="[::1]:8080"}', values: '0.9x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="later",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="later",destination="[::1]:8080"}', values: '1x9 0x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="older",namespace="shop",pod="older",destination="[::1]:8080"}', values: '0+60x20'}
    promql_expr_test:
      - expr: count by (pod) (max_over_time(ALERTS{alertname="TracerDeadEndpointTraffic",alertstate="pending"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{pod="later"}', value: 1}
          - {labels: '{pod="mixed"}', value: 1}
          - {labels: '{pod="older"}', value: 1}
      - expr: count by (pod) (ALERTS{alertname="TracerDeadEndpointTraffic",alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{pod="mixed"}', value: 1}
          - {labels: '{pod="older"}', value: 1}
      # Four minutes after the first real failure.
      - expr: count by (pod) (ALERTS{alertname="TracerDeadEndpointTraffic",alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{pod="later"}', value: 1}
          - {labels: '{pod="mixed"}', value: 1}
          - {labels: '{pod="older"}', value: 1}
  - name: many harmless callers are no page, until they have real failures too
    interval: 1m
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p0",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p0",destination="[::1]:8080"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p1",destination="[::1]:8081"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p1",destination="[::1]:8081"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p2",destination="[::1]:8082"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p2",destination="[::1]:8082"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p3",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p3",destination="[::1]:8080"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p4",destination="[::1]:8081"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p4",destination="[::1]:8081"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p5",destination="[::1]:8082"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p5",destination="[::1]:8082"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p6",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p6",destination="[::1]:8080"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p7",destination="[::1]:8081"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p7",destination="[::1]:8081"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p8",destination="[::1]:8082"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p8",destination="[::1]:8082"}', values: '1x9 0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="p9",destination="[::1]:8080"}', values: '0+60x20'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="p9",destination="[::1]:8080"}', values: '1x9 0.5x10'}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertname="TracerDeadEndpointTrafficWidespread"}[9m]))
        eval_time: 9m
        exp_samples: []
      - expr: count(ALERTS{alertname="TracerDeadEndpointTrafficWidespread",alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{}', value: 1}
  - name: a port scan makes no node odd, and does not hide real failures that are 1 % of all
    interval: 1m
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n1",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n2",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n3",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n4",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n5"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n5",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n6"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n6",result="established"}', values: '0+100x25'}
      - {series: 'tracer_build_info{node="n7"}', values: '1x25'}
      - {series: 'tracer_node_connects_total{node="n7",result="established"}', values: '0+100x25'}
      # Only a scan.
      - {series: 'tracer_node_connects_total{node="n1",result="refused"}', values: '0+1000x25'}
      - {series: 'tracer_node_harmless_ratio{node="n1",signal="connect"}', values: '1x25'}
      # A scan, and 10 real failures beside 100 successes.
      - {series: 'tracer_node_connects_total{node="n2",result="refused"}', values: '0+1000x25'}
      - {series: 'tracer_node_harmless_ratio{node="n2",signal="connect"}', values: '0.99x25'}
      # An older agent.
      - {series: 'tracer_node_connects_total{node="n3",result="refused"}', values: '0+1000x25'}
      - {series: 'tracer_node_connects_total{node="n4",result="refused"}', values: '0x25'}
      - {series: 'tracer_node_connects_total{node="n5",result="refused"}', values: '0x25'}
      - {series: 'tracer_node_connects_total{node="n6",result="refused"}', values: '0x25'}
      - {series: 'tracer_node_connects_total{node="n7",result="refused"}', values: '0x25'}
    promql_expr_test:
      - expr: count by (node) (ALERTS{alertname="TracerNodeOutlier",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{node="n2"}', value: 1}
          - {labels: '{node="n3"}', value: 1}
      - expr: count(max_over_time(ALERTS{node="n1"}[25m]))
        eval_time: 25m
        exp_samples: []
  - name: each peer has its own share of harmless failures
    interval: 1m
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x25'}
      # Long polls to a node, and clients that only send to an address.
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n3",kind="unanswered"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="n3",kind="unanswered"}', values: '1x25'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="n3",kind="unanswered"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="n3",kind="unanswered"}', values: '1x25'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="10.96.0.1",kind="unanswered"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="10.96.0.1",kind="unanswered"}', values: '1x25'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="10.96.0.1",kind="unanswered"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="10.96.0.1",kind="unanswered"}', values: '1x25'}
      # Few real failures: beside harmless ones to the same peer, and alone.
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n4",kind="connect"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="n4",kind="connect"}', values: '0.99x25'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="n4",kind="connect"}', values: '0+1000x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="n4",kind="connect"}', values: '0.99x25'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="10.96.0.2",kind="connect"}', values: '0+5x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="10.96.0.2",kind="connect"}', values: '0x25'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="10.96.0.2",kind="connect"}', values: '0+5x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="10.96.0.2",kind="connect"}', values: '0x25'}
      # Older agents.
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="10.96.0.3",kind="connect"}', values: '0+5x25'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="10.96.0.3",kind="connect"}', values: '0+5x25'}
    promql_expr_test:
      - expr: count by (peer) (ALERTS{alertname="TracerManyNodesFailTowardsPeer",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="n4"}', value: 1}
          - {labels: '{peer="10.96.0.2"}', value: 1}
          - {labels: '{peer="10.96.0.3"}', value: 1}
      - expr: count(max_over_time(ALERTS{peer=~"n3|10.96.0.1"}[25m]) or max_over_time(ALERTS{node="n3"}[25m]))
        eval_time: 25m
        exp_samples: []
  - name: one doubtful failure on each of two nodes, minutes apart, is no alert
    interval: 30s
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x40'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x40'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="10.96.0.1",kind="unanswered"}', values: '0+1x40'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="10.96.0.1",kind="unanswered"}', values: '1x19 0 0.5 1x18'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="10.96.0.1",kind="unanswered"}', values: '0+1x40'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="10.96.0.1",kind="unanswered"}', values: '1x25 0 0.5 1x12'}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertname="TracerManyNodesFailTowardsPeer"}[20m]))
        eval_time: 20m
        exp_samples: []
  - name: harmless failures that go on do not make a page of real ones that are over
    interval: 1m
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x25'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x25'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n3",kind="connect"}', values: '0+100x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="n3",kind="connect"}', values: '1x9 0.5 1x14'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="n3",kind="connect"}', values: '0+100x25'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n2",peer="n3",kind="connect"}', values: '1x9 0.5 1x14'}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertname="TracerManyNodesFailTowardsPeer",alertstate="firing"}[25m]))
        eval_time: 25m
        exp_samples: []

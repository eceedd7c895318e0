# The value of each recording rule. Numerators differ from denominators, and most inputs have a series that must be left out.
# A case about later rules has the results of earlier ones as its input. `0+60x10` is one per second.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
evaluation_interval: 1m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours]
tests:
  - name: lookups, connects and neighbour entries of a node
    interval: 1m
    input_series:
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="noerror"}', values: '0+480x10'}
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="timeout"}', values: '0+60x10'}
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="unreachable"}', values: '0+30x10'}
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="servfail"}', values: '0+30x10'}
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="nxdomain"}', values: '0+240x10'}
      - {series: 'tracer_node_dns_lookups_total{node="n1",outcome="abandoned"}', values: '0+60x10'}
      - {series: 'tracer_node_dns_failures_total{node="n1",cause="no_answer"}', values: '0+60x10'}
      - {series: 'tracer_node_dns_failures_total{node="n1",cause="netfilter"}', values: '0+30x10'}
      - {series: 'tracer_node_dns_failures_total{node="n1",cause="server"}', values: '0+30x10'}
      - {series: 'tracer_node_dns_unresolved_total{node="n1"}', values: '0+180x10'}
      - {series: 'tracer_node_dns_slow_lookups_total{node="n1",cause="server"}', values: '0+30x10'}
      - {series: 'tracer_node_dns_slow_lookups_total{node="n1",cause="unknown"}', values: '0+0x10'}
      - {series: 'tracer_node_connects_total{node="n1",result="established"}', values: '0+900x10'}
      - {series: 'tracer_node_connects_total{node="n1",result="refused"}', values: '0+240x10'}
      - {series: 'tracer_node_connects_total{node="n1",result="timeout"}', values: '0+60x10'}
      - {series: 'tracer_node_neighbour_creates_total{node="n1",result="created"}', values: '0+420x10'}
      - {series: 'tracer_node_neighbour_creates_total{node="n1",result="table_full"}', values: '0+60x10'}
      # The lowest share counts.
      - {series: 'tracer_node_harmless_ratio{node="n1",signal="connect"}', values: '0.8x8 0.4 0.8'}
      - {series: 'tracer_pod_retransmits_total{node="n1",namespace="shop",pod="cart-0"}', values: '0+120x10'}
      - {series: 'tracer_node_pods_without_series{node="n2"}', values: '7x10'}
    promql_expr_test:
      - expr: round(node:tracer_dns_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",cause="no_answer"}', value: 1}
          - {labels: '{node="n1",cause="netfilter"}', value: 0.5}
          - {labels: '{node="n1",cause="server"}', value: 0.5}
      - expr: round(node:tracer_attempts:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 10}
          - {labels: '{node="n1",signal="connect"}', value: 20}
          - {labels: '{node="n1",signal="neighbour"}', value: 8}
      - expr: round(node:tracer_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 2}
          - {labels: '{node="n1",signal="connect"}', value: 5}
          - {labels: '{node="n1",signal="neighbour"}', value: 1}
      - expr: round(node:tracer_failures:ratio_rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 0.2}
          - {labels: '{node="n1",signal="connect"}', value: 0.25}
          - {labels: '{node="n1",signal="neighbour"}', value: 0.125}
      - expr: round(node:tracer_relevant_attempts:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 10}
          - {labels: '{node="n1",signal="connect"}', value: 18}
          - {labels: '{node="n1",signal="neighbour"}', value: 8}
      - expr: round(node:tracer_relevant_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 2}
          - {labels: '{node="n1",signal="connect"}', value: 3}
          - {labels: '{node="n1",signal="neighbour"}', value: 1}
      - expr: round(node:tracer_attempts:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 3000}
          - {labels: '{node="n1",signal="connect"}', value: 6000}
      - expr: round(node:tracer_failures:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 600}
          - {labels: '{node="n1",signal="connect"}', value: 1500}
          - {labels: '{node="n1",signal="neighbour"}', value: 300}
          - {labels: '{node="n1",signal="retransmit"}', value: 600}
          - {labels: '{node="n2",signal="retransmit"}', value: 0}
      - expr: round(node:tracer_relevant_attempts:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 3000}
          - {labels: '{node="n1",signal="connect"}', value: 5400}
      - expr: round(node:tracer_relevant_failures:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 600}
          - {labels: '{node="n1",signal="connect"}', value: 900}
          - {labels: '{node="n1",signal="neighbour"}', value: 300}
      - expr: round(node:tracer_dns_unresolved:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 3}
      - expr: round(node:tracer_dns_names:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 11}
      - expr: round(node:tracer_dns_others_fault:ratio5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 0.5}
      - expr: round(node:tracer_dns_failing:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 0.2}
      - expr: round(node:tracer_dns_slow:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",cause="server"}', value: 0.5}
      - expr: round(node:tracer_dns_slow:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 0.04}
  - name: failed requests are a share of the connections that clients have used
    interval: 1m
    input_series:
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="answered"}', values: '0+4140x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="closed"}', values: '0+60x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="reset"}', values: '0+120x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="cut_off"}', values: '0+240x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="given_up"}', values: '0+480x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="stalled"}', values: '0+960x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="client",outcome="unused"}', values: '0+600x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="server",outcome="answered"}', values: '0+300x10'}
      - {series: 'tracer_node_connections_total{node="n1",side="server",outcome="reset"}', values: '0+600x10'}
      # Without a used connection there is no share.
      - {series: 'tracer_node_connections_total{node="n2",side="client",outcome="reset"}', values: '0+0x10'}
      - {series: 'tracer_node_connections_total{node="n2",side="client",outcome="unused"}', values: '0+600x10'}
    promql_expr_test:
      - expr: round(node:tracer_request_failures:ratio_rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 0.31}
  - name: agents, addresses, pods and neighbour tables of a node
    interval: 1m
    input_series:
      - {series: 'tracer_build_info{node="n1",version="1"}', values: '1x10'}
      - {series: 'tracer_build_info{node="n1",version="2"}', values: '1x10'}
      - {series: 'tracer_node_address_info{node="n1",address="10.0.0.1"}', values: '1x10'}
      - {series: 'tracer_node_pods{node="n1",source="kubernetes"}', values: '30x10'}
      - {series: 'tracer_node_pods{node="n1",source="cri"}', values: '28x10'}
      - {series: 'tracer_node_pods{node="n1",source="local"}', values: '90x10'}
      - {series: 'tracer_node_neighbour_entries_peak{node="n1",family="ipv4"}', values: '768x10'}
      - {series: 'tracer_node_neighbour_entries_limit{node="n1",family="ipv4",threshold="2"}', values: '512x10'}
      - {series: 'tracer_node_neighbour_entries_limit{node="n1",family="ipv4",threshold="3"}', values: '1024x10'}
      - {series: 'tracer_node_neighbour_time_until_full_seconds{node="n1",family="ipv4"}', values: '90x10'}
      - {series: 'tracer_node_neighbour_table_fulls_total{node="n1",family="ipv4"}', values: '0+6x10'}
    promql_expr_test:
      - expr: round(node:tracer_agents:count, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 2}
      - expr: round(node:tracer_addresses:count, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",address="10.0.0.1"}', value: 1}
      - expr: round(node:tracer_pods:max, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 30}
      - expr: round(node:tracer_neighbour_entries:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",family="ipv4"}', value: 0.75}
      - expr: round(node:tracer_neighbour_time_until_full_seconds:min, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",family="ipv4"}', value: 90}
      - expr: round(node:tracer_neighbour_table_fulls:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",family="ipv4"}', value: 0.1}
      - expr: round(node:tracer_neighbour_table_fulls:increase1d, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",family="ipv4"}', value: 60}
  - name: peers, Services and links of a node
    interval: 1m
    input_series:
      - {series: 'tracer_node_service_failures_total{node="n1",service="shop/db",kind="connect"}', values: '0+30x10'}
      - {series: 'tracer_node_service_failures_total{node="n1",service="shop/db",kind="retransmit"}', values: '0+60x10'}
      - {series: 'tracer_node_service_failures_total{node="n1",service="shop/db",kind="dns"}', values: '0+0x10'}
      - {series: 'tracer_node_service_failures_total{node="n1",service="(other)",kind="connect"}', values: '0+60x10'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n2",kind="connect"}', values: '0+12x10'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n2",kind="retransmit"}', values: '0+30x10'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n2",kind="dns"}', values: '0+0x10'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="n3",kind="dns"}', values: '0+6x10'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="(other)",kind="connect"}', values: '0+60x10'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="n2",kind="connect"}', values: '0.25x10'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="n3",kind="dns"}', values: '1x10'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="n2",signal="loss"}', values: '1x9 0'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="n2",signal="delay"}', values: '0x10'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="n3",signal="own_loss"}', values: '1x10'}
      - {series: 'tracer_node_link_degraded{node="n1",peer="n4",signal="lookups"}', values: '1x10'}
    promql_expr_test:
      - expr: round(node:tracer_service_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",service="shop/db",kind="connect"}', value: 0.5}
      - expr: round(node_peer:tracer_failures:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n2",kind="connect"}', value: 60}
          - {labels: '{node="n1",peer="n2",kind="retransmit"}', value: 150}
          - {labels: '{node="n1",peer="n3",kind="dns"}', value: 30}
      - expr: round(node_peer:tracer_relevant_failures:increase5m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n2",kind="connect"}', value: 45}
          - {labels: '{node="n1",peer="n2",kind="retransmit"}', value: 150}
      - expr: round(node_peer:tracer_failures:increase2m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n2"}', value: 24}
          - {labels: '{node="n1",peer="n3"}', value: 12}
      - expr: round(node_peer:tracer_relevant_failures:increase2m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n2"}', value: 24}
      - expr: round(node_peer:tracer_link_degraded:max, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n2",signal="loss"}', value: 1}
          - {labels: '{node="n3",peer="n1",signal="own_loss"}', value: 1}
      - expr: round(node_peer:tracer_link_loses_lookups:max, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",peer="n4"}', value: 1}
  - name: calls of pods and workloads
    interval: 1m
    input_series:
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="noerror"}', values: '0+252x10'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="timeout"}', values: '0+108x10'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="nxdomain"}', values: '0+60x10'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="abandoned"}', values: '0+30x10'}
      - {series: 'tracer_pod_dns_failures_total{node="n1",namespace="shop",pod="cart-0",cause="no_answer"}', values: '0+108x10'}
      - {series: 'tracer_pod_dns_slow_lookups_total{node="n1",namespace="shop",pod="cart-0",cause="server"}', values: '0+36x10'}
      - {series: 'tracer_pod_dns_slow_lookups_total{node="n1",namespace="shop",pod="cart-0",cause="unknown"}', values: '0+0x10'}
      - {series: 'tracer_pod_dns_unresolved_total{node="n1",namespace="shop",pod="cart-0"}', values: '0+30x10'}
      - {series: 'tracer_pod_connects_total{node="n1",namespace="shop",pod="cart-0",result="established"}', values: '0+600x10'}
      - {series: 'tracer_pod_connects_total{node="n1",namespace="shop",pod="cart-0",result="refused"}', values: '0+24x10'}
      - {series: 'tracer_pod_connections_total{node="n1",namespace="shop",pod="cart-0",side="client",outcome="answered"}', values: '0+600x10'}
      - {series: 'tracer_pod_connections_total{node="n1",namespace="shop",pod="cart-0",side="client",outcome="reset"}', values: '0+18x10'}
      - {series: 'tracer_pod_connections_total{node="n1",namespace="shop",pod="cart-0",side="server",outcome="reset"}', values: '0+60x10'}
      # As Google's managed Prometheus labels a pod.
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="tracer",pod="agent",exported_namespace="shop",exported_pod="web-0",outcome="noerror"}', values: '0+228x10'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="tracer",pod="agent",exported_namespace="shop",exported_pod="web-0",outcome="servfail"}', values: '0+12x10'}
      - {series: 'tracer_pod_dns_failures_total{node="n1",namespace="tracer",pod="agent",exported_namespace="shop",exported_pod="web-0",cause="server"}', values: '0+12x10'}
      # This pod is healthy, so n1 does not fail widely.
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="db-0",outcome="noerror"}', values: '0+60x10'}
      - {series: 'tracer_pod_dns_failures_total{node="n1",namespace="shop",pod="db-0",cause="no_answer"}', values: '0+0x10'}
      - {series: 'node:tracer_dns_failing:ratio{node="n1"}', values: '0.2x10'}
      - {series: 'node:tracer_dns_failing:ratio{node="n2"}', values: '0.4x10'}
      - {series: 'node:tracer_dns_failing:ratio{node="n3"}', values: '0.5x10'}
      - {series: 'node:tracer_attempts:rate3m{node="n1",signal="dns"}', values: '11x10'}
      - {series: 'node:tracer_attempts:rate3m{node="n2",signal="dns"}', values: '1x10'}
      - {series: 'node:tracer_attempts:rate3m{node="n3",signal="dns"}', values: '1x10'}
      - {series: 'node:tracer_attempts:rate3m{node="n4",signal="dns"}', values: '0.01x10'}
    promql_expr_test:
      - expr: round(pod:tracer_dns_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0",cause="no_answer"}', value: 1.8}
          - {labels: '{node="n1",namespace="shop",pod="web-0",cause="server"}', value: 0.2}
      - expr: round(pod:tracer_dns_failures:ratio_rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0"}', value: 0.3}
          - {labels: '{node="n1",namespace="shop",pod="web-0"}', value: 0.05}
      - expr: round(pod:tracer_dns_failing:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0"}', value: 0.3}
      - expr: round(pod:tracer_dns_slow:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0",cause="server"}', value: 0.6}
      - expr: round(node:tracer_dns_worst_pod:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1"}', value: 0.9}
      - expr: round(node:tracer_dns_failing_widely:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n2"}', value: 0.4}
          - {labels: '{node="n3"}', value: 0.5}
      - expr: round(cluster:tracer_dns_failing_nodes:ratio, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{}', value: 0.667}
      - expr: round(node:tracer_workload_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",workload="cart",signal="dns"}', value: 2.3}
          - {labels: '{node="n1",namespace="shop",workload="cart",signal="connect"}', value: 0.4}
          - {labels: '{node="n1",namespace="shop",workload="cart",signal="request"}', value: 0.3}
          - {labels: '{node="n1",namespace="shop",workload="web",signal="dns"}', value: 0.2}
      - expr: round(node:tracer_workload_dns_failures:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",workload="cart",kind="error"}', value: 1.8}
          - {labels: '{node="n1",namespace="shop",workload="cart",kind="not_found"}', value: 0.5}
          - {labels: '{node="n1",namespace="shop",workload="web",kind="error"}', value: 0.2}
  - name: dead endpoints and their callers
    interval: 1m
    input_series:
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.6:80"}', values: '0+30x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.7:80"}', values: '0+6x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="cart-0",destination="(other)"}', values: '0+60x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="web-0",destination="10.0.0.8:80"}', values: '0+12x10'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="(host)",pod="kubelet",destination="10.0.0.9:80"}', values: '0+60x10'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.7:80"}', values: '0.5x10'}
      - {series: 'tracer_pod_dead_endpoint_harmless_ratio{node="n1",namespace="shop",pod="web-0",destination="10.0.0.8:80"}', values: '1x10'}
      - {series: 'node:tracer_agents:count{cluster="healthy",node="n1"}', values: '1x10'}
    promql_expr_test:
      - expr: round(pod:tracer_dead_endpoint_attempts:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.6:80"}', value: 0.5}
          - {labels: '{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.7:80"}', value: 0.1}
          - {labels: '{node="n1",namespace="shop",pod="web-0",destination="10.0.0.8:80"}', value: 0.2}
          - {labels: '{node="n1",namespace="(host)",pod="kubelet",destination="10.0.0.9:80"}', value: 1}
      - expr: round(pod:tracer_relevant_dead_endpoint_attempts:rate3m, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.6:80"}', value: 0.5}
          - {labels: '{node="n1",namespace="shop",pod="cart-0",destination="10.0.0.7:80"}', value: 0.1}
          - {labels: '{node="n1",namespace="(host)",pod="kubelet",destination="10.0.0.9:80"}', value: 1}
      - expr: round(cluster:tracer_dead_endpoint_callers:count, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{}', value: 1}
          - {labels: '{cluster="healthy"}', value: 0}
      - expr: round(cluster:tracer_dead_endpoints:count, 0.001)
        eval_time: 10m
        exp_samples:
          - {labels: '{}', value: 2}
          - {labels: '{cluster="healthy"}', value: 0}
  - name: findings and their subjects
    interval: 1m
    input_series:
      # The second finding explains the only client of the first.
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",rule="connects-fail",cause="port-closed",rank="0",side="server",severity="warning"}', values: '1x5'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",rule="connects-fail",cause="wrong-target-port",rank="2",side="server",severity="warning"}', values: '1x5'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/db",rule="connects-fail",cause="port-closed",rank="0",client="10.0.0.1"}', values: '1x5'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/db",rule="connects-fail",cause="wrong-target-port",rank="2",client="10.0.0.1"}', values: '1x5'}
      - {series: 'tracer_finding_subject{node="n3",rule="table-full",cause="neighbour-table-full",severity="critical"}', values: '1x5'}
      # These calls no longer fail.
      - {series: 'tracer_finding_subject{node="n1",subject="shop/web",rule="packets-dropped",cause="network-policy",rank="2",side="server",severity="warning"}', values: '0x5'}
      - {series: 'tracer_finding_pod{node="n1",namespace="shop",pod="cart-0",destination="[fd00::9]:80",subject="shop/db",severity="warning",rule="dead-endpoint",cause="deleted-pod"}', values: '1x3 stale'}
      # An older agent reports no subject.
      - {series: 'tracer_finding{node="n4",namespace="shop",pod="cart-0",severity="warning",rule="connects-fail"}', values: '1x5'}
      - {series: 'tracer_finding_cause{node="n4",namespace="shop",pod="cart-0",severity="warning",rule="connects-fail",cause="no-route"}', values: '1x5'}
    promql_expr_test:
      - expr: round(pod:tracer_finding_headline:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n4",namespace="shop",pod="cart-0",severity="warning",rule="connects-fail",cause="no-route"}', value: 1}
      - expr: round(node:tracer_finding_subject:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",subject="shop/db",rule="connects-fail",cause="port-closed",rank="0",side="server",severity="warning",namespace="shop"}', value: 1}
          - {labels: '{node="n2",subject="shop/db",rule="connects-fail",cause="wrong-target-port",rank="2",side="server",severity="warning",namespace="shop"}', value: 1}
          - {labels: '{node="n3",rule="table-full",cause="neighbour-table-full",severity="critical"}', value: 1}
          - {labels: '{node="n1",subject="shop/web",rule="packets-dropped",cause="network-policy",rank="2",side="server",severity="warning",namespace="shop"}', value: 0}
          - {labels: '{node="n4",namespace="shop",subject="shop/cart",severity="warning",rule="connects-fail",cause="no-route"}', value: 0.3}
      - expr: round(node:tracer_finding_client:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",subject="shop/db",rule="connects-fail",cause="port-closed",rank="0",client="10.0.0.1"}', value: 1}
          - {labels: '{node="n2",subject="shop/db",rule="connects-fail",cause="wrong-target-port",rank="2",client="10.0.0.1"}', value: 1}
      - expr: round(pod:tracer_finding_pod:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",namespace="shop",pod="cart-0",destination="[fd00::9]:80",subject="shop/db",severity="warning",rule="dead-endpoint",cause="deleted-pod"}', value: 1}
      - expr: round(peer:tracer_subject:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="fd00::9",subject="shop/db"}', value: 1}
      - expr: round(node:tracer_node_fault:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n3",rule="table-full",cause="neighbour-table-full"}', value: 1}
      - expr: round(finding:tracer_explained_client:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",subject="shop/db",rule="connects-fail",cause="port-closed",rank="0",client="10.0.0.1"}', value: 1}
      - expr: round(finding:tracer_leading:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n2",subject="shop/db",rule="connects-fail",cause="wrong-target-port",rank="2",side="server",severity="warning",namespace="shop"}', value: 1}
          - {labels: '{node="n3",rule="table-full",cause="neighbour-table-full",severity="critical"}', value: 1}
          - {labels: '{node="n1",subject="shop/web",rule="packets-dropped",cause="network-policy",rank="2",side="server",severity="warning",namespace="shop"}', value: 0}
          - {labels: '{node="n4",namespace="shop",subject="shop/cart",severity="warning",rule="connects-fail",cause="no-route"}', value: 0.3}
      - expr: round(finding:tracer_warnings:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n2",namespace="shop",subject="shop/db",cause="wrong-target-port"}', value: 1}
          - {labels: '{node="n1",namespace="shop",subject="shop/web",cause="network-policy"}', value: 0}
          - {labels: '{node="n4",namespace="shop",subject="shop/cart",cause="no-route"}', value: 0.3}
      - expr: round(subject:tracer_failing:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/db",cause="wrong-target-port"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/web",cause="network-policy"}', value: 0}
          - {labels: '{namespace="shop",subject="shop/cart",cause="no-route"}', value: 0.3}
  - name: peers by the names of their nodes
    interval: 1m
    input_series:
      - {series: 'node:tracer_agents:count{node="n1"}', values: '1x5'}
      - {series: 'node:tracer_agents:count{node="n2"}', values: '1x5'}
      # A node that is no longer scraped keeps its name and addresses.
      - {series: 'node:tracer_agents:count{node="n3"}', values: '1 stale'}
      - {series: 'node:tracer_addresses:count{node="n3",address="10.0.0.3"}', values: '1 stale'}
      - {series: 'node:tracer_addresses:count{node="n3",address="10.244.3.0/24"}', values: '1 stale'}
      - {series: 'node:tracer_addresses:count{node="n1",address="169.254.20.10"}', values: '1x5'}
      - {series: 'node:tracer_addresses:count{node="n2",address="169.254.20.10"}', values: '1x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n1",peer="10.0.0.3",kind="connect"}', values: '20x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n1",peer="10.244.3.7",kind="connect"}', values: '10x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n1",peer="127.0.0.1",kind="connect"}', values: '50x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n1",peer="n2",kind="retransmit"}', values: '100x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n2",peer="n3",kind="dns"}', values: '8x5'}
      - {series: 'node_peer:tracer_failures:increase5m{node="n2",peer="192.0.2.1",kind="connect"}', values: '3x5'}
      - {series: 'tracer_node_peer_harmless_ratio{node="n1",peer="10.0.0.3",kind="connect"}', values: '0.25x5'}
      - {series: 'node:tracer_dns_others_fault:ratio5m{node="n2"}', values: '0.25x5'}
      - {series: 'node_peer:tracer_link_degraded:max{node="n1",peer="10.0.0.3",signal="loss"}', values: '1x5'}
      - {series: 'node_peer:tracer_link_degraded:max{node="n2",peer="n3",signal="delay"}', values: '1x5'}
      - {series: 'node_peer:tracer_link_degraded:max{node="n3",peer="n1",signal="loss"}', values: '1x5'}
    promql_expr_test:
      - expr: round(peer:tracer_nodes:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="n1"}', value: 1}
          - {labels: '{peer="n2"}', value: 1}
          - {labels: '{peer="n3"}', value: 1}
      - expr: round(cluster:tracer_many_nodes:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{}', value: 2}
      - expr: round(peer:tracer_address_node:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{address="10.0.0.3",peer_node="n3"}', value: 1}
          - {labels: '{address="10.244.3.0/24",peer_node="n3"}', value: 1}
      - expr: round(peer:tracer_peer_node:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="10.0.0.3",peer_node="n3"}', value: 1}
          - {labels: '{peer="10.244.3.7",peer_node="n3"}', value: 1}
      - expr: round(node_peer:tracer_named_failures:increase5m, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",peer="n3",kind="connect"}', value: 30}
          - {labels: '{node="n1",peer="n2",kind="retransmit"}', value: 100}
          - {labels: '{node="n2",peer="n3",kind="dns"}', value: 8}
          - {labels: '{node="n2",peer="192.0.2.1",kind="connect"}', value: 3}
      - expr: round(node_peer:tracer_named_relevant_failures:increase5m, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",peer="n3",kind="connect"}', value: 25}
          - {labels: '{node="n1",peer="n2",kind="retransmit"}', value: 100}
          - {labels: '{node="n2",peer="n3",kind="dns"}', value: 8}
          - {labels: '{node="n2",peer="192.0.2.1",kind="connect"}', value: 3}
      - expr: round(node_peer:tracer_others_failures:increase5m, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",peer="n3",kind="connect"}', value: 25}
          - {labels: '{node="n2",peer="n3",kind="dns"}', value: 2}
          - {labels: '{node="n2",peer="192.0.2.1",kind="connect"}', value: 3}
      - expr: round(peer:tracer_failing_nodes:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="n3"}', value: 1}
      - expr: round(peer:tracer_accusing_nodes:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="n3"}', value: 2}
          - {labels: '{peer="192.0.2.1"}', value: 1}
      - expr: round(node_peer:tracer_named_link_degraded:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",peer="n3"}', value: 1}
          - {labels: '{node="n2",peer="n3"}', value: 1}
          - {labels: '{node="n3",peer="n1"}', value: 1}
      - expr: round(peer:tracer_degraded_links:count, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{peer="n3"}', value: 2}
          - {labels: '{peer="n1"}', value: 1}
      - expr: round(node_peer:tracer_link_witness:max, 0.001)
        eval_time: 5m
        exp_samples:
          - {labels: '{node="n1",peer="n3"}', value: 1}
          - {labels: '{node="n2",peer="n3"}', value: 1}
  - name: outliers among three nodes
    interval: 1m
    input_series:
      - {series: 'peer:tracer_nodes:count{peer="n1"}', values: '1x2'}
      - {series: 'peer:tracer_nodes:count{peer="n2"}', values: '1x2'}
      - {series: 'peer:tracer_nodes:count{peer="n3"}', values: '1x2'}
      - {series: 'node_peer:tracer_others_failures:increase5m{node="n1",peer="n3",kind="connect"}', values: '30x2'}
      - {series: 'node_peer:tracer_others_failures:increase5m{node="n2",peer="n3",kind="connect"}', values: '12x2'}
      - {series: 'node:tracer_attempts:increase5m{node="n1",signal="connect"}', values: '1000x2'}
      - {series: 'node:tracer_attempts:increase5m{node="n2",signal="connect"}', values: '1000x2'}
      - {series: 'node:tracer_attempts:increase5m{node="n3",signal="connect"}', values: '1500x2'}
      - {series: 'node:tracer_failures:increase5m{node="n1",signal="connect"}', values: '50x2'}
      - {series: 'node:tracer_failures:increase5m{node="n2",signal="connect"}', values: '72x2'}
      - {series: 'node:tracer_failures:increase5m{node="n3",signal="connect"}', values: '300x2'}
      - {series: 'node:tracer_failures:increase5m{node="n1",signal="retransmit"}', values: '100x2'}
      - {series: 'node:tracer_failures:increase5m{node="n2",signal="retransmit"}', values: '200x2'}
      - {series: 'node:tracer_failures:increase5m{node="n3",signal="retransmit"}', values: '1000x2'}
      - {series: 'node:tracer_failures:increase5m{node="n1",signal="neighbour"}', values: '10x2'}
      - {series: 'node:tracer_failures:increase5m{node="n2",signal="neighbour"}', values: '10x2'}
      - {series: 'node:tracer_failures:increase5m{node="n3",signal="neighbour"}', values: '45x2'}
    promql_expr_test:
      - expr: round(node:tracer_excused_failures:increase5m, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{node="n1",signal="connect"}', value: 30}
          - {labels: '{node="n2",signal="connect"}', value: 12}
      - expr: round(node:tracer_outlier:figure, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{node="n1",signal="connect"}', value: 2}
          - {labels: '{node="n2",signal="connect"}', value: 6}
          - {labels: '{node="n3",signal="connect"}', value: 20}
          - {labels: '{node="n1",signal="retransmit"}', value: 100}
          - {labels: '{node="n2",signal="retransmit"}', value: 200}
          - {labels: '{node="n3",signal="retransmit"}', value: 1000}
          - {labels: '{node="n1",signal="neighbour"}', value: 10}
          - {labels: '{node="n2",signal="neighbour"}', value: 10}
          - {labels: '{node="n3",signal="neighbour"}', value: 45}
          - {labels: '{node="n1",signal="towards"}', value: 0}
          - {labels: '{node="n2",signal="towards"}', value: 0}
          - {labels: '{node="n3",signal="towards"}', value: 12}
      - expr: round(cluster:tracer_outlier:median, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{signal="connect"}', value: 6}
          - {labels: '{signal="retransmit"}', value: 200}
          - {labels: '{signal="neighbour"}', value: 10}
          - {labels: '{signal="towards"}', value: 0}
      - expr: round(node:tracer_outlier:distance{signal="connect"}, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{node="n1",signal="connect"}', value: 4}
          - {labels: '{node="n2",signal="connect"}', value: 0}
          - {labels: '{node="n3",signal="connect"}', value: 14}
      - expr: round(cluster:tracer_outlier:mad, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{signal="connect"}', value: 4}
          - {labels: '{signal="retransmit"}', value: 100}
          - {labels: '{signal="neighbour"}', value: 0}
          - {labels: '{signal="towards"}', value: 0}
      - expr: round(cluster:tracer_outlier:step, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{signal="connect"}', value: 5.93}
          - {labels: '{signal="retransmit"}', value: 148.26}
          - {labels: '{signal="neighbour"}', value: 5}
          - {labels: '{signal="towards"}', value: 2}
      - expr: round(node:tracer_outlier:score, 0.001)
        eval_time: 2m
        exp_samples:
          - {labels: '{node="n1",signal="connect"}', value: -0.674}
          - {labels: '{node="n2",signal="connect"}', value: 0}
          - {labels: '{node="n3",signal="connect"}', value: 2.361}
          - {labels: '{node="n1",signal="retransmit"}', value: -0.674}
          - {labels: '{node="n2",signal="retransmit"}', value: 0}
          - {labels: '{node="n3",signal="retransmit"}', value: 5}
          - {labels: '{node="n1",signal="neighbour"}', value: 0}
          - {labels: '{node="n2",signal="neighbour"}', value: 0}
          - {labels: '{node="n3",signal="neighbour"}', value: 7}
          - {labels: '{node="n1",signal="towards"}', value: 0}
          - {labels: '{node="n2",signal="towards"}', value: 0}
          - {labels: '{node="n3",signal="towards"}', value: 6}
  - name: averages of an hour
    interval: 1m
    input_series:
      - {series: 'node:tracer_attempts:rate3m{node="n1",signal="dns"}', values: '10x9 30x9'}
      - {series: 'node:tracer_attempts:rate3m{node="n2",signal="dns"}', values: '50x19'}
      - {series: 'node:tracer_failures:rate3m{node="n1",signal="dns"}', values: '1x9 3x9'}
      - {series: 'node:tracer_failures:rate3m{node="n2",signal="dns"}', values: '4x19'}
    promql_expr_test:
      - expr: round(node:tracer_attempts:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 20}
          - {labels: '{node="n2",signal="dns"}', value: 50}
      - expr: round(node:tracer_failures:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 2}
          - {labels: '{node="n2",signal="dns"}', value: 4}
      - expr: round(cluster:tracer_attempts:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{signal="dns"}', value: 70}
      - expr: round(cluster:tracer_failures:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{signal="dns"}', value: 6}
  - name: averages of an hour without harmless failures
    interval: 1m
    input_series:
      - {series: 'node:tracer_relevant_attempts:rate3m{node="n1",signal="dns"}', values: '10x9 30x9'}
      - {series: 'node:tracer_relevant_attempts:rate3m{node="n2",signal="dns"}', values: '50x19'}
      - {series: 'node:tracer_relevant_failures:rate3m{node="n1",signal="dns"}', values: '1x9 3x9'}
      - {series: 'node:tracer_relevant_failures:rate3m{node="n2",signal="dns"}', values: '4x19'}
    promql_expr_test:
      - expr: round(node:tracer_relevant_attempts:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 20}
          - {labels: '{node="n2",signal="dns"}', value: 50}
      - expr: round(node:tracer_relevant_failures:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{node="n1",signal="dns"}', value: 2}
          - {labels: '{node="n2",signal="dns"}', value: 4}
      - expr: round(cluster:tracer_relevant_attempts:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{signal="dns"}', value: 70}
      - expr: round(cluster:tracer_relevant_failures:rate1h, 0.001)
        eval_time: 19m
        exp_samples:
          - {labels: '{signal="dns"}', value: 6}

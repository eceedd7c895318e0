# Calls to addresses where nobody is any more.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 1m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-change, tracer-dead-endpoints, tracer-peers, tracer-itself]
tests:
  - name: a pod that goes on calling the dead, and one that stops soon
    interval: 60s
    input_series:
      # It appears with its first failures, as the agent has it.
      - series: tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="bank",pod="proxy",destination="10.0.0.9:80"}
        values: _x5 3+20x20 _x20
      - series: tracer_dead_endpoint_info{node="n1",destination="10.0.0.9:80",last_owner="bank/ledger-1"}
        values: _x5 1x20 _x20
      # A roll-out: for one minute.
      - series: tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="bank",pod="web",destination="10.0.0.8:80"}
        values: _x5 3 40x30
      # What lost its name is no new failure.
      - series: tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="bank",pod="web",destination="(other)"}
        values: 0+100x40
    promql_expr_test:
      - expr: count(ALERTS{alertname=~"TracerDead.*",alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (namespace, pod, destination, severity, scope) (ALERTS{alertname=~"TracerDead.*",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{namespace="bank",pod="proxy",destination="10.0.0.9:80",severity="warning",scope="pod"}'
            value: 1
      - expr: count by (pod) (max_over_time(ALERTS{alertname=~"TracerDead.*",alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - {labels: '{pod="proxy"}', value: 1}
      - expr: count(ALERTS{alertname=~"TracerDead.*"})
        eval_time: 31m
        exp_samples: []
    alert_rule_test:
      - alertname: TracerDeadEndpointTraffic
        eval_time: 12m
        exp_alerts:
          - exp_labels: {destination: "10.0.0.9:80", namespace: bank, node: n1, pod: proxy, scope: pod, severity: warning}
            exp_annotations:
              summary: "Pod bank/proxy keeps calling 10.0.0.9:80, which answers nobody"
              description: "60 failed attempts in the last 3 minutes from node n1. The address is or was last that of bank/ledger-1."
              runbook_url: "https://tracer.example/docs/runbooks/TracerDeadEndpointTraffic.md"
  - name: the Service is named, also between the calls of a client that seldom calls
    interval: 1m
    input_series:
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="cart",destination="10.96.0.7:80"}', values: '0+20x12'}
      - {series: 'tracer_dead_endpoint_service_info{node="n1",destination="10.96.0.7:80",service="shop/payments"}', values: '1x10 stale'}
      # A deleted pod behind two Services.
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="shop",pod="till",destination="10.0.0.9:80"}', values: '0+20x12'}
      - {series: 'tracer_dead_endpoint_info{node="n1",destination="10.0.0.9:80",last_owner="shop/db-0"}', values: '1x12'}
      - {series: 'tracer_dead_endpoint_service_info{node="n1",destination="10.0.0.9:80",service="shop/db"}', values: '1x12'}
      - {series: 'tracer_dead_endpoint_service_info{node="n1",destination="10.0.0.9:80",service="shop/db-read"}', values: '1x12'}
    alert_rule_test:
      - alertname: TracerDeadEndpointTraffic
        eval_time: 12m
        exp_alerts:
          - exp_labels: {destination: "10.96.0.7:80", namespace: shop, node: n1, pod: cart, scope: pod, severity: warning}
            exp_annotations:
              summary: "Pod shop/cart keeps calling 10.96.0.7:80 (Service shop/payments), which answers nobody"
              description: "60 failed attempts in the last 3 minutes from node n1. Clients call it as the Service shop/payments."
              runbook_url: "https://tracer.example/docs/runbooks/TracerDeadEndpointTraffic.md"
          - exp_labels: {destination: "10.0.0.9:80", namespace: shop, node: n1, pod: till, scope: pod, severity: warning}
            exp_annotations:
              summary: "Pod shop/till keeps calling 10.0.0.9:80, which answers nobody"
              description: "60 failed attempts in the last 3 minutes from node n1. Clients call it as the Service shop/db. Clients call it as the Service shop/db-read. The address is or was last that of shop/db-0."
              runbook_url: "https://tracer.example/docs/runbooks/TracerDeadEndpointTraffic.md"
  - name: many pods at once are one page, with Google's labels too
    interval: 30s
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n5"}', values: '1x60'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="tracer",exported_namespace="bank",exported_pod="proxy-1a",destination="10.0.0.9:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="tracer",exported_namespace="bank",exported_pod="proxy-1b",destination="10.0.0.9:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="tracer",exported_namespace="bank",exported_pod="proxy-2a",destination="10.0.0.9:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="tracer",exported_namespace="bank",exported_pod="proxy-2b",destination="10.0.0.9:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n3",namespace="tracer",exported_namespace="bank",exported_pod="proxy-3a",destination="10.0.0.9:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n3",namespace="tracer",exported_namespace="bank",exported_pod="proxy-3b",destination="10.0.0.8:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n4",namespace="tracer",exported_namespace="bank",exported_pod="proxy-4a",destination="10.0.0.8:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n4",namespace="tracer",exported_namespace="bank",exported_pod="proxy-4b",destination="10.0.0.8:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n5",namespace="tracer",exported_namespace="bank",exported_pod="proxy-5a",destination="10.0.0.7:80"}', values: '_x5 3+10x30 _x20'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n5",namespace="tracer",exported_namespace="bank",exported_pod="proxy-5b",destination="10.0.0.7:80"}', values: '_x5 3+10x30 _x20'}
    promql_expr_test:
      # They have failed since the third minute.
      - expr: count(ALERTS{alertname="TracerDeadEndpointTrafficWidespread",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{}', value: 1}
      - expr: count by (alertname, severity, scope) (ALERTS{alertname="TracerDeadEndpointTrafficWidespread",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="TracerDeadEndpointTrafficWidespread",severity="critical",scope="cluster"}'
            value: 1
      - expr: count by (namespace, destination) (ALERTS{alertname="TracerDeadEndpointTraffic",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{namespace="bank",destination="10.0.0.9:80"}', value: 5}
          - {labels: '{namespace="bank",destination="10.0.0.8:80"}', value: 3}
          - {labels: '{namespace="bank",destination="10.0.0.7:80"}', value: 2}
      - expr: count(ALERTS{alertname=~"TracerDead.*"})
        eval_time: 24m
        exp_samples: []
    alert_rule_test:
      - alertname: TracerDeadEndpointTrafficWidespread
        eval_time: 12m
        exp_alerts:
          - exp_labels: {scope: cluster, severity: critical}
            exp_annotations:
              summary: "10 pods keep calling addresses that answer nobody"
              description: "Many more callers than usual hold stale addresses at once: whatever hands them out (control plane of the mesh, kube-proxy, DNS) has stopped. Called most: 10.0.0.9:80 300 times in 3 minutes; 10.0.0.8:80 180 times in 3 minutes; 10.0.0.7:80 120 times in 3 minutes; restarting the callers helps only once that works again."
              runbook_url: "https://tracer.example/docs/runbooks/TracerDeadEndpointTrafficWidespread.md"
  - name: nine pods are no page
    interval: 30s
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n5"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n6"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n7"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n8"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n9"}', values: '1x60'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n3",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n4",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n5",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n6",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n7",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n8",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n9",namespace="bank",pod="proxy",destination="10.0.0.9:80"}', values: '0+10x30'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="TracerDeadEndpointTrafficWidespread"})
        eval_time: 14m
        exp_samples: []
  - name: all callers of one server that is down are no page, nor are kubelets
    interval: 30s
    input_series:
      - {series: 'tracer_build_info{node="n1"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n3"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n4"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n5"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n6"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n7"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n8"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n9"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n10"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n11"}', values: '1x60'}
      - {series: 'tracer_build_info{node="n12"}', values: '1x60'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="bank",pod="proxy-1",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="(host)",pod="kubelet.service",destination="10.0.1.1:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="bank",pod="proxy-2",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="(host)",pod="kubelet.service",destination="10.0.1.2:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n3",namespace="bank",pod="proxy-3",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n3",namespace="(host)",pod="kubelet.service",destination="10.0.1.3:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n4",namespace="bank",pod="proxy-4",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n4",namespace="(host)",pod="kubelet.service",destination="10.0.1.4:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n5",namespace="bank",pod="proxy-5",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n5",namespace="(host)",pod="kubelet.service",destination="10.0.1.5:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n6",namespace="bank",pod="proxy-6",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n6",namespace="(host)",pod="kubelet.service",destination="10.0.1.6:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n7",namespace="bank",pod="proxy-7",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n7",namespace="(host)",pod="kubelet.service",destination="10.0.1.7:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n8",namespace="bank",pod="proxy-8",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n8",namespace="(host)",pod="kubelet.service",destination="10.0.1.8:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n9",namespace="bank",pod="proxy-9",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n9",namespace="(host)",pod="kubelet.service",destination="10.0.1.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n10",namespace="bank",pod="proxy-10",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n10",namespace="(host)",pod="kubelet.service",destination="10.0.1.10:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n11",namespace="bank",pod="proxy-11",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n11",namespace="(host)",pod="kubelet.service",destination="10.0.1.11:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n12",namespace="bank",pod="proxy-12",destination="10.0.0.9:80"}', values: '0+10x30'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n12",namespace="(host)",pod="kubelet.service",destination="10.0.1.12:80"}', values: '0+10x30'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="TracerDeadEndpointTrafficWidespread"})
        eval_time: 14m
        exp_samples: []

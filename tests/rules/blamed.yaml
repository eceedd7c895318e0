# Findings with the pod at which the calls fail.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 1m
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-change, tracer-dead-endpoints, tracer-peers, tracer-findings, tracer-itself]
tests:
  - name: each rule gets the headline of its blamed pod, and an alert keeps waiting when that pod is replaced
    interval: 60s
    input_series:
      - {series: 'tracer_finding{node="n1",namespace="(unknown)",pod="(unknown)",blamed_namespace="shop",blamed_pod="db-a",rule="packets-dropped",severity="warning"}', values: '1x8 stale'}
      - {series: 'tracer_finding_cause{node="n1",namespace="(unknown)",pod="(unknown)",blamed_namespace="shop",blamed_pod="db-a",rule="packets-dropped",severity="warning",cause="network-policy",hop="server_node",headline="A policy blocks shop/db-a"}', values: '1x8 stale'}
      - {series: 'tracer_finding{node="n1",namespace="(unknown)",pod="(unknown)",blamed_namespace="shop",blamed_pod="db-b",rule="packets-dropped",severity="warning"}', values: '1x20'}
      - {series: 'tracer_finding{node="n1",namespace="(unknown)",pod="(unknown)",blamed_namespace="shop",blamed_pod="db-b",rule="dns-over-tcp-blocked",severity="warning"}', values: '1x20'}
      - {series: 'tracer_finding_cause{node="n1",namespace="(unknown)",pod="(unknown)",blamed_namespace="shop",blamed_pod="db-b",rule="packets-dropped",severity="warning",cause="network-policy",hop="server_node",headline="A policy blocks shop/db-b"}', values: '_x7 1x13'}
    promql_expr_test:
      - expr: count by (blamed_namespace, blamed_pod, headline) (pod:tracer_finding_headline:max)
        eval_time: 8m
        exp_samples:
          - {labels: '{blamed_namespace="shop",blamed_pod="db-a",headline="A policy blocks shop/db-a"}', value: 1}
          - {labels: '{blamed_namespace="shop",blamed_pod="db-b",headline="A policy blocks shop/db-b"}', value: 2}
    alert_rule_test:
      - alertname: TracerFailureLasts
        eval_time: 17m
        exp_alerts:
          - exp_labels: {node: n1, namespace: shop, cause: network-policy, scope: node, severity: warning}
            exp_annotations:
              summary: "A policy blocks shop/db-b. Calls keep failing on node n1: cause network-policy"
              description: "tracer why on n1 shows who is hit, and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerFailureLasts.md"

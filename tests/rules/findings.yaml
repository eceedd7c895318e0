# What the agents find themselves.
rule_files:
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 1m
tests:
  - name: a finding that this node causes, one that is over soon, and those that are not critical
    interval: 60s
    input_series:
      - {series: 'tracer_finding{node="n1",rule="conntrack-full",namespace="",pod="",severity="critical"}', values: '1x20'}
      - {series: 'tracer_finding{node="n2",rule="dns-killed-here",namespace="shop",pod="cart",severity="critical"}', values: '1x7 stale'}
      - {series: 'tracer_finding{node="n3",rule="dead-endpoint",namespace="shop",pod="cart",severity="warning"}', values: '1x20'}
      - {series: 'tracer_finding{node="n3",rule="connects-fail",namespace="shop",pod="cart",severity="info"}', values: '1x20'}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertname="TracerFinding",alertstate="firing",node!="n1"}[20m]))
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: TracerFinding
        eval_time: 12m
        exp_alerts:
          - exp_labels: {node: n1, rule: conntrack-full, scope: node, severity: warning}
            exp_annotations:
              summary: "Node n1 drops packets: finding conntrack-full"
              description: "tracer why on n1 explains the finding and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerFinding.md"
  - name: a failure that lasts, one that is over soon, one that has another alert, a table that fills, and few failures
    interval: 60s
    input_series:
      - {series: 'pod:tracer_finding_headline:max{node="n1",rule="connects-fail",severity="warning",cause="network-policy",headline="NetworkPolicy shop/deny blocks calls to shop/api"}', values: '1x20'}
      - {series: 'pod:tracer_finding_headline:max{node="n2",rule="connects-fail",severity="warning",cause="port-closed"}', values: '1x12 stale'}
      - {series: 'pod:tracer_finding_headline:max{node="n3",rule="dead-endpoint",severity="warning",cause="deleted-pod"}', values: '1x20'}
      - {series: 'pod:tracer_relevant_dead_endpoint_attempts:rate3m{node="n3",namespace="shop",pod="cart",destination="10.0.0.9:80"}', values: '1x20'}
      - {series: 'pod:tracer_finding_headline:max{node="n4",rule="table-fills",severity="warning",cause="neighbour-table-filling"}', values: '1x20'}
      - {series: 'pod:tracer_finding_headline:max{node="n4",rule="connects-fail",severity="info",cause="unknown"}', values: '1x20'}
    alert_rule_test:
      - alertname: TracerFailureLasts
        eval_time: 17m
        exp_alerts:
          - exp_labels: {node: n1, cause: network-policy, scope: node, severity: warning}
            exp_annotations:
              summary: "NetworkPolicy shop/deny blocks calls to shop/api. Calls keep failing on node n1: cause network-policy"
              description: "tracer why on n1 shows who is hit, and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerFailureLasts.md"
  - name: an outlier gets the headline of a finding about its signal
    interval: 60s
    input_series:
      - {series: 'node:tracer_outlier:score{node="n1",signal="neighbour"}', values: '9x12'}
      - {series: 'node:tracer_relevant_failures:increase5m{node="n1",signal="neighbour"}', values: '9x12'}
      - {series: 'node:tracer_outlier:score{node="n1",signal="connect"}', values: '9x12'}
      - {series: 'node:tracer_relevant_failures:increase5m{node="n1",signal="connect"}', values: '9x12'}
      - {series: 'pod:tracer_finding_headline:max{node="n1",rule="table-full",severity="critical",cause="neighbour-table-full",headline="The IPv4 neighbour table is full"}', values: '1x12'}
    alert_rule_test:
      - alertname: TracerNodeOutlier
        eval_time: 12m
        exp_alerts:
          - exp_labels: {node: n1, scope: node, severity: warning, signal: neighbour}
            exp_annotations:
              summary: "The IPv4 neighbour table is full. Node n1 is unlike the others: neighbour, score 9"
              description: " on n1 (dns and connect in per cent that fail; neighbour: entries refused; towards: failures of other nodes to reach it; all in 5 minutes)."
              runbook_url: "https://tracer.example/docs/runbooks/TracerNodeOutlier.md"
          - exp_labels: {node: n1, scope: node, severity: warning, signal: connect}
            exp_annotations:
              summary: "Node n1 is unlike the others: connect, score 9"
              description: " on n1 (dns and connect in per cent that fail; neighbour: entries refused; towards: failures of other nodes to reach it; all in 5 minutes)."
              runbook_url: "https://tracer.example/docs/runbooks/TracerNodeOutlier.md"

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

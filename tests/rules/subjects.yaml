# One alert for each fault, by its subject.
rule_files:
  - ../../deploy/helm/tracer/files/rules/recording.yaml
  - ../../deploy/helm/tracer/files/rules/alerts.yaml
evaluation_interval: 30s
group_eval_order: [tracer-nodes, tracer-pods, tracer-cluster, tracer-outliers, tracer-hours, tracer-neighbour, tracer-dns, tracer-change, tracer-dead-endpoints, tracer-peers, tracer-findings, tracer-itself]
tests:
  - name: six faults, seen from both ends, fire after 3 minutes and end 5 minutes after their failures
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/db",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/catalog",side="server",cause="service-selects-no-pod",rank="2",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/catalog",side="server",cause="service-selects-no-pod",rank="2",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/prices",side="server",cause="wrong-target-port",rank="2",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/prices",side="server",cause="listens-on-other-port",rank="2",rule="packets-dropped",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/inward",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/inward",side="server",cause="unknown",rank="0",rule="connects-fail",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/inward",side="server",cause="listens-on-loopback",rank="2",rule="packets-dropped",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/hung",side="server",cause="unknown",rank="0",rule="connections-unanswered",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/hung",side="server",cause="requests-unread",rank="2",rule="requests-unread",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/mailer",side="client",cause="name-not-found",rank="2",rule="name-unresolved",severity="warning"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/db",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/db",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/db",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/db",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.2.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/prices",cause="wrong-target-port",rank="2",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/prices",cause="listens-on-other-port",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/inward",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/inward",cause="unknown",rank="0",rule="connects-fail",severity="warning",client="10.0.2.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/inward",cause="listens-on-loopback",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/inward",cause="listens-on-loopback",rank="2",rule="packets-dropped",severity="warning",client="10.0.2.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/hung",cause="unknown",rank="0",rule="connections-unanswered",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/hung",cause="requests-unread",rank="2",rule="requests-unread",severity="warning",client="10.0.1.1"}', values: '1x11 0x9 stale'}
    promql_expr_test:
      - expr: group by (namespace, subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 2m30s
        exp_samples: []
      - expr: group by (namespace, subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/catalog",cause="service-selects-no-pod"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/prices",cause="wrong-target-port"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/inward",cause="listens-on-loopback"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/hung",cause="requests-unread"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/mailer",cause="name-not-found"}', value: 1}
      - expr: group by (namespace, subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/catalog",cause="service-selects-no-pod"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/prices",cause="wrong-target-port"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/inward",cause="listens-on-loopback"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/hung",cause="requests-unread"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/mailer",cause="name-not-found"}', value: 1}
      - expr: group by (namespace, subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 11m
        exp_samples: []
      - expr: group by (namespace, subject, cause) (max_over_time(ALERTS{alertname=~"TracerCallsFailing|TracerFailureLasts",alertstate="firing"}[30m]))
        eval_time: 16m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/catalog",cause="service-selects-no-pod"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/prices",cause="wrong-target-port"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/inward",cause="listens-on-loopback"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/hung",cause="requests-unread"}', value: 1}
          - {labels: '{namespace="shop",subject="shop/mailer",cause="name-not-found"}', value: 1}
  - name: other faults of the same workload or node hide nothing
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="unknown",rank="0",rule="connections-unanswered",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_subject{node="n1",subject="dev/toy",side="client",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x31'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="dev",pod="toy",destination="10.0.0.9:80"}', values: '0+2x31'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",side="client",cause="name-not-found",rank="2",rule="name-unresolved",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/api",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/api",side="server",cause="process-stopped",rank="2",rule="requests-unread",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",cluster="other"}', values: '1x31'}
    promql_expr_test:
      - expr: group by (cluster, subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="shop/db",cause="unknown"}', value: 1}
          - {labels: '{subject="dev/toy",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/api",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/api",cause="process-stopped"}', value: 1}
          - {labels: '{cluster="other",subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/db",cause="name-not-found"}', value: 1}
      - expr: group by (subject) (ALERTS{alertname="TracerFailureLasts",alertstate="firing"})
        eval_time: 14m30s
        exp_samples: []
      - expr: group by (cluster, subject, cause) (ALERTS{alertname="TracerFailureLasts",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{subject="shop/db",cause="unknown"}', value: 1}
          - {labels: '{subject="dev/toy",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/api",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/api",cause="process-stopped"}', value: 1}
          - {labels: '{cluster="other",subject="shop/db",cause="network-policy"}', value: 1}
      - expr: group by (pod) (ALERTS{alertname="TracerDeadEndpointTraffic",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{pod="toy"}', value: 1}
  - name: a fault of one client hides no failures of other clients at the same server
    interval: 30s
    input_series:
      # The other client is on another node, or in the same finding.
      - {series: 'tracer_finding_subject{node="n3",subject="shop/db",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/db",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/db",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/db",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/api",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/api",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/api",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/api",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/api",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.1.2"}', values: '1x9'}
      # The same holds for any cause.
      - {series: 'tracer_finding_subject{node="n3",subject="shop/web",side="server",cause="listens-on-other-port",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/web",cause="listens-on-other-port",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/web",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/web",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/cache",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/cache",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/cache",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/cache",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/prices",side="server",cause="wrong-target-port",rank="2",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/prices",cause="wrong-target-port",rank="2",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/prices",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/prices",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x9'}
    promql_expr_test:
      - expr: group by (subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/db",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/api",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/api",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/web",cause="listens-on-other-port"}', value: 1}
          - {labels: '{subject="shop/web",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/cache",cause="port-closed"}', value: 1}
          - {labels: '{subject="shop/cache",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/prices",cause="wrong-target-port"}', value: 1}
          - {labels: '{subject="shop/prices",cause="port-closed"}', value: 1}
  - name: a finding keeps its alert if its clients are unknown or too many, or if the better finding has ended
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n3",subject="shop/db",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/db",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="(unknown)"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/db",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="(unknown)"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/web",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/web",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.2.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/web",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/web",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.2.1"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="(other)",cause="(other)",rank="(other)",rule="(other)",severity="warning",client="(other)"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/api",side="server",cause="process-stopped",rank="2",rule="requests-unread",severity="warning"}', values: '0x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/api",cause="process-stopped",rank="2",rule="requests-unread",severity="warning",client="10.0.1.1"}', values: '0x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/api",side="server",cause="unknown",rank="0",rule="dead-endpoint",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/api",cause="unknown",rank="0",rule="dead-endpoint",severity="warning",client="10.0.1.1"}', values: '1x9'}
    promql_expr_test:
      - expr: group by (subject, cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="shop/db",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/db",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/web",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/web",cause="unknown"}', value: 1}
          - {labels: '{subject="shop/api",cause="unknown"}', value: 1}
  - name: failed lookups have no client, and are explained by a fault of their server but not by a blocked client
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n3",subject="shop/dns",side="server",cause="dns-forwarding-loop",rank="2",rule="server-does-not-answer",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/dns",cause="dns-forwarding-loop",rank="2",rule="server-does-not-answer",severity="warning",client="(unknown)"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/dns",side="server",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n1",subject="shop/dns",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning",client="(unknown)"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/guarded",side="server",cause="network-policy",rank="2",rule="packets-dropped",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n3",subject="shop/guarded",cause="network-policy",rank="2",rule="packets-dropped",severity="warning",client="10.0.1.1"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/guarded",side="server",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_client{node="n2",subject="shop/guarded",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning",client="(unknown)"}', values: '1x9'}
    promql_expr_test:
      - expr: group by (subject, cause) (finding:tracer_leading:max)
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="shop/dns",cause="dns-forwarding-loop"}', value: 1}
          - {labels: '{subject="shop/guarded",cause="network-policy"}', value: 1}
          - {labels: '{subject="shop/guarded",cause="unknown"}', value: 1}
  - name: findings that differ only in their subject each get an alert
    interval: 30s
    input_series:
      - {series: 'tracer_finding_cause{node="n1",subject="a/web",rule="name-unresolved",severity="warning",cause="name-not-found",headline="2 pods get no address for a name"}', values: '1x9'}
      - {series: 'tracer_finding_cause{node="n1",subject="b/web",rule="name-unresolved",severity="warning",cause="name-not-found",headline="2 pods get no address for a name"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="a/web",side="client",cause="name-not-found",rank="2",rule="name-unresolved",severity="warning"}', values: '1x9'}
      - {series: 'tracer_finding_subject{node="n1",subject="b/web",side="client",cause="name-not-found",rank="2",rule="name-unresolved",severity="warning"}', values: '1x9'}
    promql_expr_test:
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="a/web"}', value: 1}
          - {labels: '{subject="b/web"}', value: 1}
  - name: a restarted agent, a moved pod and pauses do not restart the wait, and a short failure fires nothing
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/restart",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x3 stale _ 1x5 stale _x3 1x10'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/moved",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x3 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/moved",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '_x4 1x20'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/pauses",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/short",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x5 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/lookups",side="client",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning"}', values: '1x20'}
      - {series: 'tracer_finding_subject{node="n1",cause="neighbour-table-filling",rank="2",rule="table-fills",severity="warning"}', values: '1x20'}
    promql_expr_test:
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="shop/moved"}', value: 1}
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{subject="shop/moved"}', value: 1}
          - {labels: '{subject="shop/restart"}', value: 1}
      # The second restart does not end the alert.
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{subject="shop/moved"}', value: 1}
          - {labels: '{subject="shop/restart"}', value: 1}
          - {labels: '{subject="shop/pauses"}', value: 1}
      - expr: group by (subject) (max_over_time(ALERTS{alertname="TracerCallsFailing",alertstate="firing"}[30m]))
        eval_time: 12m
        exp_samples:
          - {labels: '{subject="shop/moved"}', value: 1}
          - {labels: '{subject="shop/restart"}', value: 1}
          - {labels: '{subject="shop/pauses"}', value: 1}
  - name: the duplicates of a fault get its subject, also with Google's labels
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/db",side="server",cause="service-selects-no-pod",rank="2",rule="dead-endpoint",severity="warning",headline="Service shop/db selects no pod",namespace="tracer"}', values: '1x14'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",side="server",cause="service-selects-no-pod",rank="2",rule="dead-endpoint",severity="warning",headline="Service shop/db selects no pod",namespace="tracer"}', values: '1x14'}
      - {series: 'tracer_build_info{node="n1"}', values: '1x14'}
      - {series: 'tracer_finding_pod{node="n1",namespace="tracer",exported_namespace="shop",pod="cart",destination="[fd00::7]:80",subject="shop/db",cause="service-selects-no-pod",rule="dead-endpoint",severity="warning"}', values: '1x14'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="tracer",exported_namespace="shop",pod="cart",destination="[fd00::7]:80"}', values: '0+30x14'}
      - {series: 'tracer_node_peer_failures_total{node="n1",peer="fd00::7",kind="connect"}', values: '0+30x14'}
      - {series: 'tracer_build_info{node="n2"}', values: '1x14'}
      - {series: 'tracer_finding_pod{node="n2",namespace="tracer",exported_namespace="web",pod="cart",destination="[fd00::7]:80",subject="shop/db",cause="service-selects-no-pod",rule="dead-endpoint",severity="warning"}', values: '1x14'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n2",namespace="tracer",exported_namespace="web",pod="cart",destination="[fd00::7]:80"}', values: '0+30x14'}
      - {series: 'tracer_node_peer_failures_total{node="n2",peer="fd00::7",kind="connect"}', values: '0+30x14'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="tracer",exported_namespace="shop",pod="cart",destination="10.0.0.9:80"}', values: '0+30x14'}
    promql_expr_test:
      # It is the first, so the others send no notification.
      - expr: group by (alertname) (ALERTS{alertname=~"Tracer.*",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="TracerCallsFailing"}', value: 1}
      - expr: group by (alertname, namespace, subject) (ALERTS{alertname=~"TracerDeadEndpointTraffic|TracerManyNodesFailTowardsPeer",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="TracerDeadEndpointTraffic",namespace="shop",subject="shop/db"}', value: 1}
          - {labels: '{alertname="TracerDeadEndpointTraffic",namespace="web",subject="shop/db"}', value: 1}
          - {labels: '{alertname="TracerDeadEndpointTraffic",namespace="shop"}', value: 1}
          - {labels: '{alertname="TracerManyNodesFailTowardsPeer",subject="shop/db"}', value: 1}
    alert_rule_test:
      - alertname: TracerCallsFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {cause: service-selects-no-pod, namespace: shop, subject: shop/db, scope: workload, severity: warning}
            exp_annotations:
              summary: "Service shop/db selects no pod. Calls keep failing at shop/db: cause service-selects-no-pod"
              description: "Nodes that report it: 2. Affected pods by namespace: shop 1; web 1; kubectl tracer why -n shop explains the fault and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerCallsFailing.md"
  - name: a policy that blocks a pod's lookups gives the DNS alert its subject
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/cart",side="client",cause="network-policy",rank="2",rule="dns-killed-here",severity="warning"}', values: '1x12'}
      - {series: 'tracer_finding_pod{node="n1",namespace="shop",pod="cart-0",subject="shop/cart",cause="network-policy",rule="dns-killed-here",severity="warning"}', values: '1x12'}
      - {series: 'tracer_pod_dns_failures_total{node="n1",namespace="shop",pod="cart-0",cause="netfilter"}', values: '0+10x12'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="timeout"}', values: '0+10x12'}
    promql_expr_test:
      - expr: group by (alertname, subject) (ALERTS{alertname=~"TracerDNS.*|TracerCallsFailing",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TracerCallsFailing",subject="shop/cart"}', value: 1}
          - {labels: '{alertname="TracerDNSFailingForPod",subject="shop/cart"}', value: 1}
  - name: another fault of a workload does not give the DNS alert of its pod a subject
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/cart",side="server",cause="port-closed",rank="1",rule="dead-endpoint",severity="warning"}', values: '1x12'}
      - {series: 'tracer_finding_subject{node="n1",subject="shop/cart",side="client",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning"}', values: '1x12'}
      - {series: 'tracer_finding_pod{node="n1",namespace="shop",pod="cart-0",subject="shop/cart",cause="unknown",rule="dns-killed-elsewhere",severity="warning"}', values: '1x12'}
      - {series: 'tracer_pod_dns_failures_total{node="n1",namespace="shop",pod="cart-0",cause="no_answer"}', values: '0+10x12'}
      - {series: 'tracer_pod_dns_lookups_total{node="n1",namespace="shop",pod="cart-0",outcome="timeout"}', values: '0+10x12'}
    promql_expr_test:
      - expr: group by (alertname, subject) (ALERTS{alertname=~"TracerDNS.*|TracerCallsFailing",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TracerCallsFailing",subject="shop/cart"}', value: 1}
          - {labels: '{alertname="TracerDNSFailingForPod"}', value: 1}
  - name: a fault between nodes is one alert without a namespace
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",cause="tunnel-silent",rank="1",rule="connects-fail",severity="warning",headline="The tunnel flannel.1 receives nothing"}', values: '1x7'}
      - {series: 'tracer_finding_subject{node="n2",cause="tunnel-silent",rank="1",rule="connects-fail",severity="warning",headline="The tunnel flannel.1 receives nothing"}', values: '1x7'}
      - {series: 'tracer_finding_subject{node="n3",cause="tunnel-silent",rank="1",rule="connects-fail",severity="warning",headline="The tunnel flannel.1 receives nothing"}', values: '1x7'}
    promql_expr_test:
      - expr: group by (cause) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 2m30s
        exp_samples: []
    alert_rule_test:
      - alertname: TracerCallsFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cause: tunnel-silent, scope: cluster, severity: warning}
            exp_annotations:
              summary: "The tunnel flannel.1 receives nothing. Calls keep failing on or between nodes: cause tunnel-silent"
              description: "Nodes that report it: 3. The fault belongs to no single workload. kubectl tracer why -A explains it and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerCallsFailing.md"
  - name: short-lived pods with ever new names fire the alert of their node and namespace
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="ci/run0",side="client",cause="firewall-rule",rank="2",rule="connects-fail",severity="warning"}', values: '1x2 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="ci/run1",side="client",cause="firewall-rule",rank="2",rule="connects-fail",severity="warning"}', values: '_x8 1x2 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="ci/run2",side="client",cause="firewall-rule",rank="2",rule="connects-fail",severity="warning"}', values: '_x16 1x2 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n1",subject="ci/run3",side="client",cause="firewall-rule",rank="2",rule="connects-fail",severity="warning"}', values: '_x24 1x2 0x9 stale'}
    promql_expr_test:
      - expr: group by (alertname, namespace, subject) (max_over_time(ALERTS{alertname=~"TracerCallsFailing|TracerFailureLasts",alertstate="firing"}[30m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TracerFailureLasts",namespace="ci"}', value: 1}
  - name: older agents get a subject from their pods, and an alert after 12 minutes
    interval: 30s
    input_series:
      - {series: 'tracer_finding{node="n1",namespace="shop",pod="cart-7d9f8b6c5d-x2x4k",rule="connections-unanswered",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n1",namespace="shop",pod="cart-7d9f8b6c5d-x2x4k",rule="connections-unanswered",severity="warning",cause="unknown"}', values: '1x31'}
      - {series: 'tracer_finding{node="n1",namespace="dev",pod="toy",rule="dead-endpoint",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n1",namespace="dev",pod="toy",rule="dead-endpoint",severity="warning",cause="unknown"}', values: '1x31'}
      - {series: 'tracer_pod_dead_endpoint_attempts_total{node="n1",namespace="dev",pod="toy",destination="10.0.0.9:80"}', values: '0+2x31'}
      - {series: 'tracer_finding{node="n2",namespace="(unknown)",pod="(unknown)",blamed_namespace="bank",blamed_pod="db-0",rule="packets-dropped",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n2",namespace="(unknown)",pod="(unknown)",blamed_namespace="bank",blamed_pod="db-0",rule="packets-dropped",severity="warning",cause="network-policy"}', values: '1x31'}
      - {series: 'tracer_finding{node="n3",namespace="a",pod="web",blamed_namespace="ops",blamed_pod="report-29301840-x2x4k",rule="dead-endpoint",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n3",namespace="a",pod="web",blamed_namespace="ops",blamed_pod="report-29301840-x2x4k",rule="dead-endpoint",severity="warning",cause="port-closed"}', values: '1x31'}
      - {series: 'tracer_finding{node="n3",namespace="b",pod="web",blamed_namespace="ops",blamed_pod="report-29301840-x2x4k",rule="dead-endpoint",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n3",namespace="b",pod="web",blamed_namespace="ops",blamed_pod="report-29301840-x2x4k",rule="dead-endpoint",severity="warning",cause="port-closed"}', values: '1x31'}
      - {series: 'tracer_finding{node="n4",rule="connects-fail",severity="warning"}', values: '1x31'}
      - {series: 'tracer_finding_cause{node="n4",rule="connects-fail",severity="warning",cause="firewall-rule"}', values: '1x31'}
      - {series: 'tracer_finding{node="n5",namespace="shop",pod="short",rule="connects-fail",severity="warning"}', values: '1x12 stale'}
      - {series: 'tracer_finding_cause{node="n5",namespace="shop",pod="short",rule="connects-fail",severity="warning",cause="port-closed"}', values: '1x12 stale'}
    promql_expr_test:
      - expr: group by (subject) (max_over_time(ALERTS{alertname="TracerCallsFailing",alertstate="firing"}[30m]))
        eval_time: 11m
        exp_samples: []
      - expr: group by (namespace, subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/cart"}', value: 1}
          - {labels: '{namespace="dev",subject="dev/toy"}', value: 1}
          - {labels: '{namespace="bank",subject="bank/db"}', value: 1}
          - {labels: '{namespace="ops",subject="ops/report"}', value: 1}
          - {labels: '{}', value: 1}
      - expr: group by (namespace, subject) (ALERTS{alertname="TracerFailureLasts",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{namespace="shop",subject="shop/cart"}', value: 1}
          - {labels: '{namespace="dev",subject="dev/toy"}', value: 1}
          - {labels: '{namespace="bank",subject="bank/db"}', value: 1}
          - {labels: '{namespace="ops",subject="ops/report"}', value: 1}
          - {labels: '{}', value: 1}
  - name: a failure that lasts, one that is over soon, lookups that have a DNS alert, and a table that fills
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/api",side="server",cause="network-policy",rank="2",rule="connects-fail",severity="warning",headline="NetworkPolicy shop/deny blocks calls to shop/api"}', values: '1x31'}
      - {series: 'tracer_finding_subject{node="n2",subject="shop/db",side="server",cause="port-closed",rank="1",rule="connects-fail",severity="warning"}', values: '1x14 0x9 stale'}
      - {series: 'tracer_finding_subject{node="n3",subject="shop/web",side="client",cause="unknown",rank="0",rule="dns-killed-elsewhere",severity="warning"}', values: '1x31'}
      - {series: 'tracer_node_dns_failures_total{node="n3",cause="no_answer"}', values: '0+10x31'}
      - {series: 'tracer_node_dns_lookups_total{node="n3",outcome="timeout"}', values: '0+10x31'}
      - {series: 'tracer_finding_subject{node="n4",cause="neighbour-table-filling",rank="2",rule="table-fills",severity="warning"}', values: '1x31'}
    promql_expr_test:
      - expr: group by (node) (ALERTS{alertname="TracerFailureLasts",alertstate="firing"})
        eval_time: 14m30s
        exp_samples: []
    alert_rule_test:
      - alertname: TracerFailureLasts
        eval_time: 15m
        exp_alerts:
          - exp_labels: {node: n1, namespace: shop, subject: shop/api, cause: network-policy, scope: node, severity: warning}
            exp_annotations:
              summary: "NetworkPolicy shop/deny blocks calls to shop/api. Calls keep failing on node n1: cause network-policy"
              description: "tracer why on n1 shows who is hit, and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerFailureLasts.md"
  - name: the alert about a service of the host prints a command that works
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="(host)/backup.service",side="client",cause="no-route",rank="2",rule="connects-fail",severity="warning"}', values: '1x8'}
    alert_rule_test:
      - alertname: TracerCallsFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {cause: no-route, namespace: (host), subject: (host)/backup.service, scope: workload, severity: warning}
            exp_annotations:
              summary: "Calls keep failing at (host)/backup.service: cause no-route"
              description: "Nodes that report it: 1. kubectl tracer why -A explains the fault and prints the next command."
              runbook_url: "https://tracer.example/docs/runbooks/TracerCallsFailing.md"
  - name: slow calls raise no alert, and calls to a deleted pod do so 3 minutes after they began
    interval: 30s
    input_series:
      - {series: 'tracer_finding_subject{node="n1",subject="shop/slow",side="server",cause="path-delays-packets",rank="1",rule="connects-slow",severity="warning"}', values: '0x40'}
      # The first minute gives only the state warning.
      - {series: 'tracer_finding_subject{node="n1",subject="bank/ledger",side="server",cause="deleted-pod",rank="2",rule="dead-endpoint",severity="warning"}', values: '_ _ 1x38'}
    promql_expr_test:
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing"})
        eval_time: 2m30s
        exp_samples: []
      - expr: group by (subject) (ALERTS{alertname="TracerCallsFailing",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{subject="bank/ledger"}', value: 1}
      - expr: group by (subject) (max_over_time(ALERTS{alertname=~"TracerCallsFailing|TracerFailureLasts",subject!=""}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{subject="bank/ledger"}', value: 1}

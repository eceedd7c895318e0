# For Google's managed Prometheus: what is scraped, and the recommended rules.
# Made from deploy/helm/tracer by `cargo xtask manifests`: change that.
---
# Source: tracer/templates/managed-prometheus.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tracer-google
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["tracer-metrics"]
    verbs: [get, list, watch]
---
# Source: tracer/templates/managed-prometheus.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tracer-google
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: tracer-google
subjects:
  - kind: ServiceAccount
    name: collector
    namespace: gmp-system
---
# Source: tracer/templates/managed-prometheus.yaml
apiVersion: monitoring.googleapis.com/v1
kind: ClusterRules
metadata:
  name: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
spec:
  groups:
    - interval: 30s
      name: tracer-neighbour
      rules:
      - alert: TracerNeighbourTableFilling
        annotations:
          description: 'Once full, packets of every pod on {{ $labels.node }} are dropped.
            {{ with printf "node:tracer_neighbour_time_until_full_seconds:min{cluster=''%s'',node=''%s'',family=''%s''}
            < 86400" $labels.cluster $labels.node $labels.family | query }}At the present
            trend that is in {{ . | first | value | humanizeDuration }}. {{ end -}} {{
            with printf "topk(1, max by (namespace, pod, exported_namespace, exported_pod)
            (tracer_pod_neighbour_entries{cluster=''%s'',node=''%s'',family=''%s''}))"
            $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most
            entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod
            .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}} Raise gc_thresh3 on
            the node now.'
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFilling.md
          summary: '{{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!=''info'',rule=''table-fills'',headline=~''(?i).*%s.*''})"
            $labels.cluster $labels.node $labels.family | query -}} {{ . | first | label
            "headline" }}. Node {{ $labels.node }}: it is {{ $value | humanizePercentage
            }} full {{- else -}} Node {{ $labels.node }}: the {{ $labels.family }} neighbour
            table is {{ $value | humanizePercentage }} full {{- end }}'
        expr: |
          (
            node:tracer_neighbour_entries:ratio > 0.9
            or (
              node:tracer_neighbour_entries:ratio > 0.7
              and on (cluster, node, family) node:tracer_neighbour_time_until_full_seconds:min < 120
            )
          )
          unless on (cluster, node, family) (
            node:tracer_neighbour_table_fulls:rate3m > 0
            unless on (cluster, node, family) ALERTS{alertname="TracerNeighbourTableFilling", severity="critical", alertstate="firing"}
            unless on (cluster, node, family) last_over_time(ALERTS{alertname="TracerNeighbourTableFull"}[15m] offset 4m)
          )
          unless on (cluster, node, family) last_over_time(ALERTS{alertname="TracerNeighbourTableFull", alertstate="firing"}[5m])
        for: 1m
        labels:
          scope: node
          severity: critical
      - alert: TracerNeighbourTableFilling
        annotations:
          description: '{{ with printf "node:tracer_neighbour_time_until_full_seconds:min{cluster=''%s'',node=''%s'',family=''%s''}
            < 86400" $labels.cluster $labels.node $labels.family | query }}At the present
            trend the table is full in {{ . | first | value | humanizeDuration }}. {{
            end -}} {{ with printf "topk(1, max by (namespace, pod, exported_namespace,
            exported_pod) (tracer_pod_neighbour_entries{cluster=''%s'',node=''%s'',family=''%s''}))"
            $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most
            entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod
            .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}} Raise gc_thresh3 on
            all nodes of this kind.'
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFilling.md
          summary: '{{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!=''info'',rule=''table-fills'',headline=~''(?i).*%s.*''})"
            $labels.cluster $labels.node $labels.family | query -}} {{ . | first | label
            "headline" }}. Node {{ $labels.node }}: it is {{ $value | humanizePercentage
            }} full {{- else -}} Node {{ $labels.node }}: the {{ $labels.family }} neighbour
            table is {{ $value | humanizePercentage }} full and filling {{- end }}'
        expr: |
          (
            node:tracer_neighbour_entries:ratio > 0.7
            or (
              node:tracer_neighbour_entries:ratio > 0.5
              and on (cluster, node, family) (
                node:tracer_neighbour_time_until_full_seconds:min < 900
                or predict_linear(node:tracer_neighbour_entries:ratio[1h], 4 * 3600) > 1
              )
            )
          )
          unless on (cluster, node, family) ALERTS{alertname=~"TracerNeighbourTableFull|TracerNeighbourTableFilling", severity="critical", alertstate="firing"}
        for: 5m
        labels:
          scope: node
          severity: warning
      - alert: TracerNeighbourTableFull
        annotations:
          description: 'The kernel of {{ $labels.node }} refuses new neighbours, for all
            of its pods: lookups and connects fail at random. {{ with printf "node:tracer_failures:ratio_rate3m{cluster=''%s'',node=''%s'',signal=''dns''}
            > 0" $labels.cluster $labels.node | query }}{{ . | first | value | humanizePercentage
            }} of its lookups fail. {{ end -}} {{ with printf "topk(1, max by (namespace,
            pod, exported_namespace, exported_pod) (tracer_pod_neighbour_entries{cluster=''%s'',node=''%s'',family=''%s''}))"
            $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most
            entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod
            .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}} Raise gc_thresh3 now;
            it takes effect at once.'
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFull.md
          summary: '{{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!=''info'',rule=''table-full'',headline=~''(?i).*%s.*''})"
            $labels.cluster $labels.node $labels.family | query -}} {{ . | first | label
            "headline" }}. Node {{ $labels.node }}: {{ $value | printf "%.0f" }} packets
            were dropped because of it in 3 minutes {{- else -}} Node {{ $labels.node
            }}: the {{ $labels.family }} neighbour table is full, {{ $value | printf "%.0f"
            }} packets were dropped because of it in 3 minutes {{- end }}'
        expr: node:tracer_neighbour_table_fulls:rate3m * 180 > 0
        for: 3m
        labels:
          scope: node
          severity: critical
    - interval: 30s
      name: tracer-dns
      rules:
      - alert: TracerDNSFailingEverywhere
        annotations:
          description: 'Lookups fail on most nodes at once, so it is no single node: look
            at the DNS servers and what they ask. Causes, in 3 minutes:{{ range printf
            "sort_desc(180 * sum by (cause) (node:tracer_dns_failures:rate3m{cluster=''%s''})
            > 0)" $labels.cluster | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f"
            }};{{ end }} servers asked, in 5 minutes:{{ range printf "topk(3, sum by (peer)
            (node_peer:tracer_failures:increase5m{cluster=''%s'',kind=''dns''}))" $labels.cluster
            | query }} {{ .Labels.peer }} {{ .Value | printf "%.0f" }};{{ end }}'
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSFailingEverywhere.md
          summary: DNS fails on {{ $value | humanizePercentage }} of the nodes, mostly
            by {{ $labels.cause }}
        expr: |
          (
            topk by (cluster) (1, sum by (cluster, cause) (
              node:tracer_dns_failures:rate3m and on (cluster, node) node:tracer_dns_failing:ratio
            ))
            * 0
            + on (cluster) group_left () cluster:tracer_dns_failing_nodes:ratio
          )
          unless on (cluster, cause) (
            node:tracer_dns_failures:rate3m{cause!="server"}
            unless on (cluster) (node:tracer_dns_failing:ratio unless on (cluster, node) group by (cluster, node) (
            last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m]))
            or last_over_time(node:tracer_finding_subject:max{rule=~"dns-killed-elsewhere|dns-slow"}[5m])
            and on (cluster, server_node) label_replace(last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])), "server_node", "$1", "node", "(.+)")
          ))
          )
        labels:
          scope: cluster
          severity: critical
      - alert: TracerDNSFailingOnNode
        annotations:
          description: 'Most nodes are fine, but several pods are affected: {{ if eq $labels.cause
            "server" }}the servers answer so: look at what these pods ask, and at a DNS
            cache on {{ $labels.node }}.{{ else }}the trouble is on {{ $labels.node }}
            or on its way to the servers.{{ end }} Causes, in 3 minutes:{{ range printf
            "sort_desc(180 * node:tracer_dns_failures:rate3m{cluster=''%s'',node=''%s''}
            > 0)" $labels.cluster $labels.node | query }} {{ .Labels.cause }} {{ .Value
            | printf "%.0f" }};{{ end }} pods:{{ range printf "topk(3, 180 * sum by (namespace,
            pod) (pod:tracer_dns_failures:rate3m{cluster=''%s'',node=''%s''}))" $labels.cluster
            $labels.node | query }} {{ .Labels.namespace }}/{{ .Labels.pod }} {{ .Value
            | printf "%.0f" }};{{ end }}'
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSFailingOnNode.md
          summary: '{{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!=''info'',rule=~''dns-killed-here|dns-killed-elsewhere|table-full''})"
            $labels.cluster $labels.node | query -}} {{ if eq (len $found) 1 }}{{ with
            $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}} DNS fails
            on node {{ $labels.node }}: {{ $value | humanizePercentage }} of its lookups,
            mostly by {{ $labels.cause }}'
        expr: |
          (
            (
              topk by (cluster, node) (1, node:tracer_dns_failures:rate3m and on (cluster, node) node:tracer_dns_failing:ratio)
              * 0
              + on (cluster, node) group_left () node:tracer_dns_failing:ratio
            )
            and on (cluster, node) node:tracer_dns_failing:ratio offset 1m
            unless on (cluster) max_over_time(cluster:tracer_dns_failing_nodes:ratio[2m])
            unless on (cluster, node) (max_over_time(node:tracer_dns_worst_pod:ratio[2m]) >= 0.8)
          )
          unless on (cluster, node, cause) (node:tracer_dns_failures:rate3m{cause!="server"} and on (cluster, node) group by (cluster, node) (
            last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m]))
            or last_over_time(node:tracer_finding_subject:max{rule=~"dns-killed-elsewhere|dns-slow"}[5m])
            and on (cluster, server_node) label_replace(last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])), "server_node", "$1", "node", "(.+)")
          ))
        labels:
          scope: node
          severity: critical
      - alert: TracerDNSSlow
        annotations:
          description: These lookups succeed, but only after --dns-slow (1 s) or after
            the client has asked again. Causes, in 3 minutes:{{ range printf "sort_desc(180
            * node:tracer_dns_slow:rate3m{cluster='%s',node='%s'})" $labels.cluster $labels.node
            | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }} pods:{{
            range printf "topk(3, 180 * sum by (namespace, pod) (pod:tracer_dns_slow:rate3m{cluster='%s',node='%s'}))"
            $labels.cluster $labels.node | query }} {{ .Labels.namespace }}/{{ .Labels.pod
            }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSSlow.md
          summary: '{{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!=''info'',rule=''dns-slow''})"
            $labels.cluster $labels.node | query -}} {{ if eq (len $found) 1 }}{{ with
            $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}} DNS is slow
            on node {{ $labels.node }}: {{ $value | humanizePercentage }} of the answered
            lookups'
        expr: |
          (
            node:tracer_dns_slow:ratio
          )
          unless on (cluster, node) (group by (cluster, node) (
            last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m]))
            or last_over_time(node:tracer_finding_subject:max{rule=~"dns-killed-elsewhere|dns-slow"}[5m])
            and on (cluster, server_node) label_replace(last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])), "server_node", "$1", "node", "(.+)")
          ) or ALERTS{alertname="TracerDNSFailingOnNode"})
          unless on (cluster) ALERTS{alertname=~"TracerDNSFailingEverywhere|TracerDNSSlow", scope="cluster"}
        for: 5m
        labels:
          scope: node
          severity: warning
      - alert: TracerDNSSlow
        annotations:
          description: 'Lookups succeed, but slowly, on most nodes at once: look at the
            DNS servers and what they ask. Causes, in 3 minutes:{{ range printf "sort_desc(180
            * sum by (cause) (node:tracer_dns_slow:rate3m{cluster=''%s''}))" $labels.cluster
            | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}'
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSSlow.md
          summary: DNS is slow on {{ $value | humanizePercentage }} of the nodes
        expr: |
          (
            (
              count by (cluster) (node:tracer_dns_slow:ratio)
              / count by (cluster) (node:tracer_attempts:rate3m{signal="dns"} * 180 >= 5)
            ) > 0.5
            and on (cluster) (count by (cluster) (node:tracer_dns_slow:ratio) >= 2)
          )
          and on (cluster) (node:tracer_dns_slow:ratio unless on (cluster, node) group by (cluster, node) (
            last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m]))
            or last_over_time(node:tracer_finding_subject:max{rule=~"dns-killed-elsewhere|dns-slow"}[5m])
            and on (cluster, server_node) label_replace(last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])), "server_node", "$1", "node", "(.+)")
          ))
          unless on (cluster) ALERTS{alertname="TracerDNSFailingEverywhere"}
        for: 5m
        labels:
          scope: cluster
          severity: warning
    - interval: 30s
      name: tracer-dead-endpoints
      rules:
      - alert: TracerDeadEndpointTrafficWidespread
        annotations:
          description: 'Many more callers than usual hold stale addresses at once: whatever
            hands them out (control plane of the mesh, kube-proxy, DNS) has stopped. Called
            most:{{ range printf "topk(3, 180 * sum by (destination) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{cluster=''%s''}))"
            $labels.cluster | query }} {{ .Labels.destination }} {{ .Value | printf "%.0f"
            }} times in 3 minutes;{{ end }} restarting the callers helps only once that
            works again.'
          runbook_url: https://tracer.example/docs/runbooks/TracerDeadEndpointTrafficWidespread.md
          summary: '{{ $value }} pods keep calling addresses that answer nobody'
        expr: |
          cluster:tracer_dead_endpoint_callers:count
          >= on (cluster) (
            clamp_min(0.02 * count by (cluster) (node:tracer_agents:count), 10)
            + on (cluster) (
              2 * quantile_over_time(0.5, cluster:tracer_dead_endpoint_callers:count[1d] offset 1h)
              or cluster:tracer_dead_endpoint_callers:count * 0
            )
          )
          and on (cluster)
          cluster:tracer_dead_endpoints:count
          >= on (cluster) (
            3 + quantile_over_time(0.5, cluster:tracer_dead_endpoints:count[1d] offset 1h)
            or cluster:tracer_dead_endpoints:count * 0 + 3
          )
        for: 3m30s
        labels:
          scope: cluster
          severity: critical
    - interval: 30s
      name: tracer-peers
      rules:
      - alert: TracerManyNodesFailTowardsPeer
        annotations:
          description: 'Lookups or connects to {{ $labels.peer }} fail from many nodes,
            and to others they do not: something on {{ $labels.peer }} is sick, whatever
            its own figures say. By kind, in 5 minutes:{{ range printf "sum by (kind)
            (node_peer:tracer_named_relevant_failures:increase5m{cluster=''%s'',peer=''%s''})"
            $labels.cluster $labels.peer | query }} {{ .Labels.kind }} {{ .Value | printf
            "%.0f" }};{{ end }} if they are connects that are refused (tracer events on
            a node that fails says so), its kernel and network answer: look at the pod
            that is called first. {{- range printf "topk(5, max by (headline) (finding:tracer_leading:max{cluster=''%s'',node=''%s'',rank=''2'',headline!=''''})
            > 0)" $labels.cluster $labels.peer | query | sortByLabel "headline" }} The
            node reports: {{ .Labels.headline }}.{{ end }}'
          runbook_url: https://tracer.example/docs/runbooks/TracerManyNodesFailTowardsPeer.md
          summary: '{{ $value }} nodes fail to reach node {{ $labels.peer }}'
        expr: |
          (
            label_replace(
              (
                (
                  (peer:tracer_failing_nodes:count >= on (cluster) group_left () cluster:tracer_many_nodes:count)
                  or (
                    (peer:tracer_accusing_nodes:count >= on (cluster) group_left () cluster:tracer_many_nodes:count)
                    and on (cluster, peer) label_replace(node:tracer_outlier:score{signal="towards"} >= 5, "peer", "$1", "node", "(.+)")
                  )
                )
                and on (cluster, peer) peer:tracer_nodes:count
                and on (cluster, peer) (
                  max_over_time(node_peer:tracer_relevant_failures:increase2m[45s])
                  or label_replace(
                    sum by (cluster, peer_node) (
                      max_over_time(node_peer:tracer_relevant_failures:increase2m[45s]) * on (cluster, peer) group_left (peer_node) peer:tracer_peer_node:count
                    ),
                    "peer", "$1", "peer_node", "(.+)")
                )
                and on (cluster, peer) count by (cluster, peer) (
                  group by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"})
                  unless on (cluster, node, peer) label_replace(
                    node:tracer_finding_subject:max{server_node!=""}
                    unless on (cluster, node, server_node) (
                      node:tracer_finding_subject:max
                      unless on (cluster, subject) subject:tracer_failing:max{cause=~"network-policy|listens-on-loopback|listens-on-other-address|listens-on-other-port|port-closed|wrong-target-port|service-selects-wrong-pod|deleted-pod|deleted-backend|stale-endpoint|stale-service-rule"}
                    )
                    unless on (cluster, node) finding:tracer_leading:max{cause=~"unknown|lost-between-nodes|next-node-silent|node-unreachable|path-loses-packets|path-delays-packets|some-connects-unanswered", server_node=""},
                    "peer", "$1", "server_node", "(.+)")
                ) >= on (cluster) group_left () cluster:tracer_many_nodes:count
              )
              unless on (cluster) (
                count by (cluster) (peer:tracer_failing_nodes:count >= 2 and on (cluster, peer) peer:tracer_nodes:count)
                > 0.5 * count by (cluster) (node:tracer_agents:count)
              ),
              "node", "$1", "peer", "(.+)")
          )
          unless on (cluster, node) (last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or node:tracer_node_fault:max > 0)
          unless on (cluster, node) ALERTS{alertname="TracerNodeNetworkDegraded", alertstate="firing"}
        for: 3m
        labels:
          scope: node
          severity: critical
      - alert: TracerNodeNetworkDegraded
        annotations:
          description: Calls from and to the pods on {{ $labels.node }} are slow, even
            if none fails. kubectl tracer why -A shows the loss or delay, and who is slowed.
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeNetworkDegraded.md
          summary: Traffic between node {{ $labels.node }} and {{ $value }} other nodes
            is lost or delayed
        expr: |
          (
            max by (cluster, node) (
              label_replace(count by (cluster, peer) (node_peer:tracer_link_witness:max) >= 2, "node", "$1", "peer", "(.+)")
            )
          )
          unless on (cluster, node) last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m])
          unless on (cluster, node) ALERTS{alertname="TracerManyNodesFailTowardsPeer", alertstate="firing"}
        for: 5m
        labels:
          scope: node
          severity: critical
    - interval: 30s
      name: tracer-findings
      rules:
      - alert: TracerCallsFailing
        annotations:
          description: '{{ with printf "count(group by (node) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q}))"
            $labels.cluster $labels.subject $labels.cause | query -}} Nodes that report
            it: {{ . | first | value }}. {{ end -}} {{ with printf "topk(5, count by (namespace)
            (group by (namespace, pod) (pod:tracer_finding_pod:max{cluster=%[1]q,subject=%[2]q,severity!=''info''}
            unless on (cause) subject:tracer_failing:max{cluster=%[1]q,subject=%[2]q,cause!=%[3]q})))"
            $labels.cluster $labels.subject $labels.cause | query -}} Affected pods by
            namespace:{{ range . | sortByLabel "namespace" }} {{ .Labels.namespace }}
            {{ .Value }};{{ end }} {{ end -}} kubectl tracer why {{ if match "^[(]" $labels.namespace
            }}-A{{ else }}-n {{ $labels.namespace }}{{ end }} explains the fault and prints
            the next command.'
          runbook_url: https://tracer.example/docs/runbooks/TracerCallsFailing.md
          summary: '{{ with printf "topk(1, count by (headline) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q,headline!=''''}))"
            $labels.cluster $labels.subject $labels.cause | query -}} {{ . | first | label
            "headline" }}. {{ end -}} Calls keep failing at {{ $labels.subject }}: cause
            {{ $labels.cause }}'
        expr: |
          (
            (
              sum_over_time(subject:tracer_failing:max{subject!=""}[15m:30s]) >= 7
              or sum_over_time(subject:tracer_failing:max{subject!="", cause=~"deleted-pod|deleted-backend|stale-endpoint|stale-service-rule"}[15m:30s]) >= 5
            )
            and max_over_time(subject:tracer_failing:max[5m]) > 0
          )
          unless on (cluster, subject, cause) (
            last_over_time(finding:tracer_leading:max{cause="next-hop-unreachable"}[6m])
            unless on (cluster, subject, cause) (
              last_over_time(finding:tracer_leading:max[6m])
              unless on (cluster, node) ALERTS{alertname="TracerNeighbourTableFull"}
              unless on (cluster, node) last_over_time(ALERTS{alertname="TracerNeighbourTableFull", alertstate="firing"}[5m])
            )
          )
          unless on (cluster, subject, cause) (
            last_over_time(finding:tracer_leading:max{cause=~"unknown|lost-between-nodes|next-node-silent|node-unreachable|path-loses-packets|path-delays-packets|some-connects-unanswered"}[6m])
            unless on (cluster, subject, cause) (
              last_over_time(finding:tracer_leading:max[6m])
              unless on (cluster, node) (ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m]))
              unless on (cluster, server_node) label_replace((ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])), "server_node", "$1", "node", "(.+)")
            )
          )
          unless on (cluster, subject, cause) (
            last_over_time(finding:tracer_leading:max{cause=~"requests-unread|process-stopped|cpu-starved|accept-queue-full|receive-buffer-full|firewall-rule"}[6m])
            unless on (cluster, subject, cause) (
              last_over_time(finding:tracer_leading:max[6m])
              unless on (cluster, node) ALERTS{alertname="TracerManyNodesFailTowardsPeer"}
              unless on (cluster, node) last_over_time(ALERTS{alertname="TracerManyNodesFailTowardsPeer", alertstate="firing"}[5m])
            )
          )
          unless (
            last_over_time(subject:tracer_failing:max{cause=~"deleted-pod|deleted-backend|stale-endpoint|stale-service-rule"}[5m])
            and on (cluster) (
              ALERTS{alertname="TracerDeadEndpointTrafficWidespread"}
              or last_over_time(ALERTS{alertname="TracerDeadEndpointTrafficWidespread", alertstate="firing"}[5m])
            )
          )
        labels:
          scope: workload
          severity: warning
      - alert: TracerCallsFailing
        annotations:
          description: '{{ with printf "count(group by (node) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q}))"
            $labels.cluster $labels.subject $labels.cause | query -}} Nodes that report
            it: {{ . | first | value }}. {{ end -}} The fault belongs to no single workload.
            kubectl tracer why -A explains it and prints the next command.'
          runbook_url: https://tracer.example/docs/runbooks/TracerCallsFailing.md
          summary: '{{ with printf "topk(1, count by (headline) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q,headline!=''''}))"
            $labels.cluster $labels.subject $labels.cause | query -}} {{ . | first | label
            "headline" }}. {{ end -}} Calls keep failing on or between nodes: cause {{
            $labels.cause }}'
        expr: |
          (
            sum_over_time(subject:tracer_failing:max{subject=""}[15m:30s]) >= 7
            and max_over_time(subject:tracer_failing:max[5m]) > 0
          )
          unless on (cluster, subject, cause) (
            last_over_time(finding:tracer_leading:max{cause="next-hop-unreachable"}[6m])
            unless on (cluster, subject, cause) (
              last_over_time(finding:tracer_leading:max[6m])
              unless on (cluster, node) ALERTS{alertname="TracerNeighbourTableFull"}
              unless on (cluster, node) last_over_time(ALERTS{alertname="TracerNeighbourTableFull", alertstate="firing"}[5m])
            )
          )
          unless (
            last_over_time(subject:tracer_failing:max{cause=~"unknown|lost-between-nodes|next-node-silent|node-unreachable|path-loses-packets|path-delays-packets|some-connects-unanswered"}[5m])
            and on (cluster) ((ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded"} or last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])) or last_over_time(ALERTS{alertname=~"TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls", alertstate="firing"}[5m]) or node:tracer_node_fault:max > 0)
          )
        labels:
          scope: cluster
          severity: warning
      - alert: TracerConntrackTableFull
        annotations:
          description: The kernel of {{ $labels.node }} drops the first packet of new
            connections and lookups, for all of its pods. Raise net.netfilter.nf_conntrack_max
            now; it takes effect at once.
          runbook_url: https://tracer.example/docs/runbooks/TracerConntrackTableFull.md
          summary: 'Node {{ $labels.node }}: the connection tracking table is full'
        expr: |
          sum_over_time((max by (cluster, node) (node:tracer_node_fault:max{rule="conntrack-full"}))[15m:30s]) >= 7
          and max by (cluster, node) (max_over_time(node:tracer_node_fault:max{rule="conntrack-full"}[5m])) > 0
        labels:
          scope: node
          severity: critical
      - alert: TracerNodeDropsCalls
        annotations:
          description: More than a tenth of the lookups or connects on {{ $labels.node
            }} fail. kubectl tracer why --node {{ $labels.node }} explains the fault and
            prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeDropsCalls.md
          summary: '{{ with printf "topk(1, count by (headline) (node:tracer_finding_subject:max{cluster=%q,node=%q,cause=%q,severity=''critical''}))"
            $labels.cluster $labels.node $labels.cause | query -}} {{ . | first | label
            "headline" }}. {{ end -}} Node {{ $labels.node }} drops the calls of several
            pods: cause {{ $labels.cause }}'
        expr: |
          sum_over_time((max by (cluster, node, cause) (node:tracer_node_fault:max{rule!~"table-full|conntrack-full"}))[15m:30s]) >= 7
          and max by (cluster, node, cause) (max_over_time(node:tracer_node_fault:max{rule!~"table-full|conntrack-full"}[5m])) > 0
        labels:
          scope: node
          severity: critical
    - interval: 1m
      name: tracer-itself
      rules:
      - alert: TracerNodeNotScraped
        annotations:
          description: 'No figures come from {{ $labels.node }}, though it is Ready or
            has an agent. Its network may be what is broken: a full neighbour table does
            this {{- with printf "peer:tracer_failing_nodes:count{cluster=''%s'',peer=''%s''}"
            $labels.cluster $labels.node | query }}; {{ . | first | value }} other nodes
            fail to reach it{{ end }}. Ask the node itself: tracer why.'
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeNotScraped.md
          summary: Node {{ $labels.node }} cannot be scraped
        expr: |
          (
            (
              max by (cluster, node) (kube_node_status_condition{condition="Ready", status="true"} == 1)
              and on (cluster, node) (
                max_over_time(node:tracer_agents:count[6h])
                or max by (cluster, node) (label_replace(up{job="tracer"}, "node", "$1", "instance", "([^:]+)(:.*)?"))
              )
              unless on (cluster, node) node:tracer_agents:count
            )
            or on (cluster, node) (
              max by (cluster, node) (label_replace(up{job="tracer"}, "node", "$1", "instance", "([^:]+)(:.*)?")) == 0
              unless on (cluster, node) max by (cluster, node) (kube_node_status_condition{condition="Ready", status="true"})
            )
          )
          unless on (cluster, node) last_over_time(ALERTS{alertname=~"TracerManyNodesFailTowardsPeer|TracerNodeNetworkDegraded", alertstate="firing"}[5m])
          unless on (cluster) ALERTS{alertname="TracerAbsent"}
        for: 5m
        labels:
          scope: node
          severity: warning
      - alert: TracerAbsent
        annotations:
          description: No alert can report a network failure until the agents are scraped
            again.
          runbook_url: https://tracer.example/docs/runbooks/TracerAbsent.md
          summary: 'No node is watched{{ with $labels.cluster }} in cluster {{ . }}{{
            end }}: no agent is scraped'
        expr: |
          absent(tracer_build_info)
          or count by (cluster) (max_over_time(node:tracer_agents:count[6h]))
          unless on (cluster) count by (cluster) (tracer_build_info)
        for: 10m
        labels:
          scope: cluster
          severity: warning
      - alert: TracerHookNotAttached
        annotations:
          description: Events of this hook are missing from the figures of {{ $labels.node
            }}. tracer doctor on the node shows the reason and what to do.
          runbook_url: https://tracer.example/docs/runbooks/TracerHookNotAttached.md
          summary: 'Node {{ $labels.node }}: hook {{ $labels.hook }} is {{ $labels.state
            }}'
        expr: |
          max by (cluster, node, hook, state) (
            tracer_hook_state{hook=~"neigh|gc|dns|drops|tcp|cgroups", state=~"degraded|unavailable"}
          ) == 1
          unless on (cluster, node, hook) max by (cluster, node, hook) (tracer_hook_impaired) == 0
        for: 15m
        labels:
          scope: node
          severity: warning
    - interval: 30s
      name: tracer-nodes
      rules:
      - expr: count by (cluster, node) (tracer_build_info)
        record: node:tracer_agents:count
      - expr: count by (cluster, node, address) (tracer_node_address_info)
        record: node:tracer_addresses:count
      - expr: sum by (cluster, node, cause) (rate(tracer_node_dns_failures_total[3m]))
        record: node:tracer_dns_failures:rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome!~"nxdomain|abandoned"}[3m]))
        labels:
          signal: dns
        record: node:tracer_attempts:rate3m
      - expr: sum by (cluster, node) (node:tracer_dns_failures:rate3m)
        labels:
          signal: dns
        record: node:tracer_failures:rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_connects_total[3m]))
        labels:
          signal: connect
        record: node:tracer_attempts:rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_connects_total{result!="established"}[3m]))
        labels:
          signal: connect
        record: node:tracer_failures:rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_neighbour_creates_total[3m]))
        labels:
          signal: neighbour
        record: node:tracer_attempts:rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_neighbour_creates_total{result="table_full"}[3m]))
        labels:
          signal: neighbour
        record: node:tracer_failures:rate3m
      - expr: clamp_max(node:tracer_failures:rate3m / (node:tracer_attempts:rate3m > 0),
          1)
        record: node:tracer_failures:ratio_rate3m
      - expr: sum by (cluster, node) (rate(tracer_node_dns_unresolved_total[3m]))
        record: node:tracer_dns_unresolved:rate3m
      - expr: node:tracer_dns_unresolved:rate3m + sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome="noerror"}[3m]))
        record: node:tracer_dns_names:rate3m
      - expr: |
          sum by (cluster, node) (rate(tracer_node_connections_total{side="client",outcome=~"closed|reset|cut_off|given_up|stalled"}[3m]))
          / (sum by (cluster, node) (rate(tracer_node_connections_total{side="client",outcome!="unused"}[3m])) > 0)
        record: node:tracer_request_failures:ratio_rate3m
      - expr: sum by (cluster, node, service, kind) (rate(tracer_node_service_failures_total{service!="(other)",kind!="retransmit"}[3m]))
          > 0
        record: node:tracer_service_failures:rate3m
      - expr: |
          max by (cluster, node, family) (tracer_node_neighbour_entries_peak)
            / (max by (cluster, node, family) (tracer_node_neighbour_entries_limit{threshold="3"}) > 0)
        record: node:tracer_neighbour_entries:ratio
      - expr: min by (cluster, node, family) (tracer_node_neighbour_time_until_full_seconds)
        record: node:tracer_neighbour_time_until_full_seconds:min
      - expr: sum by (cluster, node, family) (rate(tracer_node_neighbour_table_fulls_total[3m]))
        record: node:tracer_neighbour_table_fulls:rate3m
      - expr: sum by (cluster, node) (increase(tracer_node_dns_lookups_total{outcome!~"nxdomain|abandoned"}[5m]))
        labels:
          signal: dns
        record: node:tracer_attempts:increase5m
      - expr: sum by (cluster, node) (increase(tracer_node_dns_failures_total[5m]))
        labels:
          signal: dns
        record: node:tracer_failures:increase5m
      - expr: sum by (cluster, node) (increase(tracer_node_connects_total[5m]))
        labels:
          signal: connect
        record: node:tracer_attempts:increase5m
      - expr: sum by (cluster, node) (increase(tracer_node_connects_total{result!="established"}[5m]))
        labels:
          signal: connect
        record: node:tracer_failures:increase5m
      - expr: sum by (cluster, node) (increase(tracer_node_neighbour_creates_total{result="table_full"}[5m]))
        labels:
          signal: neighbour
        record: node:tracer_failures:increase5m
      - expr: |
          sum by (cluster, node) (increase(tracer_pod_retransmits_total[5m]))
          or 0 * max by (cluster, node) (tracer_node_pods_without_series)
        labels:
          signal: retransmit
        record: node:tracer_failures:increase5m
      - expr: |
          sum by (cluster, node, peer, kind) (increase(tracer_node_peer_failures_total{peer!="(other)"}[5m])) > 0
        record: node_peer:tracer_failures:increase5m
      - expr: |
          sum by (cluster, node, peer) (increase(tracer_node_peer_failures_total{peer!="(other)",kind!="retransmit"}[2m])) > 0
        record: node_peer:tracer_failures:increase2m
      - expr: |
          max by (cluster, node, peer, signal) (
            max_over_time(tracer_node_link_degraded{signal=~"loss|delay"}[2m])
            or label_replace(label_replace(
              label_replace(max_over_time(tracer_node_link_degraded{signal=~"own_.+"}[2m]), "own", "$1", "node", "(.+)"),
              "node", "$1", "peer", "(.+)"), "peer", "$1", "own", "(.+)")
          ) > 0
        record: node_peer:tracer_link_degraded:max
      - expr: max by (cluster, node, peer) (max_over_time(tracer_node_link_degraded{signal="lookups"}[2m]))
          > 0
        record: node_peer:tracer_link_loses_lookups:max
      - expr: |
          node:tracer_failures:rate3m
          * (1 - min by (cluster, node, signal) (min_over_time(tracer_node_harmless_ratio[3m])))
          or node:tracer_failures:rate3m
        record: node:tracer_relevant_failures:rate3m
      - expr: node:tracer_attempts:rate3m - (node:tracer_failures:rate3m - node:tracer_relevant_failures:rate3m)
        record: node:tracer_relevant_attempts:rate3m
      - expr: |
          node:tracer_failures:increase5m
          * (1 - min by (cluster, node, signal) (min_over_time(tracer_node_harmless_ratio[5m])))
          or node:tracer_failures:increase5m{signal!="retransmit"}
        record: node:tracer_relevant_failures:increase5m
      - expr: node:tracer_attempts:increase5m - (node:tracer_failures:increase5m - node:tracer_relevant_failures:increase5m)
        record: node:tracer_relevant_attempts:increase5m
      - expr: |
          (
            node_peer:tracer_failures:increase5m
            * (1 - min by (cluster, node, peer, kind) (
              label_replace(min_over_time(tracer_node_peer_harmless_ratio[1m]), "range", "1m", "", "")
              or quantile_over_time(0.25, tracer_node_peer_harmless_ratio[5m])
            ))
            or node_peer:tracer_failures:increase5m
          ) > 0
        record: node_peer:tracer_relevant_failures:increase5m
      - expr: |
          node_peer:tracer_failures:increase2m
          unless min by (cluster, node, peer) (min_over_time(tracer_node_peer_harmless_ratio[1m])) == 1
        record: node_peer:tracer_relevant_failures:increase2m
      - expr: |
          sum by (cluster, node) (increase(tracer_node_dns_failures_total{cause!~"neighbour_table_full|neighbour_queue_full|netfilter|socket_buffer_full|no_route|dropped|server"}[5m]))
          / (sum by (cluster, node) (increase(tracer_node_dns_failures_total[5m])) > 0)
        record: node:tracer_dns_others_fault:ratio5m
      - expr: max by (cluster, node) (tracer_node_pods{source!="local"})
        record: node:tracer_pods:max
      - expr: |
          min by (cluster, node) (min_over_time(node:tracer_failures:ratio_rate3m{signal="dns"}[3m]) > 0.02)
          and on (cluster, node)
          (count_over_time(node:tracer_failures:ratio_rate3m{signal="dns"}[4m:30s]) >= 7)
          and on (cluster, node)
          (node:tracer_failures:rate3m{signal="dns"} * 180 >= 5)
          and on (cluster, node) (
            (node:tracer_failures:ratio_rate3m{signal="dns"} > 0.1)
            or
            (
              sum by (cluster, node) (node:tracer_dns_failures:rate3m{cause!="server"})
              > 0.02 * sum by (cluster, node) (node:tracer_attempts:rate3m{signal="dns"})
            )
          )
        record: node:tracer_dns_failing:ratio
      - expr: sum by (cluster, node, cause) (rate(tracer_node_dns_slow_lookups_total[3m]))
          > 0
        record: node:tracer_dns_slow:rate3m
      - expr: |
          sum by (cluster, node) (node:tracer_dns_slow:rate3m)
          / (sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome!~"timeout|unreachable|abandoned"}[3m])) > 0)
          > 0.01
          and on (cluster, node)
          (sum by (cluster, node) (node:tracer_dns_slow:rate3m) * 180 >= 10)
        record: node:tracer_dns_slow:ratio
    - interval: 30s
      name: tracer-pods
      rules:
      - expr: |
          sum by (cluster, node, namespace, pod, cause) (
            label_replace(label_replace(
              rate(tracer_pod_dns_failures_total[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
        record: pod:tracer_dns_failures:rate3m
      - expr: |
          clamp_max(
            sum by (cluster, node, namespace, pod) (pod:tracer_dns_failures:rate3m)
            / (
              sum by (cluster, node, namespace, pod) (
                label_replace(label_replace(
                  rate(tracer_pod_dns_lookups_total{outcome!~"nxdomain|abandoned"}[3m]),
                  "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
              ) > 0
            ),
            1
          )
        record: pod:tracer_dns_failures:ratio_rate3m
      - expr: |
          (min_over_time(pod:tracer_dns_failures:ratio_rate3m{namespace!~"[(](unknown|other)[)]"}[3m]) > 0.1)
          and on (cluster, node, namespace, pod)
          (sum by (cluster, node, namespace, pod) (pod:tracer_dns_failures:rate3m) * 180 >= 5)
          and on (cluster, node, namespace, pod)
          (count_over_time(pod:tracer_dns_failures:ratio_rate3m[4m:30s]) >= 7)
        record: pod:tracer_dns_failing:ratio
      - expr: |
          sum by (cluster, node, namespace, pod, cause) (
            label_replace(label_replace(
              rate(tracer_pod_dns_slow_lookups_total[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
        record: pod:tracer_dns_slow:rate3m
      - expr: |
          max by (cluster, node) (
            sum by (cluster, node, namespace, pod) (pod:tracer_dns_failures:rate3m{namespace!~"[(](unknown|other)[)]"})
          )
          / sum by (cluster, node) (pod:tracer_dns_failures:rate3m)
          unless on (cluster, node) (count by (cluster, node) (pod:tracer_dns_failing:ratio) >= 3)
        record: node:tracer_dns_worst_pod:ratio
      - expr: |
          node:tracer_dns_failing:ratio
          unless on (cluster, node) (
            node:tracer_dns_worst_pod:ratio >= 0.8
            and on (cluster, node) (
              sum by (cluster, node, namespace, pod) (
                label_replace(label_replace(
                  increase(tracer_pod_dns_lookups_total{outcome="noerror"}[3m]) >= 5,
                  "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
                unless on (cluster, node, namespace) label_replace(node:tracer_dns_failing:ratio, "namespace", "(host)", "", "")
              )
              unless on (cluster, node, namespace, pod) pod:tracer_dns_failures:rate3m
            )
          )
        record: node:tracer_dns_failing_widely:ratio
      - expr: |
          sum by (cluster, node, namespace, pod, destination) (
            label_replace(label_replace(
              rate(tracer_pod_dead_endpoint_attempts_total{destination!="(other)"}[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
        record: pod:tracer_dead_endpoint_attempts:rate3m
      - expr: |
          pod:tracer_dead_endpoint_attempts:rate3m
          unless min by (cluster, node, namespace, pod, destination) (
            label_replace(label_replace(
              min_over_time(tracer_pod_dead_endpoint_harmless_ratio[3m]),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          ) == 1
        record: pod:tracer_relevant_dead_endpoint_attempts:rate3m
      - expr: |
          sum by (cluster, node, namespace, workload, signal) (
            label_replace(label_replace(label_replace(label_replace(
              label_replace(pod:tracer_dns_failures:rate3m, "signal", "dns", "", "")
              or label_replace(rate(tracer_pod_dns_unresolved_total[3m]) > 0, "signal", "dns", "", "")
              or label_replace(rate(tracer_pod_connects_total{result!="established"}[3m]) > 0, "signal", "connect", "", "")
              or label_replace(
                rate(tracer_pod_connections_total{side="client",outcome=~"closed|reset|cut_off|given_up|stalled"}[3m]) > 0,
                "signal", "request", "", ""),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)"),
              "workload", "$1", "pod", "(.+)"),
              "workload", "$1", "pod", "(.+?)(?:(?:-[b-df-hj-np-tv-xz24-9]{6,10}|-[0-9]{8})?-[b-df-hj-np-tv-xz24-9]{5}|-[0-9]{1,4})")
          )
        record: node:tracer_workload_failures:rate3m
      - expr: |
          sum by (cluster, node, namespace, workload, kind) (
            label_replace(label_replace(label_replace(label_replace(
              label_replace(pod:tracer_dns_failures:rate3m, "kind", "error", "", "")
              or label_replace(rate(tracer_pod_dns_unresolved_total[3m]) > 0, "kind", "not_found", "", ""),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)"),
              "workload", "$1", "pod", "(.+)"),
              "workload", "$1", "pod", "(.+?)(?:(?:-[b-df-hj-np-tv-xz24-9]{6,10}|-[0-9]{8})?-[b-df-hj-np-tv-xz24-9]{5}|-[0-9]{1,4})")
          )
        record: node:tracer_workload_dns_failures:rate3m
      - expr: |
          max by (cluster, node, namespace, pod, blamed_namespace, blamed_pod, subject, severity, rule, cause, headline) (
            label_replace(label_replace(
              tracer_finding_cause
              or ignoring (cause, hop, headline) (
                tracer_finding * ignoring (rule, cause, hop, headline) group_left (cause, headline) (
                  tracer_finding_cause
                  and ignoring (rule, cause, hop, headline)
                  count without (rule, cause, hop, headline) (tracer_finding_cause) == 1
                )
              )
              or ignoring (cause, hop, headline) tracer_finding,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
        record: pod:tracer_finding_headline:max
      - expr: |
          label_replace(
            max by (cluster, node, subject, side, server_node, severity, rule, cause, rank, headline) (
              tracer_finding_subject
              or on (cluster, node) 0.3 * (
                pod:tracer_finding_headline:max{severity="critical"}
                or label_replace(label_replace(
                  label_join(
                    max without (subject) (pod:tracer_finding_headline:max{severity="warning"}),
                    "subject", "/", "namespace", "pod", "blamed_namespace", "blamed_pod"),
                  "subject", "$1$2", "subject", ".*/([^(/][^/]*/[^/]+)|([^(/][^/]*/[^/]+)//|.*"),
                  "subject", "$1", "subject", "(.+?)(?:(?:-[b-df-hj-np-tv-xz24-9]{6,10}|-[0-9]{8})?-[b-df-hj-np-tv-xz24-9]{5}|-[0-9]{1,4})")
              )
            ),
            "namespace", "$1", "subject", "([^/]*).*")
        record: node:tracer_finding_subject:max
      - expr: |
          max by (cluster, node, namespace, pod, destination, subject, severity, rule, cause) (
            label_replace(label_replace(
              last_over_time(tracer_finding_pod[3m]),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
        record: pod:tracer_finding_pod:max
      - expr: max by (cluster, node, subject, rule, cause, rank, client) (tracer_finding_client)
        record: node:tracer_finding_client:max
      - expr: |
          max by (cluster, node, rule, cause) (
            node:tracer_finding_subject:max{severity="critical", rule=~"table-full|conntrack-full", cause!="conntrack-nearly-full"}
            or node:tracer_finding_subject:max{severity="critical", subject="", rule!~"table-.*|conntrack-full"}
            and on (cluster, node, cause) (
              count by (cluster, node, cause) (
                group by (cluster, node, cause, namespace, pod) (pod:tracer_finding_pod:max{severity="critical", subject=""})
              ) >= 3
            )
            and on (cluster, node) (
              node:tracer_relevant_failures:rate3m{signal=~"dns|connect"} > 0.1 * node:tracer_relevant_attempts:rate3m
            )
          )
        record: node:tracer_node_fault:max
    - interval: 30s
      name: tracer-cluster
      rules:
      - expr: |
          (
            count by (cluster) (node:tracer_dns_failing_widely:ratio)
            / count by (cluster) (node:tracer_attempts:rate3m{signal="dns"} * 180 >= 5)
          ) > 0.5
          and on (cluster) (count by (cluster) (node:tracer_dns_failing_widely:ratio) >= 2)
        record: cluster:tracer_dns_failing_nodes:ratio
      - expr: |
          (
            node:tracer_finding_client:max{rank="0"}
            <= on (cluster, subject, client) group_left ()
            max by (cluster, subject, client) (node:tracer_finding_client:max{rank="1"})
            or node:tracer_finding_client:max{rank=~"0|1"}
            <= on (cluster, subject, client) group_left ()
            max by (cluster, subject, client) (node:tracer_finding_client:max{rank="2"})
            or node:tracer_finding_client:max{cause=~"listens-on-other-port|port-closed"}
            <= on (cluster, subject, client) group_left ()
            max by (cluster, subject, client) (node:tracer_finding_client:max{cause=~"wrong-target-port|service-selects-wrong-pod", rank="2"})
          )
          unless node:tracer_finding_client:max{client="(unknown)", rule!~"dns-killed-here|dns-killed-elsewhere|dns-slow"}
        record: finding:tracer_explained_client:max
      - expr: |
          node:tracer_finding_subject:max{cause!=""}
          unless on (cluster, node, subject, rule, cause, rank, side) label_replace(
            finding:tracer_explained_client:max
            unless on (cluster, node, subject, rule, cause, rank) (node:tracer_finding_client:max unless finding:tracer_explained_client:max)
            unless on (cluster, node) node:tracer_finding_client:max{client="(other)"},
            "side", "server", "", "")
          unless (node:tracer_finding_subject:max{cause="unknown"} and on (cluster, node) node:tracer_node_fault:max > 0)
          unless (
            node:tracer_finding_subject:max{cause="unknown"}
            and on (cluster, server_node) label_replace(node:tracer_node_fault:max > 0, "server_node", "$1", "node", "(.+)")
          )
        record: finding:tracer_leading:max
      - expr: |
          max by (cluster, node, namespace, subject, cause) (
            finding:tracer_leading:max{severity="warning", rule!~"table-fills|conntrack-full|name-unresolved"}
            unless (
              finding:tracer_leading:max{rank!="2", rule=~"dns-killed-here|dns-killed-elsewhere"}
              and on (cluster, node) node:tracer_dns_failing:ratio
            )
            unless (finding:tracer_leading:max{rank!="2", rule="dns-slow"} and on (cluster, node) node:tracer_dns_slow:ratio)
          )
        record: finding:tracer_warnings:max
      - expr: |
          max by (cluster, namespace, subject, cause) (
            finding:tracer_leading:max{rule!~"table-.*|conntrack-full"}
            unless finding:tracer_leading:max{severity="critical", subject=""}
            unless finding:tracer_leading:max{rank!="2", rule=~"dns-killed-here|dns-killed-elsewhere|dns-slow"}
          )
        record: subject:tracer_failing:max
      - expr: |
          group by (cluster, peer, subject) (
            label_replace(pod:tracer_finding_pod:max{destination!=""}, "peer", "$1", "destination", "[[]?([^]]+)[]]?:[0-9]+")
          )
        record: peer:tracer_subject:count
      - expr: |
          count by (cluster) (
            sum by (cluster, node, namespace, pod) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{namespace!="(host)"} * 180 >= 3)
          )
          or on (cluster) count by (cluster) (node:tracer_agents:count) * 0
        record: cluster:tracer_dead_endpoint_callers:count
      - expr: |
          count by (cluster) (
            sum by (cluster, destination) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{namespace!="(host)"} * 180 >= 3)
          )
          or on (cluster) count by (cluster) (node:tracer_agents:count) * 0
        record: cluster:tracer_dead_endpoints:count
      - expr: |
          max by (cluster, peer) (
            label_replace(max_over_time(node:tracer_agents:count[1h]), "peer", "$1", "node", "(.+)")
          )
        record: peer:tracer_nodes:count
      - expr: |
          group by (cluster, address, peer_node) (
            label_replace(
              (
                node:tracer_addresses:count
                unless on (cluster, address) (count by (cluster, address) (node:tracer_addresses:count) > 1)
              )
              or on (cluster, address)
              (
                max_over_time(node:tracer_addresses:count[1h])
                unless on (cluster, address) (count by (cluster, address) (max_over_time(node:tracer_addresses:count[1h])) > 1)
              ),
              "peer_node", "$1", "node", "(.+)")
          )
        record: peer:tracer_address_node:count
      - expr: |
          group by (cluster, peer, peer_node) (
            label_replace(count by (cluster, peer) (node_peer:tracer_failures:increase5m or node_peer:tracer_link_degraded:max), "address", "$1", "peer", "(.+)")
            * on (cluster, address) group_left (peer_node) peer:tracer_address_node:count
            or on (cluster, peer)
            label_replace(
              label_replace(
                count by (cluster, peer) (node_peer:tracer_failures:increase5m or node_peer:tracer_link_degraded:max),
                "address", "$1.0/24", "peer", "([0-9]+[.][0-9]+[.][0-9]+)[.][0-9]+"),
              "address", "$1::/64", "peer", "([0-9a-f]+:[0-9a-f]+:[0-9a-f]+(?::[0-9a-f]+)?)::?.*")
            * on (cluster, address) group_left (peer_node) peer:tracer_address_node:count
          )
        record: peer:tracer_peer_node:count
      - expr: |
          sum by (cluster, node, peer, kind) (
            label_replace(
              sum by (cluster, node, kind, peer_node) (
                node_peer:tracer_failures:increase5m * on (cluster, peer) group_left (peer_node) peer:tracer_peer_node:count
              ),
              "peer", "$1", "peer_node", "(.+)")
            or
            node_peer:tracer_failures:increase5m{peer!~"127[.].+|::1|169[.]254[.].+|fe80:.+"}
            unless on (cluster, peer) peer:tracer_peer_node:count
          )
        record: node_peer:tracer_named_failures:increase5m
      - expr: |
          sum by (cluster, node, peer, kind) (
            label_replace(
              sum by (cluster, node, kind, peer_node) (
                node_peer:tracer_relevant_failures:increase5m * on (cluster, peer) group_left (peer_node) peer:tracer_peer_node:count
              ),
              "peer", "$1", "peer_node", "(.+)")
            or
            node_peer:tracer_relevant_failures:increase5m{peer!~"127[.].+|::1|169[.]254[.].+|fe80:.+"}
            unless on (cluster, peer) peer:tracer_peer_node:count
          )
        record: node_peer:tracer_named_relevant_failures:increase5m
      - expr: |
          group by (cluster, node, peer) (
            label_replace(
              group by (cluster, node, peer_node) (
                node_peer:tracer_link_degraded:max * on (cluster, peer) group_left (peer_node) peer:tracer_peer_node:count
              ),
              "peer", "$1", "peer_node", "(.+)")
            or node_peer:tracer_link_degraded:max unless on (cluster, peer) peer:tracer_peer_node:count
            or node_peer:tracer_link_loses_lookups:max and on (cluster, peer) node_peer:tracer_link_degraded:max
          )
        record: node_peer:tracer_named_link_degraded:max
      - expr: count by (cluster, peer) (node_peer:tracer_named_link_degraded:max)
        record: peer:tracer_degraded_links:count
      - expr: |
          node_peer:tracer_named_link_degraded:max
          unless (
            node_peer:tracer_named_link_degraded:max * on (cluster, peer) group_left () peer:tracer_degraded_links:count
            <= on (cluster, node) group_left () label_replace(peer:tracer_degraded_links:count, "node", "$1", "peer", "(.+)")
          )
          unless on (cluster, node) count by (cluster, node) (node_peer:tracer_named_link_degraded:max) >= 5
        record: node_peer:tracer_link_witness:max
      - expr: |
          (
            node_peer:tracer_named_relevant_failures:increase5m{kind="dns"}
            * on (cluster, node) group_left () node:tracer_dns_others_fault:ratio5m
            or node_peer:tracer_named_relevant_failures:increase5m{kind!="retransmit"}
            or node_peer:tracer_named_relevant_failures:increase5m{kind="retransmit"} >= 150
          )
          unless on (cluster, node, peer)
          label_replace(node:tracer_agents:count, "peer", "$1", "node", "(.+)")
          unless on (cluster, node) (node:tracer_failures:increase5m{signal="neighbour"} >= 5)
        record: node_peer:tracer_others_failures:increase5m
      - expr: |
          count by (cluster, peer) (
            sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}) >= 5
          )
        record: peer:tracer_failing_nodes:count
      - expr: |
          count by (cluster, peer) (
            sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}) > 0
          )
        record: peer:tracer_accusing_nodes:count
      - expr: |
          clamp_max(0.25 * count by (cluster) (node:tracer_agents:count), 20) >= 3
          or (count by (cluster) (node:tracer_agents:count) >= 5) * 0 + 3
          or count by (cluster) (node:tracer_agents:count) * 0 + 2
        record: cluster:tracer_many_nodes:count
    - interval: 30s
      name: tracer-outliers
      rules:
      - expr: |
          sum by (cluster, node) (
            label_replace(
              (
                sum by (cluster, peer) (sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}))
                - max by (cluster, peer) (sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}))
              )
              and on (cluster, peer) peer:tracer_nodes:count
              or on (cluster, peer) peer:tracer_nodes:count * 0,
              "node", "$1", "peer", "(.+)")
          )
        labels:
          signal: towards
        record: node:tracer_outlier:figure
      - expr: |
          sum by (cluster, node, signal) (
            label_replace(node_peer:tracer_others_failures:increase5m, "signal", "$1", "kind", "(.+)")
            and on (cluster, peer)
            label_replace(node:tracer_outlier:figure{signal="towards"} >= 10, "peer", "$1", "node", "(.+)")
          )
        record: node:tracer_excused_failures:increase5m
      - expr: |
          100 * clamp_min(
            (node:tracer_relevant_failures:increase5m{signal=~"dns|connect"} - on (cluster, node, signal) node:tracer_excused_failures:increase5m)
            or on (cluster, node, signal) node:tracer_relevant_failures:increase5m{signal=~"dns|connect"}, 0
          ) / on (cluster, node, signal) (node:tracer_relevant_attempts:increase5m >= 20)
          or 0 * (node:tracer_relevant_attempts:increase5m < 20 and node:tracer_attempts:increase5m >= 20)
          or clamp_min(
            (node:tracer_failures:increase5m{signal="retransmit"} - on (cluster, node, signal) node:tracer_excused_failures:increase5m)
            or on (cluster, node, signal) node:tracer_failures:increase5m{signal="retransmit"}, 0
          )
          or sum by (cluster, node, signal) (node:tracer_failures:increase5m{signal="neighbour"})
        record: node:tracer_outlier:figure
      - expr: |
          quantile by (cluster, signal) (0.5, node:tracer_outlier:figure)
            and on (cluster, signal) count by (cluster, signal) (node:tracer_outlier:figure) > 2
          or min by (cluster, signal) (node:tracer_outlier:figure)
        record: cluster:tracer_outlier:median
      - expr: abs(node:tracer_outlier:figure - on (cluster, signal) group_left () cluster:tracer_outlier:median)
        record: node:tracer_outlier:distance
      - expr: |
          quantile by (cluster, signal) (0.5, node:tracer_outlier:distance)
            and on (cluster, signal) count by (cluster, signal) (node:tracer_outlier:distance) > 2
          or min by (cluster, signal) (node:tracer_outlier:distance)
        record: cluster:tracer_outlier:mad
      - expr: |
          clamp_min(1.4826 * cluster:tracer_outlier:mad{signal=~"dns|connect"} > 0.2 * cluster:tracer_outlier:median or 0.2 * cluster:tracer_outlier:median{signal=~"dns|connect"}, 1)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="neighbour"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="neighbour"}, 1)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="retransmit"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="retransmit"}, 60)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="towards"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="towards"}, 2)
        record: cluster:tracer_outlier:step
      - expr: |
          clamp_max(
            (node:tracer_outlier:figure{signal="retransmit"} - on (cluster, signal) group_left () cluster:tracer_outlier:median)
            / on (cluster, signal) group_left () cluster:tracer_outlier:step, 5
          )
          or (node:tracer_outlier:figure - on (cluster, signal) group_left () cluster:tracer_outlier:median)
          / on (cluster, signal) group_left () cluster:tracer_outlier:step
        record: node:tracer_outlier:score
    - interval: 2m
      name: tracer-hours
      rules:
      - expr: avg_over_time(node:tracer_attempts:rate3m[1h])
        record: node:tracer_attempts:rate1h
      - expr: avg_over_time(node:tracer_failures:rate3m[1h])
        record: node:tracer_failures:rate1h
      - expr: sum by (cluster, signal) (node:tracer_attempts:rate1h)
        record: cluster:tracer_attempts:rate1h
      - expr: sum by (cluster, signal) (node:tracer_failures:rate1h)
        record: cluster:tracer_failures:rate1h
      - expr: avg_over_time(node:tracer_relevant_attempts:rate3m[1h])
        record: node:tracer_relevant_attempts:rate1h
      - expr: avg_over_time(node:tracer_relevant_failures:rate3m[1h])
        record: node:tracer_relevant_failures:rate1h
      - expr: sum by (cluster, signal) (node:tracer_relevant_attempts:rate1h)
        record: cluster:tracer_relevant_attempts:rate1h
      - expr: sum by (cluster, signal) (node:tracer_relevant_failures:rate1h)
        record: cluster:tracer_relevant_failures:rate1h
      - expr: sum by (cluster, node, family) (increase(tracer_node_neighbour_table_fulls_total[1d]))
        record: node:tracer_neighbour_table_fulls:increase1d
---
# Source: tracer/templates/managed-prometheus.yaml
# It has no honorLabels: the label namespace of a metric is renamed to exported_namespace. pod and node keep their
# names, because the target has no such labels of its own. instance is NODE:metrics.
apiVersion: monitoring.googleapis.com/v1
kind: PodMonitoring
metadata:
  # job="tracer"
  name: tracer
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: tracer
      app.kubernetes.io/instance: tracer
  endpoints:
    - port: metrics
      interval: 30s
      authorization:
        credentials:
          secret: {name: "tracer-metrics", key: token}
  targetLabels:
    metadata: []

# Alerts. `severity`: critical wakes somebody, warning is a ticket, info is for whoever looks anyway.
# `scope`: whose trouble it is; deploy/alertmanager/inhibit.yaml keeps the narrower ones quiet
# while a wider one fires. What to do: docs/runbooks/, one page each.
# ../recommended.yaml selects a smaller set, which needs no inhibit rules.
#
# `subject`: the workload or Service at which a fault is. Alerts with the same subject are about the same
# fault, and TracerCallsFailing silences the others.
#
# `cause` is a label, so that it can be routed by. An alert that has it has no `for`: the pending
# time would begin anew when the leading cause changes. What it rests on holds for minutes instead.
#
# A summary begins with the headline of `tracer why` if exactly one finding fits the alert. A headline
# contains names that others chose: print it, but never put it into a query or a label of an alert.
groups:
  - name: tracer-neighbour
    interval: 30s
    rules:
      - alert: TracerNeighbourTableFilling
        # Above 90 %, or above 70 % and full in two minutes. The peak of the last minute, not the
        # figure at the scrape.
        expr: |
          node:tracer_neighbour_entries:ratio > 0.9
          or (
            node:tracer_neighbour_entries:ratio > 0.7
            and on (cluster, node, family) node:tracer_neighbour_time_until_full_seconds:min < 120
          )
        for: 1m
        labels: {severity: critical, scope: node}
        annotations:
          summary: >-
            {{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule='table-fills',headline=~'(?i).*%s.*'})" $labels.cluster $labels.node $labels.family | query -}}
            {{ . | first | label "headline" }}. Node {{ $labels.node }}: it is {{ $value | humanizePercentage }} full
            {{- else -}}
            Node {{ $labels.node }}: the {{ $labels.family }} neighbour table is {{ $value | humanizePercentage }} full
            {{- end }}
          description: >-
            Once full, packets of every pod on {{ $labels.node }} are dropped.
            {{ with printf "node:tracer_neighbour_time_until_full_seconds:min{cluster='%s',node='%s',family='%s'} < 86400" $labels.cluster $labels.node $labels.family | query }}At the present trend that is in {{ . | first | value | humanizeDuration }}. {{ end -}}
            {{ with printf "topk(1, max by (namespace, pod, exported_namespace, exported_pod) (tracer_pod_neighbour_entries{cluster='%s',node='%s',family='%s'}))" $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}}
            Raise gc_thresh3 on the node now.
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFilling.md
      - alert: TracerNeighbourTableFilling
        # The warning: above 70 %, or above half and full within the quarter of an hour, or within four
        # hours by the trend of the last one.
        expr: |
          node:tracer_neighbour_entries:ratio > 0.7
          or (
            node:tracer_neighbour_entries:ratio > 0.5
            and on (cluster, node, family) (
              node:tracer_neighbour_time_until_full_seconds:min < 900
              or predict_linear(node:tracer_neighbour_entries:ratio[1h], 4 * 3600) > 1
            )
          )
        for: 5m
        labels: {severity: warning, scope: node}
        annotations:
          summary: >-
            {{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule='table-fills',headline=~'(?i).*%s.*'})" $labels.cluster $labels.node $labels.family | query -}}
            {{ . | first | label "headline" }}. Node {{ $labels.node }}: it is {{ $value | humanizePercentage }} full
            {{- else -}}
            Node {{ $labels.node }}: the {{ $labels.family }} neighbour table is {{ $value | humanizePercentage }} full and filling
            {{- end }}
          description: >-
            {{ with printf "node:tracer_neighbour_time_until_full_seconds:min{cluster='%s',node='%s',family='%s'} < 86400" $labels.cluster $labels.node $labels.family | query }}At the present trend the table is full in {{ . | first | value | humanizeDuration }}. {{ end -}}
            {{ with printf "topk(1, max by (namespace, pod, exported_namespace, exported_pod) (tracer_pod_neighbour_entries{cluster='%s',node='%s',family='%s'}))" $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}}
            Raise gc_thresh3 on all nodes of this kind.
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFilling.md
      - alert: TracerNeighbourTableFull
        # A single burst is in the rate for less than 3 minutes; that is TracerNeighbourTableWasFull's.
        expr: node:tracer_neighbour_table_fulls:rate3m * 180 > 0
        for: 3m
        labels: {severity: critical, scope: node}
        annotations:
          summary: >-
            {{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule='table-full',headline=~'(?i).*%s.*'})" $labels.cluster $labels.node $labels.family | query -}}
            {{ . | first | label "headline" }}. Node {{ $labels.node }}: {{ $value | printf "%.0f" }} packets were dropped because of it in 3 minutes
            {{- else -}}
            Node {{ $labels.node }}: the {{ $labels.family }} neighbour table is full, {{ $value | printf "%.0f" }} packets were dropped because of it in 3 minutes
            {{- end }}
          description: >-
            The kernel of {{ $labels.node }} refuses new neighbours, for all of its pods: lookups and connects fail at random.
            {{ with printf "node:tracer_failures:ratio_rate3m{cluster='%s',node='%s',signal='dns'} > 0" $labels.cluster $labels.node | query }}{{ . | first | value | humanizePercentage }} of its lookups fail. {{ end -}}
            {{ with printf "topk(1, max by (namespace, pod, exported_namespace, exported_pod) (tracer_pod_neighbour_entries{cluster='%s',node='%s',family='%s'}))" $labels.cluster $labels.node $labels.family | query }}{{ with . | first }}Most entries: {{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod .Labels.pod }} with {{ .Value }}. {{ end }}{{ end -}}
            Raise gc_thresh3 now; it takes effect at once.
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableFull.md
      - alert: TracerNeighbourTableWasFull
        # Recorded every 2 minutes; what was recorded last also counts while nothing is.
        expr: last_over_time(node:tracer_neighbour_table_fulls:increase1d[15m]) > 0
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: the {{ $labels.family }} neighbour table was full within the last day'
          description: >-
            {{ with printf "sum(increase(tracer_node_neighbour_table_fulls_total{cluster='%s',node='%s',family='%s'}[1d]))" $labels.cluster $labels.node $labels.family | query }}About {{ . | first | value | printf "%.0f" }}{{ else }}Some{{ end }} times {{ $labels.node }} could not add a neighbour, and dropped a packet each time.
            If it is over, the next load will bring it back. Raise gc_thresh3 before that.
          runbook_url: https://tracer.example/docs/runbooks/TracerNeighbourTableWasFull.md

  - name: tracer-dns
    interval: 30s
    rules:
      - alert: TracerDNSFailingEverywhere
        expr: |
          topk by (cluster) (1, sum by (cluster, cause) (
            node:tracer_dns_failures:rate3m and on (cluster, node) node:tracer_dns_failing:ratio
          ))
          * 0
          + on (cluster) group_left () cluster:tracer_dns_failing_nodes:ratio
        labels: {severity: critical, scope: cluster}
        annotations:
          summary: 'DNS fails on {{ $value | humanizePercentage }} of the nodes, mostly by {{ $labels.cause }}'
          description: >-
            Lookups fail on most nodes at once, so it is no single node: look at the DNS servers and what they ask.
            Causes, in 3 minutes:{{ range printf "sort_desc(180 * sum by (cause) (node:tracer_dns_failures:rate3m{cluster='%s'}) > 0)" $labels.cluster | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}
            servers asked, in 5 minutes:{{ range printf "topk(3, sum by (peer) (node_peer:tracer_failures:increase5m{cluster='%s',kind='dns'}))" $labels.cluster | query }} {{ .Labels.peer }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSFailingEverywhere.md
      - alert: TracerDNSFailingOnNode
        # A minute after the wider alert could have come: groups of rules are not evaluated in order,
        # so what rules out holds on for 2 minutes as well.
        expr: |
          (
            topk by (cluster, node) (1, node:tracer_dns_failures:rate3m and on (cluster, node) node:tracer_dns_failing:ratio)
            * 0
            + on (cluster, node) group_left () node:tracer_dns_failing:ratio
          )
          and on (cluster, node) node:tracer_dns_failing:ratio offset 1m
          unless on (cluster) max_over_time(cluster:tracer_dns_failing_nodes:ratio[2m])
          unless on (cluster, node) (max_over_time(node:tracer_dns_worst_pod:ratio[2m]) >= 0.8)
        labels: {severity: critical, scope: node}
        annotations:
          summary: >-
            {{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule=~'dns-killed-here|dns-killed-elsewhere|table-full'})" $labels.cluster $labels.node | query -}}
            {{ if eq (len $found) 1 }}{{ with $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}}
            DNS fails on node {{ $labels.node }}: {{ $value | humanizePercentage }} of its lookups, mostly by {{ $labels.cause }}
          description: >-
            Most nodes are fine, but several pods are affected:
            {{ if eq $labels.cause "server" }}the servers answer so: look at what these pods ask, and at a DNS cache on {{ $labels.node }}.{{ else }}the trouble is on {{ $labels.node }} or on its way to the servers.{{ end }}
            Causes, in 3 minutes:{{ range printf "sort_desc(180 * node:tracer_dns_failures:rate3m{cluster='%s',node='%s'} > 0)" $labels.cluster $labels.node | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}
            pods:{{ range printf "topk(3, 180 * sum by (namespace, pod) (pod:tracer_dns_failures:rate3m{cluster='%s',node='%s'}))" $labels.cluster $labels.node | query }} {{ .Labels.namespace }}/{{ .Labels.pod }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSFailingOnNode.md
      - alert: TracerDNSFailingForPod
        # It gets a subject only if TracerCallsFailing covers its finding. Otherwise another fault of that workload would silence it.
        expr: |
          (
            topk by (cluster, node, namespace, pod) (1,
              pod:tracer_dns_failures:rate3m and on (cluster, node, namespace, pod) pod:tracer_dns_failing:ratio
            )
            * 0
            + on (cluster, node, namespace, pod) group_left () pod:tracer_dns_failing:ratio
          )
          * on (cluster, node, namespace, pod) group_left (subject) (
            topk by (cluster, node, namespace, pod) (1,
              group by (cluster, node, namespace, pod, subject) (
                pod:tracer_finding_pod:max{rule=~"dns-killed-here|dns-killed-elsewhere"}
                and on (cluster, subject, cause) subject:tracer_failing:max
              )
            )
            or on (cluster, node, namespace, pod) group by (cluster, node, namespace, pod) (pod:tracer_dns_failing:ratio)
          )
          and on (cluster, node, namespace, pod) pod:tracer_dns_failing:ratio offset 1m
          unless on (cluster) max_over_time(cluster:tracer_dns_failing_nodes:ratio[2m])
          unless on (cluster, node) (
            max_over_time(node:tracer_dns_failing:ratio[2m])
            unless on (cluster, node) (max_over_time(node:tracer_dns_worst_pod:ratio[2m]) >= 0.8)
          )
        labels: {severity: warning, scope: pod}
        annotations:
          summary: >-
            {{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%[1]q,node=%[2]q,severity!='info',rule=~'dns-killed-here|dns-killed-elsewhere|table-full',namespace=%[3]q,pod=%[4]q} or pod:tracer_finding_headline:max{cluster=%[1]q,node=%[2]q,severity!='info',rule=~'dns-killed-here|dns-killed-elsewhere|table-full',pod=''})" $labels.cluster $labels.node $labels.namespace $labels.pod | query -}}
            {{ if eq (len $found) 1 }}{{ with $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}}
            DNS fails for pod {{ $labels.namespace }}/{{ $labels.pod }}: {{ $value | humanizePercentage }} of its lookups, mostly by {{ $labels.cause }}
          description: >-
            It is no trouble of the whole node {{ $labels.node }}: look at what this pod asks, whom it asks, and what is in its way.
            Causes, in 3 minutes:{{ range printf "sort_desc(180 * pod:tracer_dns_failures:rate3m{cluster='%s',node='%s',namespace='%s',pod='%s'})" $labels.cluster $labels.node $labels.namespace $labels.pod | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSFailingForPod.md
      - alert: TracerDNSNameNotFound
        # A finding stays for 5 minutes after its last failure, so a name that failed for a moment does not fire this.
        expr: max by (cluster, node, namespace, pod, subject, cause) (pod:tracer_finding_headline:max{rule="name-unresolved", severity="warning"}) > 0
        for: 10m
        labels: {severity: warning, scope: pod}
        annotations:
          summary: >-
            {{ with printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,namespace=%q,pod=%q,cause=%q,headline!=''})" $labels.cluster $labels.node $labels.namespace $labels.pod $labels.cause | query -}}
            {{ . | sortByLabel "headline" | first | label "headline" }}. {{ end -}}
            A name does not resolve on node {{ $labels.node }}: cause {{ $labels.cause }}
          description: >-
            The DNS server answers, but has no address for the name. tracer why on {{ $labels.node }} shows the name, and the one that works if it is known.
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSNameNotFound.md
      - alert: TracerDNSSlow
        expr: node:tracer_dns_slow:ratio
        for: 5m
        labels: {severity: warning, scope: node}
        annotations:
          summary: >-
            {{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule='dns-slow'})" $labels.cluster $labels.node | query -}}
            {{ if eq (len $found) 1 }}{{ with $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}}
            DNS is slow on node {{ $labels.node }}: {{ $value | humanizePercentage }} of the answered lookups
          description: >-
            These lookups succeed, but only after --dns-slow (1 s) or after the client has asked again.
            Causes, in 3 minutes:{{ range printf "sort_desc(180 * node:tracer_dns_slow:rate3m{cluster='%s',node='%s'})" $labels.cluster $labels.node | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}
            pods:{{ range printf "topk(3, 180 * sum by (namespace, pod) (pod:tracer_dns_slow:rate3m{cluster='%s',node='%s'}))" $labels.cluster $labels.node | query }} {{ .Labels.namespace }}/{{ .Labels.pod }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSSlow.md
      - alert: TracerDNSSlow
        # Most nodes that look names up, and at least two: the value is their share.
        expr: |
          (
            count by (cluster) (node:tracer_dns_slow:ratio)
            / count by (cluster) (node:tracer_attempts:rate3m{signal="dns"} * 180 >= 5)
          ) > 0.5
          and on (cluster) (count by (cluster) (node:tracer_dns_slow:ratio) >= 2)
        for: 5m
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: 'DNS is slow on {{ $value | humanizePercentage }} of the nodes'
          description: >-
            Lookups succeed, but slowly, on most nodes at once: look at the DNS servers and what they ask.
            Causes, in 3 minutes:{{ range printf "sort_desc(180 * sum by (cause) (node:tracer_dns_slow:rate3m{cluster='%s'}))" $labels.cluster | query }} {{ .Labels.cause }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDNSSlow.md

  - name: tracer-change
    interval: 1m
    rules:
      # Three times the worst of yesterday's hour, half an hour either way, and 72 failures more; and
      # not just because there is more traffic. Without a yesterday there is nothing to say. If
      # yesterday has no relevant figures, because older rules ran, all failures of yesterday are the measure.
      - alert: TracerFailuresAboveYesterday
        expr: |
          (
            3600 * node:tracer_relevant_failures:rate1h
            > 3 * 3600 * (
              max_over_time(node:tracer_relevant_failures:rate1h[1h] offset 23h30m)
              or max_over_time(node:tracer_failures:rate1h[1h] offset 23h30m)
            ) + 72
          )
          unless on (cluster, node, signal) (
            # Yesterday it was idle: then a hundredth is the measure.
            node:tracer_relevant_failures:rate1h / (node:tracer_relevant_attempts:rate1h > 0) <= 0.01
            unless on (cluster, node, signal) (node:tracer_relevant_attempts:rate1h offset 1d or node:tracer_attempts:rate1h offset 1d) > 0
          )
          unless on (cluster, node, signal) (
            node:tracer_relevant_failures:rate1h / (node:tracer_relevant_attempts:rate1h > 0)
            <= 2 * (node:tracer_relevant_failures:rate1h offset 1d or node:tracer_failures:rate1h offset 1d)
            / ((node:tracer_relevant_attempts:rate1h offset 1d or node:tracer_attempts:rate1h offset 1d) > 0)
          )
        for: 10m
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: {{ $labels.signal }} failures are well above the same hour yesterday'
          description: >-
            {{ $value | printf "%.0f" }} in the last hour on {{ $labels.node }}{{ with printf "3600 * node:tracer_relevant_failures:rate1h{cluster='%s',node='%s',signal='%s'} offset 1d" $labels.cluster $labels.node $labels.signal | query }}, yesterday {{ . | first | value | printf "%.0f" }}{{ end }}.
            The day before the outage often looks like this.
          runbook_url: https://tracer.example/docs/runbooks/TracerFailuresAboveYesterday.md
      - alert: TracerFailuresAboveYesterday
        # For clusters whose nodes come and go: no node need have been there yesterday.
        expr: |
          (
            3600 * cluster:tracer_relevant_failures:rate1h
            > 3 * 3600 * (
              max_over_time(cluster:tracer_relevant_failures:rate1h[1h] offset 23h30m)
              or max_over_time(cluster:tracer_failures:rate1h[1h] offset 23h30m)
            ) + 180
          )
          unless on (cluster, signal) (
            cluster:tracer_relevant_failures:rate1h / (cluster:tracer_relevant_attempts:rate1h > 0) <= 0.01
            unless on (cluster, signal) (cluster:tracer_relevant_attempts:rate1h offset 1d or cluster:tracer_attempts:rate1h offset 1d) > 0
          )
          unless on (cluster, signal) (
            cluster:tracer_relevant_failures:rate1h / (cluster:tracer_relevant_attempts:rate1h > 0)
            <= 2 * (cluster:tracer_relevant_failures:rate1h offset 1d or cluster:tracer_failures:rate1h offset 1d)
            / ((cluster:tracer_relevant_attempts:rate1h offset 1d or cluster:tracer_attempts:rate1h offset 1d) > 0)
          )
        for: 10m
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: 'All nodes together: {{ $labels.signal }} failures are well above the same hour yesterday'
          description: >-
            {{ $value | printf "%.0f" }} in the last hour{{ with printf "3600 * cluster:tracer_relevant_failures:rate1h{cluster='%s',signal='%s'} offset 1d" $labels.cluster $labels.signal | query }}, yesterday {{ . | first | value | printf "%.0f" }}{{ end }}.
            Most of them on:{{ range printf "topk(3, 3600 * node:tracer_relevant_failures:rate1h{cluster='%s',signal='%s'})" $labels.cluster $labels.signal | query }} {{ .Labels.node }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerFailuresAboveYesterday.md
      - alert: TracerPodsStepOnNode
        # Against the most of the hour before the last, so that a roll-out's surge and a new node that fills up
        # are no step.
        expr: |
          (node:tracer_pods:max - on (cluster, node) max_over_time(node:tracer_pods:max[1h] offset 1h) >= 10)
          and on (cluster, node)
          (node:tracer_pods:max > 1.3 * max_over_time(node:tracer_pods:max[1h] offset 1h))
          and on (cluster, node) (node:tracer_pods:max offset 2h > 0)
        for: 10m
        labels: {severity: info, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }} has {{ $value }} pods more than an hour ago'
          description: >-
            {{ with printf "node:tracer_pods:max{cluster='%s',node='%s'}" $labels.cluster $labels.node | query }}{{ . | first | value }} pods are on {{ $labels.node }} now. {{ end -}}
            What is shared by all pods of a node, such as its neighbour tables, fills with them
            {{- range printf "max by (family) (node:tracer_neighbour_entries:ratio{cluster='%s',node='%s'})" $labels.cluster $labels.node | query }}; {{ .Labels.family }} table {{ .Value | humanizePercentage }}{{ end }}.
          runbook_url: https://tracer.example/docs/runbooks/TracerPodsStepOnNode.md

  - name: tracer-dead-endpoints
    interval: 30s
    rules:
      - alert: TracerDeadEndpointTraffic
        # Longer than a roll-out leaves stale addresses behind. The kubelet probes pods that start, or do not.
        expr: |
          (
            pod:tracer_relevant_dead_endpoint_attempts:rate3m * 180 >= 3
            unless pod:tracer_relevant_dead_endpoint_attempts:rate3m{namespace="(host)", pod=~"(kubelet|k3s|k3s-agent|rke2-server|rke2-agent|k0scontroller|k0sworker|snap.microk8s.daemon-kubelite).service"}
          )
          * on (cluster, node, namespace, pod, destination) group_left (subject) (
            topk by (cluster, node, namespace, pod, destination) (1,
              group by (cluster, node, namespace, pod, destination, subject) (pod:tracer_finding_pod:max{destination!=""})
            )
            or on (cluster, node, namespace, pod, destination)
            group by (cluster, node, namespace, pod, destination) (pod:tracer_relevant_dead_endpoint_attempts:rate3m)
          )
        for: 4m
        labels: {severity: warning, scope: pod}
        annotations:
          summary: >-
            {{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%[1]q,node=%[2]q,severity!='info',rule='dead-endpoint',namespace=%[3]q,pod=%[4]q} or pod:tracer_finding_headline:max{cluster=%[1]q,node=%[2]q,severity!='info',rule='dead-endpoint',pod=''})" $labels.cluster $labels.node $labels.namespace $labels.pod | query -}}
            {{ if eq (len $found) 1 }}{{ with $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}}
            Pod {{ $labels.namespace }}/{{ $labels.pod }} keeps calling {{ $labels.destination }}
            {{- $services := printf "count by (service) (last_over_time(tracer_dead_endpoint_service_info{cluster=%q,node=%q,destination=%q}[3m]))" $labels.cluster $labels.node $labels.destination | query -}}
            {{ if eq (len $services) 1 }} (Service {{ $services | first | label "service" }}){{ end }}, which answers nobody
          description: >-
            {{ $services := printf "count by (service) (last_over_time(tracer_dead_endpoint_service_info{cluster=%q,node=%q,destination=%q}[3m]))" $labels.cluster $labels.node $labels.destination | query -}}
            {{ $value | printf "%.0f" }} failed attempts in the last 3 minutes from node {{ $labels.node }}.
            {{- range $services | sortByLabel "service" }} Clients call it as the Service {{ .Labels.service }}.{{ end -}}
            {{ with printf "tracer_dead_endpoint_info{cluster='%s',node='%s',destination='%s',last_owner!=''}" $labels.cluster $labels.node $labels.destination | query }}
            The address is or was last that of {{ (. | first).Labels.last_owner }}.
            {{- else -}}
            {{ with printf "tracer_gone_pod_address_info{cluster='%s',address='%s'}" $labels.cluster (reReplaceAll "[][]" "" (reReplaceAll ":[0-9]+$" "" $labels.destination)) | query }}
            The address was {{ with . | first }}{{ or .Labels.exported_namespace .Labels.namespace }}/{{ or .Labels.exported_pod .Labels.pod }} on {{ .Labels.node }}{{ end }} last.
            {{- else -}}
            {{ if not $services }} No node knows who had the address.{{ end }}
            {{- end }}
            {{- end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerDeadEndpointTraffic.md
      - alert: TracerDeadEndpointTrafficWidespread
        # Callers that no longer learn who is there: ten pods (in a big cluster two for each hundred nodes) more
        # than twice as many as usual, and three addresses more than usual. Usual is the median of a day that
        # ended an hour ago: some caller of a big cluster always holds an old address. All callers of one
        # server that is down are no such thing.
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
        # With the half minute that it takes to record this, as long as the alert for one pod.
        for: 3m30s
        labels: {severity: critical, scope: cluster}
        annotations:
          summary: '{{ $value }} pods keep calling addresses that answer nobody'
          description: >-
            Many more callers than usual hold stale addresses at once: whatever hands them out (control plane of the mesh, kube-proxy, DNS) has stopped.
            Called most:{{ range printf "topk(3, 180 * sum by (destination) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{cluster='%s'}))" $labels.cluster | query }} {{ .Labels.destination }} {{ .Value | printf "%.0f" }} times in 3 minutes;{{ end }}
            restarting the callers helps only once that works again.
          runbook_url: https://tracer.example/docs/runbooks/TracerDeadEndpointTrafficWidespread.md

  - name: tracer-peers
    interval: 30s
    rules:
      # Does not fire when most nodes are unreachable: then the network between them is at fault. Nor does it
      # fire once the failures have stopped: every connection to a removed node fails once.
      - alert: TracerManyNodesFailTowardsPeer
        # The 45 s bridge the pause between rare failures, which rules that run once a minute do not see either.
        #
        # A caller does not count if its findings about that node all have a cause in a workload, such as a closed port.
        # A server that hangs is no such cause, because its node may be starved. A finding about the network names no
        # node, so it may be about this one.
        expr: |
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
        for: 3m
        labels: {severity: critical, scope: node}
        annotations:
          summary: '{{ $value }} nodes fail to reach node {{ $labels.peer }}'
          description: >-
            Lookups or connects to {{ $labels.peer }} fail from many nodes, and to others they do not: something on {{ $labels.peer }} is sick, whatever its own figures say.
            By kind, in 5 minutes:{{ range printf "sum by (kind) (node_peer:tracer_named_relevant_failures:increase5m{cluster='%s',peer='%s'})" $labels.cluster $labels.peer | query }} {{ .Labels.kind }} {{ .Value | printf "%.0f" }};{{ end }}
            if they are connects that are refused (tracer events on a node that fails says so), its kernel and network answer: look at the pod that is called first.
            {{- range printf "topk(5, max by (headline) (finding:tracer_leading:max{cluster='%s',node='%s',rank='2',headline!=''}) > 0)" $labels.cluster $labels.peer | query | sortByLabel "headline" }} The node reports: {{ .Labels.headline }}.{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerManyNodesFailTowardsPeer.md
      # The same for an address: a service, or something outside the cluster.
      - alert: TracerManyNodesFailTowardsPeer
        expr: |
          (
            peer:tracer_failing_nodes:count
            >= on (cluster) group_left ()
            clamp_max(clamp_min(0.25 * count by (cluster) (node:tracer_agents:count), 2), 20)
          )
          * on (cluster, peer) group_left (subject) (
            peer:tracer_subject:count and on (cluster, peer) count by (cluster, peer) (peer:tracer_subject:count) == 1
            or on (cluster, peer) group by (cluster, peer) (peer:tracer_failing_nodes:count)
          )
          unless on (cluster, peer) peer:tracer_nodes:count
        for: 3m
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: '{{ $value }} nodes fail to reach {{ $labels.peer }}'
          description: >-
            {{ $labels.peer }} is no node: a service, a pod or something outside the cluster.
            By kind, in 5 minutes:{{ range printf "sum by (kind) (node_peer:tracer_named_relevant_failures:increase5m{cluster='%s',peer='%s'})" $labels.cluster $labels.peer | query }} {{ .Labels.kind }} {{ .Value | printf "%.0f" }};{{ end }}
          runbook_url: https://tracer.example/docs/runbooks/TracerManyNodesFailTowardsPeer.md
      - alert: TracerNodeNetworkDegraded
        # It has no label `signal`, so that loss and delay together are one alert.
        expr: |
          max by (cluster, node) (
            label_replace(count by (cluster, peer) (node_peer:tracer_link_witness:max) >= 2, "node", "$1", "peer", "(.+)")
          )
        for: 5m
        labels: {severity: critical, scope: node}
        annotations:
          summary: 'Traffic between node {{ $labels.node }} and {{ $value }} other nodes is lost or delayed'
          description: >-
            Calls from and to the pods on {{ $labels.node }} are slow, even if none fails.
            kubectl tracer why -A shows the loss or delay, and who is slowed.
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeNetworkDegraded.md
      - alert: TracerNodeOutlier
        # A burst is in the figures for less than 5 minutes. Where the median itself is bad no node is
        # to blame for what all have. Segments sent again are left out: a busy node has more, for ever.
        expr: |
          (
            node:tracer_outlier:score >= 5
            and on (cluster, node, signal) (
              node:tracer_relevant_failures:increase5m{signal=~"dns|connect|neighbour"} >= 5
              or node:tracer_outlier:figure{signal="towards"} >= 10
            )
          )
          unless on (cluster, signal) (cluster:tracer_outlier:median{signal=~"dns|connect|neighbour"} >= 5)
        for: 5m
        labels: {severity: warning, scope: node}
        annotations:
          summary: >-
            {{ $rules := "none" -}}
            {{ if eq $labels.signal "dns" }}{{ $rules = "dns-killed-here|dns-killed-elsewhere|table-full" }}{{ end -}}
            {{ if eq $labels.signal "connect" }}{{ $rules = "connects-fail|dead-endpoint|dns-over-tcp-blocked" }}{{ end -}}
            {{ if eq $labels.signal "neighbour" }}{{ $rules = "table-full" }}{{ end -}}
            {{ $found := printf "count by (headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity!='info',rule=~%q})" $labels.cluster $labels.node $rules | query -}}
            {{ if eq (len $found) 1 }}{{ with $found | first | label "headline" }}{{ . }}. {{ end }}{{ end -}}
            Node {{ $labels.node }} is unlike the others: {{ $labels.signal }}, score {{ $value | humanize }}
          description: >-
            {{ with printf "node:tracer_outlier:figure{cluster='%s',node='%s',signal='%s'}" $labels.cluster $labels.node $labels.signal | query }}{{ . | first | value | humanize }}{{ end }} on {{ $labels.node }}
            {{- with printf "cluster:tracer_outlier:median{cluster='%s',signal='%s'}" $labels.cluster $labels.signal | query }}, the median of all nodes is {{ . | first | value | humanize }}{{ end }}
            (dns and connect in per cent that fail; neighbour: entries refused; towards: failures of other nodes to reach it; all in 5 minutes).
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeOutlier.md

  - name: tracer-findings
    interval: 30s
    rules:
      - alert: TracerCallsFailing
        # Calls failed for 3 minutes within the last 15, and also within the last 5. A sum instead of `for` outlasts a
        # restarted agent, a replaced pod and pauses between the failures.
        # Calls to a deleted pod count only once it has been gone for 65 s, so 2 more minutes are enough.
        expr: |
          (
            sum_over_time(subject:tracer_failing:max{subject!=""}[15m:30s]) >= 7
            or sum_over_time(subject:tracer_failing:max{subject!="", cause=~"deleted-pod|deleted-backend|stale-endpoint|stale-service-rule"}[15m:30s]) >= 5
          )
          and max_over_time(subject:tracer_failing:max[5m]) > 0
        labels: {severity: warning, scope: workload}
        annotations:
          summary: >-
            {{ with printf "topk(1, count by (headline) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q,headline!=''}))" $labels.cluster $labels.subject $labels.cause | query -}}
            {{ . | first | label "headline" }}. {{ end -}}
            Calls keep failing at {{ $labels.subject }}: cause {{ $labels.cause }}
          description: >-
            {{ with printf "count(group by (node) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q}))" $labels.cluster $labels.subject $labels.cause | query -}}
            Nodes that report it: {{ . | first | value }}. {{ end -}}
            {{ with printf "topk(5, count by (namespace) (group by (namespace, pod) (pod:tracer_finding_pod:max{cluster=%[1]q,subject=%[2]q,severity!='info'} unless on (cause) subject:tracer_failing:max{cluster=%[1]q,subject=%[2]q,cause!=%[3]q})))" $labels.cluster $labels.subject $labels.cause | query -}}
            Affected pods by namespace:{{ range . | sortByLabel "namespace" }} {{ .Labels.namespace }} {{ .Value }};{{ end }} {{ end -}}
            kubectl tracer why {{ if match "^[(]" $labels.namespace }}-A{{ else }}-n {{ $labels.namespace }}{{ end }} explains the fault and prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerCallsFailing.md
      - alert: TracerCallsFailing
        # The same for faults without a subject: one alert for each cause.
        expr: |
          sum_over_time(subject:tracer_failing:max{subject=""}[15m:30s]) >= 7
          and max_over_time(subject:tracer_failing:max[5m]) > 0
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: >-
            {{ with printf "topk(1, count by (headline) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q,headline!=''}))" $labels.cluster $labels.subject $labels.cause | query -}}
            {{ . | first | label "headline" }}. {{ end -}}
            Calls keep failing on or between nodes: cause {{ $labels.cause }}
          description: >-
            {{ with printf "count(group by (node) (finding:tracer_leading:max{cluster=%q,subject=%q,cause=%q}))" $labels.cluster $labels.subject $labels.cause | query -}}
            Nodes that report it: {{ . | first | value }}. {{ end -}}
            The fault belongs to no single workload. kubectl tracer why -A explains it and prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerCallsFailing.md
      - alert: TracerConntrackTableFull
        # The finding, because the kernel's count of drops also has those of harmless races.
        expr: |
          sum_over_time((max by (cluster, node) (node:tracer_node_fault:max{rule="conntrack-full"}))[15m:30s]) >= 7
          and max by (cluster, node) (max_over_time(node:tracer_node_fault:max{rule="conntrack-full"}[5m])) > 0
        labels: {severity: critical, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: the connection tracking table is full'
          description: >-
            The kernel of {{ $labels.node }} drops the first packet of new connections and lookups, for all of its pods.
            Raise net.netfilter.nf_conntrack_max now; it takes effect at once.
          runbook_url: https://tracer.example/docs/runbooks/TracerConntrackTableFull.md
      - alert: TracerNodeDropsCalls
        # Any other fault of a node that does as much harm as a full table.
        expr: |
          sum_over_time((max by (cluster, node, cause) (node:tracer_node_fault:max{rule!~"table-full|conntrack-full"}))[15m:30s]) >= 7
          and max by (cluster, node, cause) (max_over_time(node:tracer_node_fault:max{rule!~"table-full|conntrack-full"}[5m])) > 0
        labels: {severity: critical, scope: node}
        annotations:
          summary: >-
            {{ with printf "topk(1, count by (headline) (node:tracer_finding_subject:max{cluster=%q,node=%q,cause=%q,severity='critical'}))" $labels.cluster $labels.node $labels.cause | query -}}
            {{ . | first | label "headline" }}. {{ end -}}
            Node {{ $labels.node }} drops the calls of several pods: cause {{ $labels.cause }}
          description: >-
            More than a tenth of the lookups or connects on {{ $labels.node }} fail.
            kubectl tracer why --node {{ $labels.node }} explains the fault and prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeDropsCalls.md
      # Whatever the agent finds to be this node's fault. The other alerts say more where they know the trouble.
      - alert: TracerFinding
        # The metric is 1 until 5 minutes after the last failure.
        expr: max by (cluster, node, rule, subject) (tracer_finding{severity="critical"}) > 0
        for: 10m
        labels: {severity: warning, scope: node}
        annotations:
          # Each finding with this rule is a reason for the alert, so any of their headlines fits.
          summary: >-
            {{ with printf "count by (cause, headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity='critical',rule=%q,headline!=''})" $labels.cluster $labels.node $labels.rule | query -}}
            {{ . | sortByLabel "headline" | first | label "headline" }}. {{ end -}}
            Node {{ $labels.node }} drops packets: finding {{ $labels.rule }}
          description: >-
            {{ range printf "count by (cause, headline) (pod:tracer_finding_headline:max{cluster=%q,node=%q,severity='critical',rule=%q,headline!=''})" $labels.cluster $labels.node $labels.rule | query | sortByLabel "headline" -}}
            {{ .Labels.headline }} (cause {{ .Labels.cause }}). {{ end -}}
            tracer why on {{ $labels.node }} explains the finding and prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerFinding.md
      - alert: TracerFailureLasts
        # The second part has no subject, and is for pods that keep getting new names. A subject is in it for at most
        # 14 minutes, so only a series of them fires it. A finding that only warns is always 0.
        expr: |
          group by (cluster, node, namespace, subject, cause) (
            finding:tracer_warnings:max and max_over_time(finding:tracer_warnings:max[1h]) > 0
          )
          or group by (cluster, node, namespace, cause) (
            finding:tracer_warnings:max
            and max_over_time(finding:tracer_warnings:max[1h]) > 0
            unless finding:tracer_warnings:max offset 14m
            unless on (cluster, subject, cause) ALERTS{alertname="TracerCallsFailing"}
          )
        for: 15m
        labels: {severity: warning, scope: node}
        annotations:
          summary: >-
            {{ $subject := "=~'.*'" }}{{ with $labels.subject }}{{ $subject = printf "=%q" . }}{{ end -}}
            {{ with printf "count by (headline) (node:tracer_finding_subject:max{cluster=%q,node=%q,severity='warning',cause=%q,namespace=%q,subject%s})" $labels.cluster $labels.node $labels.cause $labels.namespace $subject | query -}}
            {{ . | sortByLabel "headline" | first | label "headline" }}. {{ end -}}
            Calls keep failing on node {{ $labels.node }}: cause {{ $labels.cause }}
          description: tracer why on {{ $labels.node }} shows who is hit, and prints the next command.
          runbook_url: https://tracer.example/docs/runbooks/TracerFailureLasts.md

  - name: tracer-itself
    interval: 1m
    rules:
      # A full neighbour table can do this: the agent's answer does not leave the node. With
      # kube-state-metrics: the node is Ready, had an agent within the last six hours, and none is
      # scraped now. Without: there is a target, and it does not answer.
      - alert: TracerNodeNotScraped
        expr: |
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
        for: 5m
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }} cannot be scraped'
          description: >-
            No figures come from {{ $labels.node }}, though it is Ready or has an agent. Its network may be what is broken: a full neighbour table does this
            {{- with printf "peer:tracer_failing_nodes:count{cluster='%s',peer='%s'}" $labels.cluster $labels.node | query }}; {{ . | first | value }} other nodes fail to reach it{{ end }}.
            Ask the node itself: tracer why.
          runbook_url: https://tracer.example/docs/runbooks/TracerNodeNotScraped.md
      - alert: TracerAbsent
        # Of several clusters in one Prometheus, one that had agents within six hours.
        expr: |
          absent(tracer_build_info)
          or count by (cluster) (max_over_time(node:tracer_agents:count[6h]))
          unless on (cluster) count by (cluster) (tracer_build_info)
        for: 10m
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: 'No node is watched{{ with $labels.cluster }} in cluster {{ . }}{{ end }}: no agent is scraped'
          description: No alert can report a network failure until the agents are scraped again.
          runbook_url: https://tracer.example/docs/runbooks/TracerAbsent.md
      # Only if events are missing that the node's kernel could show. A degraded hook often knows just less about them, or
      # its kernel has no more to give: nobody could act on that. Agents without tracer_hook_impaired always fire.
      - alert: TracerHookNotAttached
        expr: |
          max by (cluster, node, hook, state) (
            tracer_hook_state{hook=~"neigh|gc|dns|drops|tcp|cgroups", state=~"degraded|unavailable"}
          ) == 1
          unless on (cluster, node, hook) max by (cluster, node, hook) (tracer_hook_impaired) == 0
        for: 15m
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: hook {{ $labels.hook }} is {{ $labels.state }}'
          description: Events of this hook are missing from the figures of {{ $labels.node }}. tracer doctor on the node shows the reason and what to do.
          runbook_url: https://tracer.example/docs/runbooks/TracerHookNotAttached.md
      - alert: TracerRestarting
        # Every series of the agent carries node, that of its start too; nobody else's does and has
        # a job tracer.
        expr: changes((max by (cluster, node) (process_start_time_seconds{job="tracer", node!=""}))[30m:30s]) >= 3
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: the agent restarted {{ $value }} times in half an hour'
          description: With a state directory (the chart's default), the kernel of {{ $labels.node }} keeps counting failures while the agent is down, but their details are lost. Without one, they are not counted. See the agent's log for why it stopped.
          runbook_url: https://tracer.example/docs/runbooks/TracerRestarting.md
      - alert: TracerPodSourceSilent
        expr: max by (cluster, node, source) (tracer_source_age_seconds) > 300
        for: 5m
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: the pod source {{ $labels.source }} has not answered for {{ $value | humanizeDuration }}'
          description: Pods that came since have no name; what they do is counted under (unknown). The node's figures are complete.
          runbook_url: https://tracer.example/docs/runbooks/TracerPodSourceSilent.md
      # What agents share fails for many of them at once (API server, Prometheus' way to the nodes, a new
      # kernel or chart): one alert instead of one for each node. `fault` is the alert that they have, also
      # while it waits: so this one is there a minute before them, and they are inhibited. The agents of
      # the last six hours are the measure, for those that are not scraped have none now. Of a hook, with its
      # name and state: what an old kernel lacks for good must not hide another hook's end.
      - alert: TracerManyAgentsUnwell
        expr: |
          (
            count by (cluster, fault, hook, state) (
              count by (cluster, node, fault, hook, state) (
                label_replace(
                  ALERTS{alertname=~"TracerNodeNotScraped|TracerHookNotAttached|TracerPodSourceSilent"},
                  "fault", "$1", "alertname", "(.+)")
              )
            ) >= 3
          )
          / on (cluster) group_left () count by (cluster) (max_over_time(node:tracer_agents:count[6h]))
          > 0.2
        for: 4m
        labels: {severity: warning, scope: cluster}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the agents are unwell at once: {{ $labels.fault }}'
          description: >-
            {{ with printf "count(count by (node) (ALERTS{cluster='%s',alertname='%s',hook='%s',state='%s'}))" $labels.cluster $labels.fault $labels.hook $labels.state | query }}{{ . | first | value }} nodes have it, and {{ end -}}
            so many do not go wrong each by itself: look at what they share{{ with $labels.hook }} (hook {{ . }} is {{ $labels.state }}){{ end }}. What the single alert says is true of each.
          runbook_url: https://tracer.example/docs/runbooks/TracerManyAgentsUnwell.md
      # Counts are complete all the same.
      - alert: TracerLosingEvents
        expr: |
          sum by (cluster, node, hook) (increase(tracer_events_lost_total[10m])) > 0
        for: 10m
        labels: {severity: info, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: details of hook {{ $labels.hook }} are lost'
          description: '{{ $value | printf "%.0f" }} events in 10 minutes did not fit into the ring. Counters are complete; tracer events misses some.'
          runbook_url: https://tracer.example/docs/runbooks/TracerLosingEvents.md
      # Here the counters themselves suffer. Not where a run of the hook tcp is skipped: its second
      # program does what the first was kept from.
      - alert: TracerCountsIncomplete
        expr: |
          label_replace(sum by (cluster, node, map) (increase(tracer_bpf_map_full_total[10m])), "what", "map $1 full", "map", "(.+)") > 0
          or label_replace(sum by (cluster, node, hook) (increase(tracer_program_misses_total{hook!="tcp"}[10m])), "what", "hook $1 skipped", "hook", "(.+)") > 0
          or label_replace(sum by (cluster, node) (increase(tracer_map_read_errors_total[10m])), "what", "counters not read", "", "") > 0
          or label_replace(sum by (cluster, node) (increase(tracer_undecodable_events_total[10m])), "what", "events not understood", "", "") > 0
        for: 10m
        labels: {severity: warning, scope: node}
        annotations:
          summary: 'Node {{ $labels.node }}: tracer does not count everything ({{ $labels.what }})'
          description: '{{ $value | printf "%.0f" }} times in 10 minutes: {{ $labels.what }}. Figures of {{ $labels.node }} or of its pods may be too low by some; the runbook says which.'
          runbook_url: https://tracer.example/docs/runbooks/TracerCountsIncomplete.md

# Recording rules: what the alerts rest on, and most of what the dashboard's open rows show.
#
# - Figures come from counters; the gauges *_failure_ratio are for people.
# - "relevant" means: without the failures that `tracer why` calls harmless. The lowest harmless share of
#   the time range is subtracted, so that real failures are not hidden. Without a share, all are relevant.
# - A rate looks back 3 minutes: three scrapes at the slowest interval we support (60 s), so that one
#   lost scrape leaves two. A burst shorter than a scrape interval is in it for less than 3 minutes:
#   what stays above a limit for 3 minutes goes on.
# - `cluster` is kept where the series have it (several clusters in one Mimir or Thanos); where they
#   have none it does nothing.
# - Google's managed Prometheus knows no honor_labels: the pod's own namespace and name come as
#   exported_namespace and exported_pod. Group tracer-pods puts them back; nothing else reads
#   tracer_pod_* by pod.
# - Groups tracer-nodes, tracer-pods and tracer-hours need one node at a time: a Prometheus that scrapes
#   a part of the nodes runs them for its part. Groups tracer-cluster and tracer-outliers need what
#   those recorded, of all nodes.
# - The subject of a finding is the workload or Service at which its fault is: docs/reference/alerts.md.
groups:
  - name: tracer-nodes
    interval: 30s
    rules:
      # Nodes whose agent is scraped. What this misses is missing, whatever the target's labels are.
      - record: node:tracer_agents:count
        expr: count by (cluster, node) (tracer_build_info)
      # The node's own addresses, and the range of its pods: where agents do not know the names of nodes, peers are addresses.
      - record: node:tracer_addresses:count
        expr: count by (cluster, node, address) (tracer_node_address_info)

      # Attempts and failures a second, by signal, as in tracer_node_failure_ratio. A search path causes several
      # `nxdomain` for each name that is found, and `abandoned` lookups have no result: neither is an attempt.
      - record: node:tracer_dns_failures:rate3m
        expr: sum by (cluster, node, cause) (rate(tracer_node_dns_failures_total[3m]))
      - record: node:tracer_attempts:rate3m
        labels: {signal: dns}
        expr: sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome!~"nxdomain|abandoned"}[3m]))
      - record: node:tracer_failures:rate3m
        labels: {signal: dns}
        expr: sum by (cluster, node) (node:tracer_dns_failures:rate3m)
      - record: node:tracer_attempts:rate3m
        labels: {signal: connect}
        expr: sum by (cluster, node) (rate(tracer_node_connects_total[3m]))
      - record: node:tracer_failures:rate3m
        labels: {signal: connect}
        expr: sum by (cluster, node) (rate(tracer_node_connects_total{result!="established"}[3m]))
      - record: node:tracer_attempts:rate3m
        labels: {signal: neighbour}
        expr: sum by (cluster, node) (rate(tracer_node_neighbour_creates_total[3m]))
      - record: node:tracer_failures:rate3m
        labels: {signal: neighbour}
        expr: sum by (cluster, node) (rate(tracer_node_neighbour_creates_total{result="table_full"}[3m]))
      # No series without attempts: nothing divided by nothing is no ratio.
      - record: node:tracer_failures:ratio_rate3m
        expr: clamp_max(node:tracer_failures:rate3m / (node:tracer_attempts:rate3m > 0), 1)

      # Names that do not exist, per second. A search through the whole search list counts once.
      - record: node:tracer_dns_unresolved:rate3m
        expr: sum by (cluster, node) (rate(tracer_node_dns_unresolved_total[3m]))
      # Those and the names that were found.
      - record: node:tracer_dns_names:rate3m
        expr: node:tracer_dns_unresolved:rate3m + sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome="noerror"}[3m]))

      # The share of the clients' used connections that ended without a complete answer. A node has series once one has.
      - record: node:tracer_request_failures:ratio_rate3m
        expr: |
          sum by (cluster, node) (rate(tracer_node_connections_total{side="client",outcome=~"closed|reset|cut_off|given_up|stalled"}[3m]))
          / (sum by (cluster, node) (rate(tracer_node_connections_total{side="client",outcome!="unused"}[3m])) > 0)
      - record: node:tracer_service_failures:rate3m
        expr: sum by (cluster, node, service, kind) (rate(tracer_node_service_failures_total{service!="(other)",kind!="retransmit"}[3m])) > 0

      # The neighbour tables.
      - record: node:tracer_neighbour_entries:ratio
        expr: |
          max by (cluster, node, family) (tracer_node_neighbour_entries_peak)
            / (max by (cluster, node, family) (tracer_node_neighbour_entries_limit{threshold="3"}) > 0)
      - record: node:tracer_neighbour_time_until_full_seconds:min
        expr: min by (cluster, node, family) (tracer_node_neighbour_time_until_full_seconds)
      - record: node:tracer_neighbour_table_fulls:rate3m
        expr: sum by (cluster, node, family) (rate(tracer_node_neighbour_table_fulls_total[3m]))

      # The figures that docs/tasks/top.md compares nodes by, over its 5 minutes.
      - record: node:tracer_attempts:increase5m
        labels: {signal: dns}
        expr: sum by (cluster, node) (increase(tracer_node_dns_lookups_total{outcome!~"nxdomain|abandoned"}[5m]))
      - record: node:tracer_failures:increase5m
        labels: {signal: dns}
        expr: sum by (cluster, node) (increase(tracer_node_dns_failures_total[5m]))
      - record: node:tracer_attempts:increase5m
        labels: {signal: connect}
        expr: sum by (cluster, node) (increase(tracer_node_connects_total[5m]))
      - record: node:tracer_failures:increase5m
        labels: {signal: connect}
        expr: sum by (cluster, node) (increase(tracer_node_connects_total{result!="established"}[5m]))
      - record: node:tracer_failures:increase5m
        labels: {signal: neighbour}
        expr: sum by (cluster, node) (increase(tracer_node_neighbour_creates_total{result="table_full"}[5m]))
      # The pods' own counters, because the node has none. With --pod-series failing, a healthy node has no such series.
      - record: node:tracer_failures:increase5m
        labels: {signal: retransmit}
        expr: |
          sum by (cluster, node) (increase(tracer_pod_retransmits_total[5m]))
          or 0 * max by (cluster, node) (tracer_node_pods_without_series)
      # "(other)" is left out: it also takes what lost its name, which is no new failure.
      - record: node_peer:tracer_failures:increase5m
        expr: |
          sum by (cluster, node, peer, kind) (increase(tracer_node_peer_failures_total{peer!="(other)"}[5m])) > 0
      # Does it go on?
      - record: node_peer:tracer_failures:increase2m
        expr: |
          sum by (cluster, node, peer) (increase(tracer_node_peer_failures_total{peer!="(other)",kind!="retransmit"}[2m])) > 0

      # Traffic with another node is lost or delayed. The range bridges a lost scrape or a pause in the traffic.
      - record: node_peer:tracer_link_degraded:max
        # A client of a Service does not know the server's node. So if several of a node's own pods have the trouble, it
        # reports itself in the name of the peer.
        expr: |
          max by (cluster, node, peer, signal) (
            max_over_time(tracer_node_link_degraded{signal=~"loss|delay"}[2m])
            or label_replace(label_replace(
              label_replace(max_over_time(tracer_node_link_degraded{signal=~"own_.+"}[2m]), "own", "$1", "node", "(.+)"),
              "node", "$1", "peer", "(.+)"), "peer", "$1", "own", "(.+)")
          ) > 0
      - record: node_peer:tracer_link_loses_lookups:max
        expr: max by (cluster, node, peer) (max_over_time(tracer_node_link_degraded{signal="lookups"}[2m])) > 0

      # Failures without the harmless ones. They are no attempts either: a port scan would lower the share of real failures.
      - record: node:tracer_relevant_failures:rate3m
        expr: |
          node:tracer_failures:rate3m
          * (1 - min by (cluster, node, signal) (min_over_time(tracer_node_harmless_ratio[3m])))
          or node:tracer_failures:rate3m
      - record: node:tracer_relevant_attempts:rate3m
        expr: node:tracer_attempts:rate3m - (node:tracer_failures:rate3m - node:tracer_relevant_failures:rate3m)
      - record: node:tracer_relevant_failures:increase5m
        expr: |
          node:tracer_failures:increase5m
          * (1 - min by (cluster, node, signal) (min_over_time(tracer_node_harmless_ratio[5m])))
          or node:tracer_failures:increase5m{signal!="retransmit"}
      - record: node:tracer_relevant_attempts:increase5m
        expr: node:tracer_attempts:increase5m - (node:tracer_failures:increase5m - node:tracer_relevant_failures:increase5m)
      # A peer has so few failures that a single doubtful one lowers the share for a minute. That must not count
      # for five.
      - record: node_peer:tracer_relevant_failures:increase5m
        expr: |
          (
            node_peer:tracer_failures:increase5m
            * (1 - min by (cluster, node, peer, kind) (
              label_replace(min_over_time(tracer_node_peer_harmless_ratio[1m]), "range", "1m", "", "")
              or quantile_over_time(0.25, tracer_node_peer_harmless_ratio[5m])
            ))
            or node_peer:tracer_failures:increase5m
          ) > 0
      # The share covers the agent's window of a minute, so one more minute covers both.
      - record: node_peer:tracer_relevant_failures:increase2m
        expr: |
          node_peer:tracer_failures:increase2m
          unless min by (cluster, node, peer) (min_over_time(tracer_node_peer_harmless_ratio[1m])) == 1

      # What of a node's failed lookups whom it asked may be to blame for: not its own causes, nor an answer.
      - record: node:tracer_dns_others_fault:ratio5m
        expr: |
          sum by (cluster, node) (increase(tracer_node_dns_failures_total{cause!~"neighbour_table_full|neighbour_queue_full|netfilter|socket_buffer_full|no_route|dropped|server"}[5m]))
          / (sum by (cluster, node) (increase(tracer_node_dns_failures_total[5m])) > 0)

      # Names of pods; the source "local" counts namespaces and units of the host.
      - record: node:tracer_pods:max
        expr: max by (cluster, node) (tracer_node_pods{source!="local"})

      # The node loses lookups: more than 2 % for 3 minutes, and not just one or two of them. The
      # value is the share that failed at best. Seven points, for a burst on a node that is quiet
      # otherwise is in six at most. The subquery has these points however often the rules run.
      - record: node:tracer_dns_failing:ratio
        expr: |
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

      # Slow lookups a second. Only nodes that have some have series here.
      - record: node:tracer_dns_slow:rate3m
        expr: sum by (cluster, node, cause) (rate(tracer_node_dns_slow_lookups_total[3m])) > 0
      # Answers are slow: more than 1 % of them, and at least 10 in 3 minutes. The value is their share.
      - record: node:tracer_dns_slow:ratio
        expr: |
          sum by (cluster, node) (node:tracer_dns_slow:rate3m)
          / (sum by (cluster, node) (rate(tracer_node_dns_lookups_total{outcome!~"timeout|unreachable|abandoned"}[3m])) > 0)
          > 0.01
          and on (cluster, node)
          (sum by (cluster, node) (node:tracer_dns_slow:rate3m) * 180 >= 10)

  - name: tracer-pods
    interval: 30s
    rules:
      # Only pods that fail have series here.
      - record: pod:tracer_dns_failures:rate3m
        expr: |
          sum by (cluster, node, namespace, pod, cause) (
            label_replace(label_replace(
              rate(tracer_pod_dns_failures_total[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
      # The rates of new series are estimates, so the quotient alone can exceed 1.
      - record: pod:tracer_dns_failures:ratio_rate3m
        expr: |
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
      # The pod loses lookups: more than 10 % for 3 minutes, and at least 5 in the last three. Pods
      # that have no name have no owner to tell.
      - record: pod:tracer_dns_failing:ratio
        expr: |
          (min_over_time(pod:tracer_dns_failures:ratio_rate3m{namespace!~"[(](unknown|other)[)]"}[3m]) > 0.1)
          and on (cluster, node, namespace, pod)
          (sum by (cluster, node, namespace, pod) (pod:tracer_dns_failures:rate3m) * 180 >= 5)
          and on (cluster, node, namespace, pod)
          (count_over_time(pod:tracer_dns_failures:ratio_rate3m[4m:30s]) >= 7)
      - record: pod:tracer_dns_slow:rate3m
        expr: |
          sum by (cluster, node, namespace, pod, cause) (
            label_replace(label_replace(
              rate(tracer_pod_dns_slow_lookups_total[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
      # Share of the node's failed lookups that one pod had: from 0.8 it is that pod's trouble. Not where
      # others lose theirs too, and only ask less.
      - record: node:tracer_dns_worst_pod:ratio
        expr: |
          max by (cluster, node) (
            sum by (cluster, node, namespace, pod) (pod:tracer_dns_failures:rate3m{namespace!~"[(](unknown|other)[)]"})
          )
          / sum by (cluster, node) (pod:tracer_dns_failures:rate3m)
          unless on (cluster, node) (count by (cluster, node) (pod:tracer_dns_failing:ratio) >= 3)
      # The nodes that lose lookups, except those on which one pod has the failures while another pod has none.
      - record: node:tracer_dns_failing_widely:ratio
        expr: |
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
      - record: pod:tracer_dead_endpoint_attempts:rate3m
        expr: |
          sum by (cluster, node, namespace, pod, destination) (
            label_replace(label_replace(
              rate(tracer_pod_dead_endpoint_attempts_total{destination!="(other)"}[3m]) > 0,
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
      # The share ends a minute after the last attempt, the rate after three: both look back equally far.
      - record: pod:tracer_relevant_dead_endpoint_attempts:rate3m
        expr: |
          pod:tracer_dead_endpoint_attempts:rate3m
          unless min by (cluster, node, namespace, pod, destination) (
            label_replace(label_replace(
              min_over_time(tracer_pod_dead_endpoint_harmless_ratio[3m]),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          ) == 1
      # Failures a second by workload: the pod's name without its generated suffix. Lookups include names without an address.
      - record: node:tracer_workload_failures:rate3m
        expr: |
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
      # The same lookups as two figures: those with an error or no answer, and names that do not exist.
      - record: node:tracer_workload_dns_failures:rate3m
        expr: |
          sum by (cluster, node, namespace, workload, kind) (
            label_replace(label_replace(label_replace(label_replace(
              label_replace(pod:tracer_dns_failures:rate3m, "kind", "error", "", "")
              or label_replace(rate(tracer_pod_dns_unresolved_total[3m]) > 0, "kind", "not_found", "", ""),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)"),
              "workload", "$1", "pod", "(.+)"),
              "workload", "$1", "pod", "(.+?)(?:(?:-[b-df-hj-np-tv-xz24-9]{6,10}|-[0-9]{8})?-[b-df-hj-np-tv-xz24-9]{5}|-[0-9]{1,4})")
          )
      # For the texts of alerts: each series of tracer_finding, with the cause and headline of its finding.
      # tracer_finding_cause has only the main rule of a finding. The other rules get its headline if no other
      # finding has the same pod and severity. The rest, and the findings of older agents, have no headline.
      - record: pod:tracer_finding_headline:max
        expr: |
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
      # The findings above info, by subject and its namespace. The value is 1 while the state is fails or sick, else 0.
      # Older agents show neither. For them, the subject of a warning is its blamed or its affected pod's workload, and
      # the value is 0.3: one burst of failures keeps their series for 5 minutes, and must not count as lasting.
      - record: node:tracer_finding_subject:max
        expr: |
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
      # Gives the alerts about pods their subject. It outlasts a lost scrape for as long as their rates do.
      - record: pod:tracer_finding_pod:max
        expr: |
          max by (cluster, node, namespace, pod, destination, subject, severity, rule, cause) (
            label_replace(label_replace(
              last_over_time(tracer_finding_pod[3m]),
              "namespace", "$1", "exported_namespace", "(.+)"), "pod", "$1", "exported_pod", "(.+)")
          )
      # The client addresses of each finding about a server. The value is that of the finding.
      - record: node:tracer_finding_client:max
        expr: max by (cluster, node, subject, rule, cause, rank, client) (tracer_finding_client)
      # Faults that harm a whole node: a full table, or another fault of the node that hits three pods while a tenth
      # of its lookups or connects fail. The value is that of the finding.
      - record: node:tracer_node_fault:max
        expr: |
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

  - name: tracer-cluster
    interval: 30s
    rules:
      # Most nodes that look names up lose lookups widely, and at least two: the value is their share.
      - record: cluster:tracer_dns_failing_nodes:ratio
        expr: |
          (
            count by (cluster) (node:tracer_dns_failing_widely:ratio)
            / count by (cluster) (node:tracer_attempts:rate3m{signal="dns"} * 180 >= 5)
          ) > 0.5
          and on (cluster) (count by (cluster) (node:tracer_dns_failing_widely:ratio) >= 2)
      # The clients of a finding whose failures another finding explains better. That one has the same subject and client,
      # and has not ended earlier (`<=`). It also has one of these:
      # 1. and 2. a higher rank. Lookups do not show their client; they have their own alerts, so they may match without one;
      # 3. a Service that is known to send the calls to this closed port.
      - record: finding:tracer_explained_client:max
        expr: |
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
      # The findings without those that another finding explains better. These are left out:
      # 1. a finding all of whose clients are explained, unless its node has too many clients to list them;
      # 2. and 3. failures without a known cause, if their client's or server's node has a fault as a whole.
      - record: finding:tracer_leading:max
        expr: |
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
      # The warnings among them that are not about tables, nor about lookups that have a DNS alert and no exact cause.
      - record: finding:tracer_warnings:max
        expr: |
          max by (cluster, node, namespace, subject, cause) (
            finding:tracer_leading:max{severity="warning", rule!~"table-fills|conntrack-full|name-unresolved"}
            unless (
              finding:tracer_leading:max{rank!="2", rule=~"dns-killed-here|dns-killed-elsewhere"}
              and on (cluster, node) node:tracer_dns_failing:ratio
            )
            unless (finding:tracer_leading:max{rank!="2", rule="dns-slow"} and on (cluster, node) node:tracer_dns_slow:ratio)
          )
      # One series for each fault, on however many nodes. Tables and sick nodes have their own alerts. So have failed
      # lookups without an exact cause, which would be a fault of each client in an outage of DNS.
      - record: subject:tracer_failing:max
        expr: |
          max by (cluster, namespace, subject, cause) (
            finding:tracer_leading:max{rule!~"table-.*|conntrack-full"}
            unless finding:tracer_leading:max{severity="critical", subject=""}
            unless finding:tracer_leading:max{rank!="2", rule=~"dns-killed-here|dns-killed-elsewhere|dns-slow"}
          )
      # The subjects of the findings about dead endpoints, by the address alone.
      - record: peer:tracer_subject:count
        expr: |
          group by (cluster, peer, subject) (
            label_replace(pod:tracer_finding_pod:max{destination!=""}, "peer", "$1", "destination", "[[]?([^]]+)[]]?:[0-9]+")
          )
      # Pods that call addresses where nobody answers, and these addresses; 0 where there are none, so that
      # the usual of a day can be told. Without units of the host: each node's kubelet probes what starts.
      # Without harmless attempts.
      - record: cluster:tracer_dead_endpoint_callers:count
        expr: |
          count by (cluster) (
            sum by (cluster, node, namespace, pod) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{namespace!="(host)"} * 180 >= 3)
          )
          or on (cluster) count by (cluster) (node:tracer_agents:count) * 0
      - record: cluster:tracer_dead_endpoints:count
        expr: |
          count by (cluster) (
            sum by (cluster, destination) (pod:tracer_relevant_dead_endpoint_attempts:rate3m{namespace!="(host)"} * 180 >= 3)
          )
          or on (cluster) count by (cluster) (node:tracer_agents:count) * 0
      # Nodes of the last hour as peers: one that is too sick to be scraped is still a node.
      - record: peer:tracer_nodes:count
        expr: |
          max by (cluster, peer) (
            label_replace(max_over_time(node:tracer_agents:count[1h]), "peer", "$1", "node", "(.+)")
          )
      # The node with an address, or with pods in a range, as peer_node. Of two nodes that had it in the last hour, it is the
      # one that is scraped. If both are, or neither, it is nobody's: machines behind one NAT may all have the same.
      - record: peer:tracer_address_node:count
        expr: |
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
      # The node of each peer that agents know only by its address: the node's own, or that of a pod there.
      - record: peer:tracer_peer_node:count
        expr: |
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
      # Failures towards peers, nodes by their names. Loopback and link-local addresses are left out: on each node they are
      # another machine, or none.
      - record: node_peer:tracer_named_failures:increase5m
        expr: |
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
      - record: node_peer:tracer_named_relevant_failures:increase5m
        expr: |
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
      # Degraded links, with nodes by their names. Lost lookups only confirm them, because the DNS server may be at fault.
      - record: node_peer:tracer_named_link_degraded:max
        expr: |
          group by (cluster, node, peer) (
            label_replace(
              group by (cluster, node, peer_node) (
                node_peer:tracer_link_degraded:max * on (cluster, peer) group_left (peer_node) peer:tracer_peer_node:count
              ),
              "peer", "$1", "peer_node", "(.+)")
            or node_peer:tracer_link_degraded:max unless on (cluster, peer) peer:tracer_peer_node:count
            or node_peer:tracer_link_loses_lookups:max and on (cluster, peer) node_peer:tracer_link_degraded:max
          )
      - record: peer:tracer_degraded_links:count
        expr: count by (cluster, peer) (node_peer:tracer_named_link_degraded:max)
      # The reports that count against a peer. Both ends report a bad link, so two sick nodes would accuse all their victims.
      # So a report counts only if more nodes report the peer than the reporter. Nor does it count if the reporter
      # has reached the agent's limit of 5 peers: then it is sick itself, or the whole network is.
      - record: node_peer:tracer_link_witness:max
        expr: |
          node_peer:tracer_named_link_degraded:max
          unless (
            node_peer:tracer_named_link_degraded:max * on (cluster, peer) group_left () peer:tracer_degraded_links:count
            <= on (cluster, node) group_left () label_replace(peer:tracer_degraded_links:count, "node", "$1", "peer", "(.+)")
          )
          unless on (cluster, node) count by (cluster, node) (node_peer:tracer_named_link_degraded:max) >= 5
      # Relevant failures of other nodes towards a peer, whatever it is. Segments are sent again on every
      # network, and most often towards whom everybody talks to: they accuse nobody, and from 150 of a node
      # on excuse it where their receiver is accused of something else. Lookups
      # that whom it asked has answered, or the node killed itself, are left out by their share. A
      # node whose own neighbour table is full is no witness.
      - record: node_peer:tracer_others_failures:increase5m
        expr: |
          (
            node_peer:tracer_named_relevant_failures:increase5m{kind="dns"}
            * on (cluster, node) group_left () node:tracer_dns_others_fault:ratio5m
            or node_peer:tracer_named_relevant_failures:increase5m{kind!="retransmit"}
            or node_peer:tracer_named_relevant_failures:increase5m{kind="retransmit"} >= 150
          )
          unless on (cluster, node, peer)
          label_replace(node:tracer_agents:count, "peer", "$1", "node", "(.+)")
          unless on (cluster, node) (node:tracer_failures:increase5m{signal="neighbour"} >= 5)
      # How many other nodes fail towards it.
      - record: peer:tracer_failing_nodes:count
        expr: |
          count by (cluster, peer) (
            sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}) >= 5
          )
      # The same with a failure or two, as gossip has it: in a large cluster each node looks at each other
      # once in some minutes.
      - record: peer:tracer_accusing_nodes:count
        expr: |
          count by (cluster, peer) (
            sum by (cluster, node, peer) (node_peer:tracer_others_failures:increase5m{kind!="retransmit"}) > 0
          )
      # Many of the nodes: a quarter, at least 3, for a pair of anything may call what is down there (2 where
      # there are fewer than 5 nodes); 20 are many in any cluster.
      - record: cluster:tracer_many_nodes:count
        expr: |
          clamp_max(0.25 * count by (cluster) (node:tracer_agents:count), 20) >= 3
          or (count by (cluster) (node:tracer_agents:count) >= 5) * 0 + 3
          or count by (cluster) (node:tracer_agents:count) * 0 + 2

  # Which node is odd: the rule of docs/tasks/top.md, where the words for it are.
  - name: tracer-outliers
    interval: 30s
    rules:
      # Failures towards a node, without those of the node that has most of them: 0 where fewer
      # than two fail towards it.
      - record: node:tracer_outlier:figure
        labels: {signal: towards}
        expr: |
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
      # What nodes fail towards one that several fail towards is its doing.
      - record: node:tracer_excused_failures:increase5m
        expr: |
          sum by (cluster, node, signal) (
            label_replace(node_peer:tracer_others_failures:increase5m, "signal", "$1", "kind", "(.+)")
            and on (cluster, peer)
            label_replace(node:tracer_outlier:figure{signal="towards"} >= 10, "peer", "$1", "node", "(.+)")
          )
      # dns and connect in per cent, the others as counts. A node with only harmless attempts has 0, and counts for the median.
      - record: node:tracer_outlier:figure
        expr: |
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
      # Of two nodes the better one is the measure.
      - record: cluster:tracer_outlier:median
        expr: |
          quantile by (cluster, signal) (0.5, node:tracer_outlier:figure)
            and on (cluster, signal) count by (cluster, signal) (node:tracer_outlier:figure) > 2
          or min by (cluster, signal) (node:tracer_outlier:figure)
      - record: node:tracer_outlier:distance
        expr: abs(node:tracer_outlier:figure - on (cluster, signal) group_left () cluster:tracer_outlier:median)
      - record: cluster:tracer_outlier:mad
        expr: |
          quantile by (cluster, signal) (0.5, node:tracer_outlier:distance)
            and on (cluster, signal) count by (cluster, signal) (node:tracer_outlier:distance) > 2
          or min by (cluster, signal) (node:tracer_outlier:distance)
      # What one step of the score is: the nodes' usual difference, but no less than a part of the
      # median and a floor.
      - record: cluster:tracer_outlier:step
        expr: |
          clamp_min(1.4826 * cluster:tracer_outlier:mad{signal=~"dns|connect"} > 0.2 * cluster:tracer_outlier:median or 0.2 * cluster:tracer_outlier:median{signal=~"dns|connect"}, 1)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="neighbour"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="neighbour"}, 1)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="retransmit"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="retransmit"}, 60)
          or clamp_min(1.4826 * cluster:tracer_outlier:mad{signal="towards"} > 0.5 * cluster:tracer_outlier:median or 0.5 * cluster:tracer_outlier:median{signal="towards"}, 2)
      # Segments sent again are more where more is sent, and no counter says how many were: they alone make
      # no node odder than 5.
      - record: node:tracer_outlier:score
        expr: |
          clamp_max(
            (node:tracer_outlier:figure{signal="retransmit"} - on (cluster, signal) group_left () cluster:tracer_outlier:median)
            / on (cluster, signal) group_left () cluster:tracer_outlier:step, 5
          )
          or (node:tracer_outlier:figure - on (cluster, signal) group_left () cluster:tracer_outlier:median)
          / on (cluster, signal) group_left () cluster:tracer_outlier:step

  # For whole hours and days, from what is recorded above: few samples, however many nodes. More often than a query
  # looks back (5m): between two of them there would be nothing.
  - name: tracer-hours
    interval: 2m
    rules:
      - record: node:tracer_attempts:rate1h
        expr: avg_over_time(node:tracer_attempts:rate3m[1h])
      - record: node:tracer_failures:rate1h
        expr: avg_over_time(node:tracer_failures:rate3m[1h])
      - record: cluster:tracer_attempts:rate1h
        expr: sum by (cluster, signal) (node:tracer_attempts:rate1h)
      - record: cluster:tracer_failures:rate1h
        expr: sum by (cluster, signal) (node:tracer_failures:rate1h)
      - record: node:tracer_relevant_attempts:rate1h
        expr: avg_over_time(node:tracer_relevant_attempts:rate3m[1h])
      - record: node:tracer_relevant_failures:rate1h
        expr: avg_over_time(node:tracer_relevant_failures:rate3m[1h])
      - record: cluster:tracer_relevant_attempts:rate1h
        expr: sum by (cluster, signal) (node:tracer_relevant_attempts:rate1h)
      - record: cluster:tracer_relevant_failures:rate1h
        expr: sum by (cluster, signal) (node:tracer_relevant_failures:rate1h)
      # Of the whole day at once: a node whose table is full may not be scraped for long, and its
      # figure has grown when it is again.
      - record: node:tracer_neighbour_table_fulls:increase1d
        expr: sum by (cluster, node, family) (increase(tracer_node_neighbour_table_fulls_total[1d]))

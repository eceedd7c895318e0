# For Alertmanager: one trouble, one page. Take `inhibit_rules` into your configuration, and `group_by`
# of the route for tracer's alerts; the rest is here to make the file whole
# (`amtool check-config inhibit.yaml`). The chart's `alerts: recommended` does not need this file.
#
# `equal: [cluster, …]` also holds where no series has a label `cluster`.
route:
  receiver: default
  routes:
    - matchers: [alertname = TracerCallsFailing]
      receiver: default
      # One notification for each workload. Route it to its team by `namespace`.
      group_by: [cluster, namespace, subject]
      group_wait: 30s
    - matchers: [alertname =~ "Tracer.*"]
      receiver: default
      # One notification for what happens to a node, however many of its pods have an alert.
      group_by: [cluster, node, scope]
      group_wait: 30s
receivers:
  - name: default

inhibit_rules:
  # One fault is one alert: not one for each node, pod or address. Nothing silences TracerCallsFailing itself.
  - source_matchers: [alertname = TracerCallsFailing]
    target_matchers: [alertname = TracerFailureLasts]
    equal: [cluster, namespace, subject, cause]
  - source_matchers: [alertname = TracerCallsFailing]
    target_matchers: [alertname = TracerDNSNameNotFound]
    equal: [cluster, subject, cause]
  # Add `namespace` to this `equal` if callers in other namespaces should keep their own alerts.
  - source_matchers: [alertname = TracerCallsFailing, scope = workload]
    target_matchers: [alertname =~ "TracerDeadEndpointTraffic|TracerDNSFailingForPod|TracerManyNodesFailTowardsPeer|TracerFinding"]
    equal: [cluster, subject]
  # A node that is sick: not its pods one by one, and not what is less urgent about it. These alerts count failures
  # of any cause. Those that report a finding are left out, because it may be another fault.
  - source_matchers: [alertname =~ "Tracer.*", severity = critical, scope = node]
    target_matchers: [alertname =~ "Tracer.*", alertname != TracerDNSNameNotFound, scope = pod]
    equal: [cluster, node]
  - source_matchers: [alertname =~ "Tracer.*", severity = critical, scope = node]
    target_matchers: [alertname =~ "Tracer.*", alertname !~ "TracerFailureLasts|TracerFinding", severity =~ "warning|info", scope = node]
    equal: [cluster, node]
  # The symptoms of a node's own fault.
  - source_matchers: [alertname =~ "TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls"]
    target_matchers: [alertname = TracerFinding, subject = ""]
    equal: [cluster, node]
  - source_matchers: [alertname = TracerDNSFailingOnNode]
    target_matchers: [alertname = TracerFinding, rule = dns-killed-here]
    equal: [cluster, node]
  - source_matchers: [alertname =~ "TracerConntrackTableFull|TracerNodeDropsCalls"]
    target_matchers: [alertname = TracerDNSFailingOnNode, cause != server]
    equal: [cluster, node]
  - source_matchers: [alertname =~ "TracerNeighbourTableFull|TracerConntrackTableFull|TracerNodeDropsCalls|TracerManyNodesFailTowardsPeer"]
    target_matchers: [alertname = TracerNodeNetworkDegraded]
    equal: [cluster, node]
  # The table is full: that lookups die of it is the same trouble.
  - source_matchers: [alertname = TracerNeighbourTableFull]
    target_matchers: [alertname = TracerDNSFailingOnNode, cause =~ "neighbour_table_full|neighbour_unresolved"]
    equal: [cluster, node]
  - source_matchers: [alertname = TracerNeighbourTableFull]
    target_matchers: [alertname = TracerNeighbourTableFilling]
    equal: [cluster, node, family]
  # DNS fails everywhere: not node by node, not pod by pod, and not as a peer that many fail towards.
  - source_matchers: [alertname = TracerDNSFailingEverywhere]
    target_matchers: [alertname =~ "TracerDNSFailingOnNode|TracerDNSFailingForPod|TracerDNSSlow"]
    equal: [cluster]
  - source_matchers: [alertname = TracerDNSFailingEverywhere]
    target_matchers: [alertname =~ "TracerManyNodesFailTowardsPeer|TracerFailuresAboveYesterday|TracerNodeOutlier", severity = warning]
    equal: [cluster]
  # DNS is slow everywhere: not node by node.
  - source_matchers: [alertname = TracerDNSSlow, scope = cluster]
    target_matchers: [alertname = TracerDNSSlow, scope = node]
    equal: [cluster]
  # Stale addresses in many callers: not caller by caller.
  - source_matchers: [alertname = TracerDeadEndpointTrafficWidespread]
    target_matchers: [alertname = TracerDeadEndpointTraffic]
    equal: [cluster]
  - source_matchers: [alertname = TracerFailuresAboveYesterday, scope = cluster]
    target_matchers: [alertname = TracerFailuresAboveYesterday, scope = node]
    equal: [cluster, signal]
  # A node that is not scraped has an agent that restarts, or the other way round.
  - source_matchers: [alertname = TracerNodeNotScraped]
    target_matchers: [alertname =~ "TracerRestarting|TracerHookNotAttached|TracerPodSourceSilent|TracerLosingEvents|TracerCountsIncomplete"]
    equal: [cluster, node]
  # What agents share fails: not node by node. `fault` is the alert that they have, and Alertmanager cannot
  # compare one label with another.
  - source_matchers: [alertname = TracerManyAgentsUnwell, fault = TracerNodeNotScraped]
    target_matchers: [alertname = TracerNodeNotScraped]
    equal: [cluster]
  - source_matchers: [alertname = TracerManyAgentsUnwell, fault = TracerHookNotAttached]
    target_matchers: [alertname = TracerHookNotAttached]
    equal: [cluster, hook, state]
  - source_matchers: [alertname = TracerManyAgentsUnwell, fault = TracerPodSourceSilent]
    target_matchers: [alertname = TracerPodSourceSilent]
    equal: [cluster]
  # Nobody is scraped at all: not node by node either.
  - source_matchers: [alertname = TracerAbsent]
    target_matchers: [alertname =~ "TracerNodeNotScraped|TracerManyAgentsUnwell"]
    equal: [cluster]

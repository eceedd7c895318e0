# Values of the chart. values.schema.json checks each of them.
#
# `auto` means: decided by the cluster's version and the kinds of objects that it has. `helm template` knows neither
# unless --kube-version and --api-versions name them. Any other value wins.

# For a parent chart with `condition: tracer.enabled`. It has no effect if the chart is installed by itself.
enabled: true
# Names of the objects: RELEASE-NAME, or RELEASE if that contains the name. The label app.kubernetes.io/name stays
# tracer, because alerts and scrape configurations select by it.
nameOverride: ""
# Instead of that: the whole name.
fullnameOverride: ""

image:
  # No public registry has the image. Push the archive made by `cargo xtask dist` to your registry, and name it here.
  # The default is the name that the archive gets when it is imported on a node.
  repository: localhost/tracer
  # Default: the chart's appVersion.
  tag: ""
  # sha256:…; wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Also creates the namespace, with the label that Pod Security requires. For `kubectl apply`; helm has
# --create-namespace.
createNamespace: false

# Where metrics and health are served: on the node's addresses, because Prometheus and the kubelet must reach them.
# [::] covers IPv6 and IPv4.
listen: "[::]:9773"

# Where pod names come from: kubernetes (the API server), cri (the container runtime's socket; needs no service
# account), auto (kubernetes in a cluster) or none.
podSource: kubernetes
# For podSource cri. The socket's folder is mounted.
criEndpoint: unix:///run/containerd/containerd.sock
# Whether several nodes share one kernel, as in kind, k3d and minikube: auto, on or off. With on, an agent counts only its
# own node. auto is on if the node is a container; it needs hostPID.
sharedKernel: auto

# The state directory, on the node's bpf file system below /sys/fs/bpf, or none. Counters and pod names in it outlive the
# pod, and the kernel goes on counting until the next agent starts.
stateDir: /sys/fs/bpf/tracer
# Before `helm uninstall`: each pod removes from its node's kernel what agents have left there, and ends. All nodes do
# it at once, whatever updateStrategy is.
detachAll: false

# A file of the node that keeps the history of findings when the node reboots, such as /var/lib/tracer/history.gz. Its
# folder is created and mounted. Empty: only the state directory keeps the history, until the next boot.
historyFile: ""

# A folder of the node for the API's socket, such as /run/tracer, so that other programs on the node can use it:
# node-problem-detector, or an admin's `tracer top --agent unix:/run/tracer/tracer.sock`. Empty: only in the pod.
apiFolder: ""

# Leaves the DNS names that pods look up out of events, API and logs.
redactNames: false
# DNS names that may fail to resolve without a count or finding, such as "*.tracing". * stands for any text.
ignoreNames: []
# Shows problems that last in `kubectl describe pod`, and in `kubectl tracer why` for users with only the role view
# (docs/teams.md). The agents may then create events in all namespaces.
kubernetesEvents: false
# Which pods have Prometheus series: all, or only failing ones. Use failing in large clusters (docs/scale.md).
podSeries: all

# Logs each failure event too, for Loki and the like. The agent always logs findings.
logEvents: false
logFormat: json
logLevel: info

# More flags of `tracer agent`, such as --dns-port=5353. They win over the flags that the values above set.
extraArgs: []
# More environment variables.
extraEnv: []

# Not needed: docs/security.md lists the capabilities that are enough.
privileged: false
# Adds CAP_SYS_ADMIN: network namespaces are then identified by their cookie, which is never reused. Their inode number
# can be reused within a second of a pod's end.
exactNamespaces: false
# More capabilities, without CAP_. Before Linux 5.11 (Debian 11), maps count against RLIMIT_MEMLOCK, which is too low in
# most pods: [SYS_RESOURCE] lets the agent raise it.
extraCapabilities: []
# To see the network namespaces of pods' processes. Without it, what pods' devices do (neighbour entries, overflow) is
# not attributed to a pod.
hostPID: true
# To see the node's connection tracking, and to work while the pod network is broken.
hostNetwork: true
seccompProfile:
  # RuntimeDefault, Unconfined or Localhost (with localhostProfile). auto: RuntimeDefault, but Unconfined on OpenShift up
  # to 4.17, where the default profile forbids bpf(2).
  type: auto
# Unconfined or RuntimeDefault; empty: the field is not set. The default AppArmor profile of container runtimes denies
# writing below /sys/fs/bpf and reading processes of other profiles.
appArmorProfile: Unconfined

# For nodes where SELinux enforces and containerd labels the pods: {type: spc_t}. CRI-O, and so OpenShift, needs nothing:
# it does not confine pods with hostPID.
seLinuxOptions: {}

# docs/cost.md shows what the agent needs at rest and in an outage.
resources:
  requests:
    cpu: 20m
    memory: 64Mi
  # No CPU limit: an agent that is throttled while the node is in trouble misses what it is there to see.
  limits:
    memory: 256Mi

priorityClassName: system-node-critical
resourceQuota:
  # A quota for critical pods, without which GKE admits them to kube-system only. auto: on GKE.
  create: auto
  pods: "5000"
# Every node that has a kernel of its own.
tolerations:
  - operator: Exists
nodeSelector:
  kubernetes.io/os: linux
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            # Fargate, and virtual nodes such as those of Azure.
            - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
            - {key: type, operator: NotIn, values: [virtual-kubelet]}
updateStrategy:
  type: RollingUpdate
  rollingUpdate:
    maxUnavailable: 10%
# A new agent that ends soon after it was ready stops the roll-out.
minReadySeconds: 10
podLabels: {}
podAnnotations: {}

rbac:
  create: true
  # Lets the agents read the node list, for the names of peers. They do so only in clusters of up to 1,000 nodes
  # (docs/scale.md). Without it, peers are addresses.
  nodes: true
serviceAccount:
  create: true
  # Default: the name of the other objects.
  name: ""
  annotations: {}
# OpenShift's permission for the agents' pods. auto: if the cluster has this kind.
securityContextConstraints:
  create: auto

# Headless: it lists the agents, and no traffic goes through it.
service:
  create: true
  annotations: {}

# `enabled` of each of the following is true, false or auto: if the cluster has that kind of object.

# For the Prometheus operator, and with auto for Azure's managed Prometheus too.
podMonitor:
  enabled: auto
  interval: 30s
  # The labels that your Prometheus selects by, such as {release: kube-prometheus-stack}.
  labels: {}
  # NAMESPACE/NAME of Prometheus' service account, if it may not list the pods of this namespace yet, such as
  # monitoring/prometheus-k8s of plain kube-prometheus. On OpenShift this is done by default.
  serviceAccount: ""
prometheusRule:
  enabled: auto
  labels: {}
# Where you publish docs/runbooks, for the alerts' runbook_url. It ends with a slash.
runbookUrl: https://tracer.example/docs/runbooks/
# For Google's managed Prometheus: PodMonitoring and ClusterRules.
managedPrometheus:
  enabled: false
  interval: 30s

# A ConfigMap with the Grafana dashboard, for the sidecar that loads dashboards.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"

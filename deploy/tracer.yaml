# Everything but monitoring: kubectl apply -f deploy/tracer.yaml (Kubernetes 1.30 or newer).
# Made from deploy/helm/tracer by `cargo xtask manifests`: change that.
---
# Source: tracer/templates/priorityclass.yaml
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: tracer-agents.tracer.tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
description: For tracer's agents. They are scheduled before workloads, and evict none.
# The highest priority below the critical classes. For those, the kubelet evicts pods whatever the policy is.
value: 1000000000
preemptionPolicy: Never
---
# Source: tracer/templates/namespace.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: tracer
  labels:
    # The agent uses host namespaces, host paths and capabilities that the baseline level forbids.
    pod-security.kubernetes.io/enforce: privileged
---
# Source: tracer/templates/metrics-token.yaml
# Kubernetes fills the Secret below with a token of this account, which has no rights.
# So the token is not in any manifest, and rendering the chart again does not change it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tracer-metrics
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
automountServiceAccountToken: false
---
# Source: tracer/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tracer
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
automountServiceAccountToken: false
---
# Source: tracer/templates/metrics-token.yaml
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: tracer-metrics
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
  annotations:
    kubernetes.io/service-account.name: tracer-metrics
---
# Source: tracer/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
rules:
  # Pods: names of this node's pods. Nodes: names of peers.
  - apiGroups: [""]
    resources: [pods, nodes]
    verbs: [get, list, watch]
  # The names of other ends, and of the policies that block them. The agents ask for them only when something has failed.
  - apiGroups: [""]
    resources: [services, namespaces]
    verbs: [get, list]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies, servicecidrs]
    verbs: [get, list]
  # The annotation tracer/expected-failures of a failing pod's workload.
  - apiGroups: [apps]
    resources: [deployments, statefulsets, daemonsets]
    verbs: [get]
  - apiGroups: [batch]
    resources: [jobs, cronjobs]
    verbs: [get]
---
# Source: tracer/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: tracer
subjects:
  - kind: ServiceAccount
    name: tracer
    namespace: tracer
---
# Source: tracer/templates/rbac.yaml
# An agent that ends reads these, to tell an uninstall from a restart.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tracer
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: ["tracer"]
    verbs: [get]
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: ["tracer"]
    verbs: [get]
---
# Source: tracer/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tracer
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: tracer
subjects:
  - kind: ServiceAccount
    name: tracer
    namespace: tracer
---
# Source: tracer/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: tracer
  namespace: tracer
  labels:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kubectl
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: tracer
    app.kubernetes.io/instance: tracer
  ports:
    - name: metrics
      port: 9773
      targetPort: metrics
      protocol: TCP
---
# Source: tracer/templates/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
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
  minReadySeconds: 10
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 10%
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tracer
        app.kubernetes.io/instance: tracer
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/managed-by: kubectl
      annotations:
        kubectl.kubernetes.io/default-container: tracer
    spec:
      serviceAccountName: tracer
      automountServiceAccountToken: true
      priorityClassName: tracer-agents.tracer.tracer
      # Connection tracking belongs to a network namespace, and the pod network may be what is broken.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      # The agent finds a pod's network namespace by the pod's processes.
      hostPID: true
      enableServiceLinks: false
      # An agent that is stopped waits up to 12 s for the API server, to learn whether it is being uninstalled.
      terminationGracePeriodSeconds: 20
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: eks.amazonaws.com/compute-type
                operator: NotIn
                values:
                - fargate
              - key: type
                operator: NotIn
                values:
                - virtual-kubelet
      tolerations:
        - operator: Exists
      containers:
        - name: tracer
          image: localhost/tracer:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - agent
            - --listen=[::]:9773
            - --metrics-token-file=/etc/tracer/metrics/token
            - --daemonset=tracer/tracer
            - --pods=kubernetes
            - --history-dir=/var/lib/tracer/tracer.tracer
            - --log-format=json
            - --log-level=info
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            # `tracer doctor` in the pod reads it too.
            - name: TRACER_STATE_DIR
              value: "/sys/fs/bpf/tracer"
            # `tracer top` needs both, and some runtimes do not set them for `kubectl exec`.
            - name: TERM
              value: xterm-256color
            - name: LANG
              value: C.UTF-8
          ports:
            - name: metrics
              containerPort: 9773
              protocol: TCP
          # No livenessProbe: the agent ends by itself when a part of it fails. When connection tracking is full, the
          # probe's connection fails like all others, and the kubelet would kill the agent when it is needed most.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add:
                # Load the eBPF programs.
                - BPF
                # Read kernel memory in them and attach to tracepoints.
                - PERFMON
                # Attach to the root of cgroup2.
                - NET_ADMIN
                # Addresses of kernel functions: forced or periodic garbage collection.
                - SYSLOG
                # Network namespaces of pods' processes.
                - SYS_PTRACE
            seccompProfile:
              type: RuntimeDefault
            appArmorProfile:
              type: Unconfined
            readOnlyRootFilesystem: true
            # Kubernetes gives capabilities to no other user. What root may do is limited to them.
            runAsUser: 0
            runAsGroup: 0
          volumeMounts:
            # The API's socket.
            - name: run
              mountPath: /run
            - name: cgroup
              mountPath: /sys/fs/cgroup
              readOnly: true
            - name: bpf
              mountPath: /sys/fs/bpf
            - name: history-0
              mountPath: /var/lib/tracer
            - name: metrics-token
              mountPath: /etc/tracer/metrics
              readOnly: true
      volumes:
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        # The whole hierarchy: a container sees only its own cgroup.
        - name: cgroup
          hostPath:
            path: /sys/fs/cgroup
            type: Directory
        - name: bpf
          hostPath:
            path: /sys/fs/bpf
            type: Directory
        - name: history-0
          hostPath:
            path: /var/lib/tracer
            type: DirectoryOrCreate
        - name: metrics-token
          secret:
            secretName: tracer-metrics
            items: [{key: token, path: token}]

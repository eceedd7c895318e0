{{- /* What the agent's pods and the pod of `helm test` have in common, so that the test shows what the agent may do. */ -}}

{{- define "tracer.hasAppArmorField" -}}
{{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version -}}
true
{{- end -}}
{{- end -}}

{{- define "tracer.podAnnotations" -}}
kubectl.kubernetes.io/default-container: tracer
{{- if and .Values.appArmorProfile (not (include "tracer.hasAppArmorField" .)) }}
container.apparmor.security.beta.kubernetes.io/tracer: {{ ternary "unconfined" "runtime/default" (eq .Values.appArmorProfile "Unconfined") }}
{{- end }}
{{- with .Values.podAnnotations }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "tracer.podSettings" -}}
serviceAccountName: {{ include "tracer.serviceAccount" . }}
automountServiceAccountToken: {{ eq (include "tracer.needsAccount" .) "true" }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with include "tracer.priorityClass" . }}
priorityClassName: {{ . }}
{{- end }}
{{- if .Values.hostNetwork }}
# Connection tracking belongs to a network namespace, and the pod network may be what is broken.
hostNetwork: true
dnsPolicy: ClusterFirstWithHostNet
{{- end }}
{{- if .Values.hostPID }}
# The agent finds a pod's network namespace by the pod's processes.
hostPID: true
{{- end }}
enableServiceLinks: false
# An agent that is stopped waits up to 12 s for the API server, to learn whether it is being uninstalled.
terminationGracePeriodSeconds: 20
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.affinity }}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "tracer.env" -}}
- name: NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- $extra := list }}
{{- range .Values.extraEnv }}
{{- $extra = append $extra .name }}
{{- end }}
{{- if not (has "TRACER_STATE_DIR" $extra) }}
# `tracer doctor` in the pod reads it too.
- name: TRACER_STATE_DIR
  value: {{ .Values.stateDir | quote }}
{{- end }}
{{- if and (ne (toString .Values.sharedKernel) "auto") (not (kindIs "invalid" .Values.sharedKernel)) (not (has "TRACER_SHARED_KERNEL" $extra)) }}
- name: TRACER_SHARED_KERNEL
  value: {{ .Values.sharedKernel | quote }}
{{- end }}
{{- if and (include "tracer.onOpenShift" .) (not (has "TRACER_DNS_PORT" $extra)) }}
# OpenShift's DNS pods listen at 5353.
- name: TRACER_DNS_PORT
  value: "53,5353"
{{- end }}
# `tracer top` needs both, and some runtimes do not set them for `kubectl exec`.
{{- if not (has "TERM" $extra) }}
- name: TERM
  value: xterm-256color
{{- end }}
{{- if not (has "LANG" $extra) }}
- name: LANG
  value: C.UTF-8
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "tracer.securityContext" -}}
{{- if .Values.privileged }}
privileged: true
{{- else }}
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
    {{- if .Values.exactNamespaces }}
    # Settings inside pods' network namespaces.
    - SYS_ADMIN
    {{- end }}
    {{- with .Values.extraCapabilities }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
seccompProfile:
  {{- include "tracer.seccompProfile" . | nindent 2 }}
{{- end }}
{{- if and .Values.appArmorProfile (include "tracer.hasAppArmorField" .) }}
appArmorProfile:
  type: {{ .Values.appArmorProfile }}
{{- end }}
{{- with .Values.seLinuxOptions }}
seLinuxOptions:
  {{- toYaml . | nindent 2 }}
{{- end }}
readOnlyRootFilesystem: true
# Kubernetes gives capabilities to no other user. What root may do is limited to them.
runAsUser: 0
runAsGroup: 0
{{- end -}}

{{- define "tracer.volumeMounts" -}}
# The API's socket.
- name: run
  mountPath: /run
- name: cgroup
  mountPath: /sys/fs/cgroup
  readOnly: true
{{- if ne .Values.stateDir "none" }}
- name: bpf
  mountPath: /sys/fs/bpf
{{- end }}
{{- range $index, $folder := include "tracer.historyFolders" . | fromJsonArray }}
- name: history-{{ $index }}
  mountPath: {{ $folder }}
{{- end }}
{{- if include "tracer.metricsSecret" . }}
- name: metrics-token
  mountPath: /etc/tracer/metrics
  readOnly: true
{{- end }}
{{- if eq .Values.podSource "cri" }}
- name: runtime
  mountPath: {{ dir (trimPrefix "unix://" .Values.criEndpoint) }}
  readOnly: true
- name: netns
  mountPath: /run/netns
  mountPropagation: HostToContainer
  readOnly: true
{{- end }}
{{- end -}}

{{- define "tracer.volumes" -}}
- name: run
  {{- if .Values.apiFolder }}
  hostPath:
    path: {{ .Values.apiFolder }}
    type: DirectoryOrCreate
  {{- else }}
  emptyDir:
    medium: Memory
    sizeLimit: 1Mi
  {{- end }}
# The whole hierarchy: a container sees only its own cgroup.
- name: cgroup
  hostPath:
    path: /sys/fs/cgroup
    type: Directory
{{- if ne .Values.stateDir "none" }}
- name: bpf
  hostPath:
    path: /sys/fs/bpf
    type: Directory
{{- end }}
{{- range $index, $folder := include "tracer.historyFolders" . | fromJsonArray }}
- name: history-{{ $index }}
  hostPath:
    path: {{ $folder }}
    type: DirectoryOrCreate
{{- end }}
{{- with include "tracer.metricsSecret" . }}
- name: metrics-token
  secret:
    secretName: {{ . }}
    items: [{key: token, path: token}]
{{- end }}
{{- if eq .Values.podSource "cri" }}
- name: runtime
  hostPath:
    path: {{ dir (trimPrefix "unix://" .Values.criEndpoint) }}
    type: Directory
- name: netns
  hostPath:
    path: /run/netns
    type: DirectoryOrCreate
{{- end }}
{{- end -}}

{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "tracer.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tracer.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "tracer.fullname" . }}
  labels:
    {{- include "tracer.labels" . | nindent 4 }}
rules:
  {{- if include "tracer.watches" . }}
  # Pods: names of this node's pods.{{ if .Values.rbac.nodes }} Nodes: names of peers.{{ end }}
  - apiGroups: [""]
    resources: [pods{{ if .Values.rbac.nodes }}, nodes{{ end }}]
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
  {{- end }}
  {{- if not (and (include "tracer.watches" .) .Values.rbac.nodes) }}
  # An agent that ends checks if its node is excluded.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  {{- end }}
  {{- if .Values.kubernetesEvents }}
  # Events on pods. A pod's uid and node are read before.
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
  {{- if not (include "tracer.watches" .) }}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "tracer.fullname" . }}
  labels:
    {{- include "tracer.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "tracer.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "tracer.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# An agent that ends reads these, to tell an uninstall from a restart.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "tracer.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tracer.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [{{ include "tracer.fullname" . | quote }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [{{ .Release.Namespace | quote }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "tracer.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "tracer.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "tracer.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "tracer.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}

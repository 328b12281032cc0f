{{- define "millrace.operatorUser" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "millrace.operatorContainer" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* The account of a program and its rights on the operator's kinds: in each namespace, or in all with "*".
(dict "root" $ "name" "…" "namespaces" (list …) "hook" "post-delete") */}}
{{- define "millrace.operatorAccess" -}}
{{- $all := has "*" .namespaces }}
{{- $meta := include "millrace.operatorMeta" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  namespace: {{ .root.Release.Namespace }}
  {{- $meta | nindent 2 }}
{{- range $namespace := ternary (list "") .namespaces $all }}
{{- $kind := ternary "ClusterRole" "Role" $all }}
{{- /* Names of ClusterRoles are those of the whole Kubernetes cluster. */}}
{{- $role := ternary (printf "%s-%s" $.root.Release.Namespace $.name) $.name $all }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $role }}
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  {{- $meta | nindent 2 }}
rules:
  {{- if $.hook }}
  - {apiGroups: [millrace.github.io], resources: [connectors, functions, pipelines], verbs: [list, patch]}
  {{- else }}
  - {apiGroups: [millrace.github.io], resources: [connectors], verbs: [get, list, watch, update, patch]}
  - {apiGroups: [millrace.github.io], resources: [functions, pipelines], verbs: [get, list, watch, update]}
  - {apiGroups: [millrace.github.io], resources: [connectors/status], verbs: [update, patch]}
  - {apiGroups: [millrace.github.io], resources: [functions/status, pipelines/status], verbs: [update]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $role }}
  {{- with $namespace }}
  namespace: {{ . }}
  {{- end }}
  {{- $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $role }}}
subjects: [{kind: ServiceAccount, name: {{ $.name }}, namespace: {{ $.root.Release.Namespace }}}]
{{- end }}
{{- end }}

{{- define "millrace.operatorMeta" -}}
labels:
  {{- include "millrace.labels" .root | nindent 2 }}
{{- with .hook }}
annotations:
  helm.sh/hook: {{ . }}
  helm.sh/hook-weight: "0"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}

{{- $name := include "millrace.name" . }}
# REST and the console. Any node answers; coordinators are always there.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
  {{- with .Values.rest.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.rest.service.type }}
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  ports:
    - {name: rest, port: {{ .Values.rest.service.port }}, targetPort: rest}
{{- range $role := list "coordinator" "worker" }}
---
# Names of the single {{ $role }}s, also while they are not ready: they find each other by them.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $role }}
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "millrace.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  ports:
    - {name: rest, port: 8083, targetPort: rest}
    - {name: cluster, port: 8084, targetPort: cluster}
{{- end }}

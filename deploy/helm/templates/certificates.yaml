{{- $name := include "millrace.name" . }}
{{- $ns := .Release.Namespace }}
{{- range $use := list "cluster" "rest" }}
{{- $tls := (index $.Values $use).tls }}
{{- if and $tls.issuerRef (not $tls.secretName) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $use }}
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $use }}-tls
  issuerRef:
    {{- toYaml $tls.issuerRef | nindent 4 }}
  # Nodes are clients of each other, too.
  usages: [digital signature, key encipherment, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  dnsNames:
    - "*.{{ $name }}-coordinator.{{ $ns }}.svc"
    - "*.{{ $name }}-worker.{{ $ns }}.svc"
    {{- if eq $use "rest" }}
    - {{ $name }}
    - {{ $name }}.{{ $ns }}
    - {{ $name }}.{{ $ns }}.svc
    {{- range $tls.dnsNames }}
    - {{ . | quote }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}

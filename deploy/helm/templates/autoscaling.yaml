{{- with .Values.workers.autoscaling }}
{{- if .enabled }}
{{- $name := include "millrace.name" $ }}
{{- $tls := include "millrace.restTLS" $ }}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}-worker
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}-worker}
  minReplicaCount: {{ .minReplicas }}
  maxReplicaCount: {{ .maxReplicas }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleUp:
          # New workers need a moment to take tasks and catch up.
          stabilizationWindowSeconds: 60
          policies: [{type: Pods, value: 2, periodSeconds: 120}]
        scaleDown:
          # Each change moves tasks.
          stabilizationWindowSeconds: 600
          policies: [{type: Pods, value: 1, periodSeconds: 120}]
  triggers:
    - type: cpu
      metricType: Utilization
      metadata: {value: {{ .cpu | quote }}}
    # The number of workers that the leader wants: more than there are while tasks fall behind.
    - type: external
      metricType: AverageValue
      metadata:
        scalerAddress: "{{ $name }}.{{ $.Release.Namespace }}.svc:{{ $.Values.rest.service.port }}"
        {{- if .tokenSecretName }}
        tokenFromEnv: KEDA_TOKEN
        {{- end }}
      {{- if $tls }}
      authenticationRef: {name: {{ $name }}-worker}
      {{- end }}
{{- if $tls }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ $name }}-worker
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
spec:
  secretTargetRef:
    - {parameter: caCert, name: {{ $tls }}, key: ca.crt}
    {{- if eq $.Values.rest.tls.clientAuth "required" }}
    - {parameter: tlsClientCert, name: {{ $tls }}, key: tls.crt}
    - {parameter: tlsClientKey, name: {{ $tls }}, key: tls.key}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}

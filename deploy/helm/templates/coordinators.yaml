{{- include "millrace.check" . }}
{{- $name := printf "%s-coordinator" (include "millrace.name" .) }}
{{- /* A removed coordinator refuses to start on its old volume. whenScaled: Delete is no fix: scaling to 0 would delete the cluster's state. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- if gt $running 0 }}
{{- range untilStep $running (int .Values.coordinators.replicas) 1 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "coordinator %d has an old volume. If you have removed this coordinator from the cluster, run\n  kubectl delete pvc %s -n %s\nIf it is still a member, start it with kubectl scale statefulset %s. Then upgrade again" . $claim $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.coordinators.replicas }}
  # A coordinator is ready when a majority is there: they have to start together.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "millrace.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
  template:
    {{- include "millrace.pod" (dict "root" $ "role" "coordinator" "values" .Values.coordinators "service" $name) | trim | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "millrace.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.coordinators.storage.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.coordinators.storage.size }}

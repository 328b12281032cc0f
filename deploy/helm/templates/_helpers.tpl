{{- define "millrace.name" -}}
{{- if contains "millrace" .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{ else }}{{ printf "%s-millrace" .Release.Name | trunc 40 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- define "millrace.selector" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "millrace.labels" -}}
{{ include "millrace.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "millrace.clusterTLS" -}}
{{- with .Values.cluster.tls }}{{ if .secretName }}{{ .secretName }}{{ else if .issuerRef }}{{ include "millrace.name" $ }}-cluster-tls{{ end }}{{ end }}
{{- end }}

{{- define "millrace.restTLS" -}}
{{- with .Values.rest.tls }}{{ if .secretName }}{{ .secretName }}{{ else if .issuerRef }}{{ include "millrace.name" $ }}-rest-tls{{ end }}{{ end }}
{{- end }}

{{/* What the schema can't say, because it depends on several values. */}}
{{- define "millrace.check" -}}
{{- $tls := include "millrace.clusterTLS" . }}
{{- if and $tls .Values.cluster.secretName }}
{{- fail "set cluster.secretName or cluster.tls, not both" }}
{{- end }}
{{- if and (not $tls) (not .Values.cluster.secretName) (not .Values.cluster.open) }}
{{- fail (printf "nodes need a way to recognise each other: run\n  kubectl create secret generic millrace-cluster -n %s --from-literal=cluster-secret=$(openssl rand -hex 20)\nand set cluster.secretName=millrace-cluster; or set cluster.tls, or cluster.open=true" .Release.Namespace) }}
{{- end }}
{{- if and .Values.rest.loginsSecretName (not $tls) (not .Values.cluster.secretName) }}
{{- fail "rest.loginsSecretName needs cluster.secretName or cluster.tls: else everybody could join the cluster and go round the logins" }}
{{- end }}
{{- if and .Values.rest.loginsSecretName .Values.workers.autoscaling.enabled (not .Values.workers.autoscaling.tokenSecretName) }}
{{- fail "workers.autoscaling.tokenSecretName is missing: with logins KEDA needs a token" }}
{{- end }}
{{- if and .Values.rest.loginsSecretName .Values.metrics.serviceMonitor (not .Values.metrics.tokenSecretName) }}
{{- fail "metrics.tokenSecretName is missing: with logins Prometheus needs a token" }}
{{- end }}
{{- if and .Values.rest.loginsSecretName .Values.operator.enabled (not .Values.operator.tokenSecretName) }}
{{- fail "operator.tokenSecretName is missing: with logins the operator needs a token" }}
{{- end }}
{{- if and (ne .Values.rest.tls.clientAuth "none") (not (include "millrace.restTLS" .)) }}
{{- fail "rest.tls.clientAuth needs rest.tls.secretName or rest.tls.issuerRef" }}
{{- end }}
{{- if and (eq .Values.rest.tls.clientAuth "required") .Values.metrics.serviceMonitor (not .Values.metrics.clientSecretName) }}
{{- fail "metrics.clientSecretName is missing: with rest.tls.clientAuth=required Prometheus needs a certificate" }}
{{- end }}
{{- if and (eq (int .Values.workers.replicas) 0) (not .Values.workers.autoscaling.enabled) (not .Values.coordinators.runTasks) }}
{{- fail "nothing would run tasks: set workers.replicas, or coordinators.runTasks=true" }}
{{- end }}
{{- end }}

{{/* The pod of a role: (dict "root" $ "role" "coordinator" "values" .Values.coordinators "service" "…") */}}
{{- define "millrace.pod" -}}
{{- $root := .root }}{{ $v := $root.Values }}
{{- $clusterTLS := include "millrace.clusterTLS" $root }}{{ $restTLS := include "millrace.restTLS" $root }}
{{- $coordinators := printf "%s-coordinator" (include "millrace.name" $root) }}
{{- $domain := printf "%s.%s.svc" .service $root.Release.Namespace }}
{{- $image := $v.image.repository }}{{ $tag := $v.image.tag | default $root.Chart.AppVersion }}
{{- if eq .role "worker" }}
{{- $image = .values.image.repository | default $image }}{{ $tag = .values.image.tag | default $tag }}
{{- end }}
metadata:
  labels:
    {{- include "millrace.selector" $root | nindent 4 }}
    app.kubernetes.io/component: {{ .role }}
  {{- with .values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $v.serviceAccount.name }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: {{ $v.serviceAccount.automount }}
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ $v.terminationGracePeriodSeconds }}
  {{- with $v.imagePullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . }}
    {{- end }}
  {{- end }}
  {{- with .values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.affinity }}
  affinity:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - maxSkew: 1
      topologyKey: {{ . }}
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "millrace.selector" $root | nindent 10 }}
          app.kubernetes.io/component: {{ $.role }}
    {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: millrace
      image: "{{ $image }}:{{ $tag }}"
      imagePullPolicy: {{ $v.image.pullPolicy }}
      args: [node]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      env:
        - name: MILLRACE_ID
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - {name: MILLRACE_DATA, value: /data}
        - {name: MILLRACE_ROLES, value: {{ ternary "coordinator,worker" .role (and (eq .role "coordinator") $v.coordinators.runTasks) | quote }}}
        - {name: MILLRACE_REST, value: ":8083"}
        - {name: MILLRACE_REST_ADVERTISE, value: "$(MILLRACE_ID).{{ $domain }}:8083"}
        {{- if and (eq .role "worker") $v.workers.autoscaling.enabled $v.workers.autoscaling.tokenSecretName }}
        {{- /* KEDA passes secrets to an external scaler only from the variables of the pods that it scales. */}}
        - name: KEDA_TOKEN
          valueFrom: {secretKeyRef: {name: {{ $v.workers.autoscaling.tokenSecretName }}, key: token}}
        {{- end }}
        - {name: MILLRACE_CLUSTER, value: ":8084"}
        - {name: MILLRACE_CLUSTER_ADVERTISE, value: "$(MILLRACE_ID).{{ $domain }}:8084"}
        {{- /* A single coordinator creates the cluster by itself, which it does only without MILLRACE_JOIN. */}}
        {{- if or (eq .role "worker") (gt (int $v.coordinators.replicas) 1) }}
        {{- $join := list }}
        {{- range $i := until (int $v.coordinators.replicas) }}
        {{- $join = append $join (printf "%s-%d.%s.%s.svc:8084" $coordinators $i $coordinators $root.Release.Namespace) }}
        {{- end }}
        - {name: MILLRACE_JOIN, value: {{ join "," $join | quote }}}
        {{- if eq .role "coordinator" }}
        - {name: MILLRACE_BOOTSTRAP_EXPECT, value: {{ $v.coordinators.replicas | quote }}}
        {{- end }}
        {{- end }}
        - {name: MILLRACE_BROKERS, value: {{ join "," $v.brokers | quote }}}
        {{- if and (eq .role "worker") .values.labels }}
        {{- $labels := list }}
        {{- range $k, $l := .values.labels }}{{ $labels = append $labels (printf "%s=%s" $k $l) }}{{ end }}
        - {name: MILLRACE_LABELS, value: {{ join "," $labels | quote }}}
        {{- end }}
        {{- with $v.cluster.secretName }}
        - name: MILLRACE_CLUSTER_SECRET
          valueFrom: {secretKeyRef: {name: {{ . }}, key: cluster-secret}}
        {{- end }}
        {{- if $clusterTLS }}
        - {name: MILLRACE_CLUSTER_TLS_CERT, value: /etc/millrace/cluster-tls/tls.crt}
        - {name: MILLRACE_CLUSTER_TLS_KEY, value: /etc/millrace/cluster-tls/tls.key}
        - {name: MILLRACE_CLUSTER_TLS_CA, value: /etc/millrace/cluster-tls/ca.crt}
        {{- end }}
        {{- if $restTLS }}
        - {name: MILLRACE_REST_TLS_CERT, value: /etc/millrace/rest-tls/tls.crt}
        - {name: MILLRACE_REST_TLS_KEY, value: /etc/millrace/rest-tls/tls.key}
        - {name: MILLRACE_REST_TLS_CA, value: /etc/millrace/rest-tls/ca.crt}
        - {name: MILLRACE_REST_TLS_CLIENT_AUTH, value: {{ $v.rest.tls.clientAuth }}}
        # For commands in the pod, such as the readiness probe.
        - {name: MILLRACE_URL, value: "https://$(MILLRACE_REST_ADVERTISE)"}
        - {name: MILLRACE_CACERT, value: /etc/millrace/rest-tls/ca.crt}
        - {name: MILLRACE_CERT, value: /etc/millrace/rest-tls/tls.crt}
        - {name: MILLRACE_KEY, value: /etc/millrace/rest-tls/tls.key}
        {{- end }}
        {{- if $v.rest.loginsSecretName }}
        - {name: MILLRACE_REST_LOGINS, value: /etc/millrace/logins/logins}
        {{- end }}
        {{- $javaSet := hasKey $v.settings "plugin.java.options" }}
        {{- range $v.env }}{{ if eq .name "MILLRACE_PLUGIN_JAVA_OPTIONS" }}{{ $javaSet = true }}{{ end }}{{ end }}
        {{- if not $javaSet }}
        # The node's default, -Xmx1g, would not fit into the pod.
        - {name: MILLRACE_PLUGIN_JAVA_OPTIONS, value: "-XX:MaxRAMPercentage=35"}
        {{- end }}
        {{- range $key, $value := $v.settings }}
        - name: MILLRACE_{{ $key | upper | replace "-" "_" | replace "." "_" }}
          value: {{ kindIs "slice" $value | ternary (join "," $value) (kindIs "float64" $value | ternary (printf "%v" (int64 $value)) $value) | toString | quote }}
        {{- end }}
        {{- with $v.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $v.envFrom }}
      envFrom:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - {name: rest, containerPort: 8083}
        - {name: cluster, containerPort: 8084}
      {{- if eq $v.rest.tls.clientAuth "required" }}
      # The kubelet has no certificate, so the node asks itself.
      startupProbe:
        tcpSocket: {port: rest}
        periodSeconds: 2
        failureThreshold: 150
      livenessProbe:
        tcpSocket: {port: rest}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        exec: {command: [/millrace, health]}
        periodSeconds: 10
        timeoutSeconds: 5
      {{- else }}
      {{- $scheme := ternary "HTTPS" "HTTP" (ne $restTLS "") }}
      startupProbe:
        httpGet: {path: /millrace/v1/live, port: rest, scheme: {{ $scheme }}}
        periodSeconds: 2
        failureThreshold: 150
      livenessProbe:
        httpGet: {path: /millrace/v1/live, port: rest, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /millrace/v1/ready, port: rest, scheme: {{ $scheme }}}
        periodSeconds: 5
        timeoutSeconds: 3
      {{- end }}
      resources:
        {{- toYaml .values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: tmp, mountPath: /tmp}
        {{- if $clusterTLS }}
        - {name: cluster-tls, mountPath: /etc/millrace/cluster-tls, readOnly: true}
        {{- end }}
        {{- if $restTLS }}
        - {name: rest-tls, mountPath: /etc/millrace/rest-tls, readOnly: true}
        {{- end }}
        {{- if $v.rest.loginsSecretName }}
        - {name: logins, mountPath: /etc/millrace/logins, readOnly: true}
        {{- end }}
        {{- with $v.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if eq .role "worker" }}
    - {name: data, emptyDir: {sizeLimit: {{ .values.storageLimit }}}}
    {{- end }}
    {{- if $clusterTLS }}
    - {name: cluster-tls, secret: {secretName: {{ $clusterTLS }}, defaultMode: 0440}}
    {{- end }}
    {{- if $restTLS }}
    - {name: rest-tls, secret: {secretName: {{ $restTLS }}, defaultMode: 0440}}
    {{- end }}
    {{- with $v.rest.loginsSecretName }}
    - {name: logins, secret: {secretName: {{ . }}, defaultMode: 0440}}
    {{- end }}
    {{- with $v.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

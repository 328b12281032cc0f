# Values of the chart, with their defaults. values.schema.json checks them; docs/guides/kubernetes.md explains the common cases.

# Kafka brokers, such as [kafka-0.kafka:9092, kafka-1.kafka:9092]. Required.
brokers: []

# The image with the binary. A release has it as an archive for your registry.
image:
  repository: millrace
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Names of Secrets with logins of the registry.
imagePullSecrets: []

# Any other setting of a node, by its key (docs/reference/node-config.md), such as log-format: json.
# Kafka's login is kafka-security-protocol and the keys beside it, with the password in env. Single sign-on is oidc-*.
# Each Java plugin may use 35 % of the pod's memory limit as heap. plugin.java.options changes that; envFrom cannot.
settings: {}

# How nodes recognise each other. Without secret and TLS, set open: true.
cluster:
  # Secret with the key cluster-secret, at least 20 characters.
  secretName: ""
  # Certificates instead of a secret.
  tls:
    # Secret with tls.crt, tls.key and ca.crt. Empty with an issuer: cert-manager creates it.
    # The certificate must name *.millrace-coordinator.NAMESPACE.svc and *.millrace-worker.NAMESPACE.svc,
    # and be valid for server and client.
    secretName: ""
    # cert-manager's issuer, such as {name: nodes-ca, kind: Issuer}. Use an authority of its own: its certificates admit nodes.
    issuerRef: {}
  # Everybody who reaches the cluster port can join.
  open: false

rest:
  # Secret with the key logins: the file of rest-logins. Empty: everybody has full access.
  loginsSecretName: ""
  tls:
    # Secret with tls.crt, tls.key and ca.crt. Empty with an issuer: cert-manager creates it.
    # The certificate must name millrace.NAMESPACE.svc, *.millrace-coordinator.NAMESPACE.svc and
    # *.millrace-worker.NAMESPACE.svc.
    secretName: ""
    # cert-manager's issuer of the type CA or Vault: public ones give no certificates for names within the cluster.
    issuerRef: {}
    # Other names of the certificate, such as that of an ingress.
    dnsNames: []
    # none, requested or required: whether clients need a certificate.
    # With required, the readiness probe runs millrace health, because the kubelet has no certificate.
    clientAuth: none
  service:
    type: ClusterIP
    port: 8083
    annotations: {}

# Coordinators keep the cluster's state.
coordinators:
  # 1, 3 or 5. Before you reduce it, run millrace cluster remove for each node that goes.
  replicas: 3
  # They run tasks, too. For small clusters without workers.
  runTasks: false
  storage:
    size: 5Gi
    # Empty: the default class.
    storageClassName: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}

# Workers run connectors and functions.
workers:
  replicas: 2
  # Another image with the binary, for functions that need an interpreter or plugins that need Java. Empty: as above.
  image: {repository: "", tag: ""}
  # Labels that connectors select with placement.labels.
  labels: {}
  # Largest size of what a worker keeps while it runs: code of functions, buffered files.
  storageLimit: 10Gi
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 1Gi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  # KEDA sets the number of workers to the higher of two results: that of the processor's load, and the number that
  # the leader wants (millrace_cluster_workers_wanted). The leader wants one more for each task that shares a worker
  # and whose lag grows. A task alone on its worker does not count, because another worker would not help it.
  # Each node is an external scaler of KEDA, on the port of REST.
  # Workers leave one at a time, at most every two minutes, because each change moves tasks.
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # Average load of the processor, in percent of the request.
    cpu: 70
    # With logins: Secret with the key token, of a user with the role read.
    tokenSecretName: ""

# For all nodes: variables (secrets of connectors, MILLRACE_KAFKA_SASL_PASSWORD), volumes and mounts (plugins, files of secrets).
# Pipelines refer to them as ${env:SHOP_PASSWORD} or ${dir:…}.
env: []
envFrom: []
volumes: []
volumeMounts: []

serviceAccount:
  # Empty: the namespace's default account. Nodes get no token of it unless automount is true.
  name: ""
  automount: false

# Longer than drain-timeout-ms and shutdown-timeout-ms together.
terminationGracePeriodSeconds: 40

# Kubernetes may evict one coordinator and one worker at a time.
podDisruptionBudget: true

# Only nodes of this release reach the coordinators' cluster port.
networkPolicy: false
# The same for the workers. It closes all their other ports but REST, so list those of webhook connectors.
workerNetworkPolicy:
  enabled: false
  ports: []

# The operator applies resources of the kinds Pipeline, Function and Connector through REST. It serves one cluster:
# a second release needs crds: false and other namespaces. Without the chart, see millrace-operator --help.
operator:
  enabled: false
  # False if another release has installed the CRDs. They stay when this one is deleted.
  crds: true
  # Namespaces whose resources count besides the release's own; ["*"]: all. Whoever may write them there manages connectors,
  # which run with the workers' rights and secrets.
  namespaces: []
  # With logins: Secret with the key token, of a user with the role admin.
  tokenSecretName: ""
  # Empty: image.repository with -operator at the end, and the nodes' tag.
  image: {repository: "", tag: ""}
  # One works, the others wait to take over.
  replicas: 1
  resources:
    requests: {cpu: 20m, memory: 64Mi}
    limits: {memory: 256Mi}
  nodeSelector: {}
  tolerations: []

metrics:
  # The Prometheus operator's ServiceMonitor and PrometheusRule.
  serviceMonitor: false
  alerts: false
  interval: 15s
  # With logins: Secret with the key token, of a user with the role read.
  tokenSecretName: ""
  # With clientAuth required: Secret with tls.crt and tls.key, for Prometheus.
  clientSecretName: ""
  # Labels by which Prometheus selects them, such as {release: prometheus}.
  labels: {}
  # ConfigMap with the dashboard for Grafana's sidecar.
  dashboard: false
  dashboardLabels: {grafana_dashboard: "1"}

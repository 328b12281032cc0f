brokers: [kafka:9092]
cluster: {secretName: nodes}
networkPolicy: true
workerNetworkPolicy: {enabled: true, ports: [8090]}
terminationGracePeriodSeconds: 120
settings: {drain-timeout-ms: 90000, access-control-allow-origin: ["https://console.example.com"]}
rest:
  loginsSecretName: logins
  service: {type: LoadBalancer, port: 443, annotations: {"example.com/internal": "true"}}

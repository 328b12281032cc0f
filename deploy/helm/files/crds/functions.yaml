apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: functions.millrace.github.io
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: millrace.github.io
  scope: Namespaced
  names:
    kind: Function
    listKind: FunctionList
    plural: functions
    singular: function
    shortNames: [mrf]
    categories: [millrace]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Current, type: string, jsonPath: .status.currentVersion}
        - {name: Deployed, type: string, jsonPath: .status.deployedVersion}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: A function of the Millrace cluster.
          required: [spec]
          properties:
            spec:
              type: object
              x-kubernetes-validations:
                - rule: has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)
                  message: spec.name cannot change; create another resource
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 100
                  description: Name in the cluster. Default is the resource's name. It cannot change.
                version:
                  type: string
                  minLength: 1
                  maxLength: 100
                  description: Name of the version. A version cannot change. Default is the next number.
                settings:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  description: >-
                    The function.* keys of a transform, such as function.address or function.command. Values are text,
                    numbers or booleans.
                code:
                  type: object
                  required: [digest]
                  description: Code that was uploaded to the cluster with PUT /millrace/v1/code/DIGEST.
                  properties:
                    digest:
                      type: string
                      pattern: ^[0-9a-f]{64}$
                      description: SHA-256 of the uploaded bytes, in hex.
                    file:
                      type: string
                      minLength: 1
                      description: Name of the single file that the bytes are. Without it they are a tar archive.
                scale:
                  type: object
                  description: Instances of the function in each task. What is left out stays as it is.
                  properties:
                    min: {type: integer, format: int64, minimum: 0}
                    max: {type: integer, format: int64, minimum: 1}
                    auto: {type: boolean, description: "Instances follow the backlog, on all workers. It overrides max."}
                    maxCalls: {type: integer, format: int64, minimum: 0, description: "Changes in flight in the whole cluster; 0: no cap."}
                    maxRate: {type: number, minimum: 0, description: "Changes per second in the whole cluster; 0: no cap."}
                    idleTimeoutMs: {type: integer, format: int64, minimum: 0}
                    drainTargetMs: {type: integer, format: int64, minimum: 0}
                onDelete:
                  type: string
                  enum: [delete, keep]
                  default: delete
                  description: What happens to the function when the resource is deleted.
            status:
              type: object
              properties:
                observedGeneration: {type: integer, format: int64}
                owned:
                  type: boolean
                  description: The operator created the function or took it over.
                deployedGeneration: {type: integer, format: int64}
                deployedVersion:
                  type: string
                  description: Version that this resource deployed last.
                currentVersion:
                  type: string
                  description: Version that the cluster uses.
                connectors:
                  type: array
                  description: Connectors that use the function.
                  items: {type: string}
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
                      reason: {type: string}
                      message: {type: string}

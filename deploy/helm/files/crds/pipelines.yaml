apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pipelines.millrace.github.io
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: millrace.github.io
  scope: Namespaced
  names:
    kind: Pipeline
    listKind: PipelineList
    plural: pipelines
    singular: pipeline
    shortNames: [mrp]
    categories: [millrace]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: State, type: string, jsonPath: .status.state}
        - {name: Tables, type: integer, jsonPath: .status.tables}
        - {name: Streaming, type: integer, jsonPath: .status.tablesStreaming}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: A pipeline of the Millrace cluster.
          required: [spec]
          properties:
            spec:
              type: object
              required: [definition]
              x-kubernetes-validations:
                - rule: has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)
                  message: spec.name cannot change; create another resource
              properties:
                name:
                  type: string
                  minLength: 1
                  maxLength: 63
                  description: Name in the cluster. Default is the resource's name. It cannot change.
                definition:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  description: The keys of a pipeline's file, such as sources, tables, steps and targets.
                state:
                  type: string
                  enum: [running, paused]
                  default: running
                onDelete:
                  type: string
                  enum: [delete, keep, keep-slots]
                  default: delete
                  description: What happens to the pipeline when the resource is deleted. keep-slots deletes all but its slots and publications.
            status:
              type: object
              properties:
                observedGeneration: {type: integer, format: int64}
                owned:
                  type: boolean
                  description: The operator created the pipeline or took it over.
                state:
                  type: string
                  description: starting, loading, streaming, degraded, paused or failed.
                tables: {type: integer, format: int64}
                tablesStreaming: {type: integer, format: int64}
                connectors:
                  type: array
                  description: Connectors of the pipeline.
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

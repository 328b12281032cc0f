# Alerts for problems that need a person. The waiting times are longer than a failover, which takes seconds.
groups:
  - name: millrace
    rules:
      - alert: MillraceNoLeader
        expr: (sum(millrace_raft_leads) or vector(0)) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No coordinator leads.
          description: Running tasks stop when their workers' leases expire. Check that a majority of the coordinators runs, and that they can reach each other.
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer."
      - alert: MillraceNodeNotReady
        expr: millrace_node_ready == 0 and millrace_node_draining == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} runs but is not ready; GET /millrace/v1/ready shows the cause."
      - alert: MillraceLogFault
        expr: millrace_raft_log_fault == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "Coordinator {{ $labels.instance }} cannot write the cluster's state to disk."
          description: Usually its disk is full. The coordinator continues by itself when there is free space.
      - alert: MillraceReconcileStands
        expr: time() - millrace_reconcile_last_round_timestamp_seconds > 60
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The leader {{ $labels.instance }} has stopped assigning tasks."
      - alert: MillraceFunctionTakeover
        expr: millrace_function_takeover_failed == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The new version of function {{ $labels.function }} cannot take over in task {{ $labels.connector }}-{{ $labels.task }}."
          description: The previous version continues, but a restarted task could fail. millrace function status shows the cause; millrace function rollback returns to the previous version.
      - alert: MillraceReconcileErrors
        expr: increase(millrace_reconcile_rounds_total{result="error"}[5m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} fails to reconcile tasks with workers; its log shows the cause."
      - alert: MillraceLeaseLost
        expr: increase(millrace_worker_leases_lost_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Worker {{ $labels.instance }} keeps losing its lease."
          description: All its tasks stop each time. Its network or its process is blocked for longer than lease-ms.
      - alert: MillraceTaskFailed
        expr: max by (connector, task) (millrace_task_state{state="failed"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} has failed and does not restart by itself."
          description: GET /connectors/{{ $labels.connector }}/status shows the cause (trace).
      - alert: MillraceTaskDown
        expr: max by (connector, task) (millrace_task_state{state="restarting"}) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} has not run for 10 minutes."
          description: The task keeps trying. GET /connectors/{{ $labels.connector }}/status shows the cause.
      - alert: MillraceTaskStalled
        expr: max by (connector, task) (millrace_task_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} has work but makes no progress."
          description: GET /millrace/v1/connectors/{{ $labels.connector }}/progress shows what it waits for.
      - alert: MillraceConnectorFindings
        expr: max by (connector) (millrace_cluster_problems{kind="finding"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.connector }} runs, but its output is incomplete or wrong."
          description: millrace connector status {{ $labels.connector }} names the tables, the causes and the fixes.
      - alert: MillraceTablesDiffer
        expr: max by (pipeline) (millrace_cluster_compared_tables{result="different"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Copies of pipeline {{ $labels.pipeline }} differ from their source."
          description: millrace pipeline status {{ $labels.pipeline }} names the tables and rows.
      - alert: MillracePipelineFailed
        expr: max by (pipeline) (millrace_pipeline_state{state="failed"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pipeline {{ $labels.pipeline }} has failed."
          description: millrace pipeline status {{ $labels.pipeline }} names the cause and the fix.
      - alert: MillracePipelineNotStreaming
        expr: max by (pipeline) (millrace_pipeline_state{state=~"starting|degraded|paused"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Pipeline {{ $labels.pipeline }} has been starting, degraded or paused for 30 minutes."
          description: millrace pipeline status {{ $labels.pipeline }} names the cause and the fix.
      - alert: MillraceConfirmationWaits
        expr: max by (pipeline, target) (millrace_pipeline_waiting_confirmations) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A repair of {{ $labels.target }} in pipeline {{ $labels.pipeline }} waits for a confirmation."
          description: The copy may be the only place with these rows. millrace pipeline status {{ $labels.pipeline }} shows them, and both answers.
      - alert: MillraceEventsMissed
        expr: increase(max by (pipeline, target) (millrace_pipeline_missed_events_total)[1h:1m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Target {{ $labels.target }} of pipeline {{ $labels.pipeline }} has missed changes."
          description: No repair brings them back. millrace pipeline status {{ $labels.pipeline }} lists the incident.
      - alert: MillraceRowsRepaired
        expr: increase(max by (pipeline, target, effect) (millrace_pipeline_repaired_rows_total)[1h:1m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Repairs of pipeline {{ $labels.pipeline }} have {{ $labels.effect }} rows in {{ $labels.target }}."
          description: If no incident explains that, another program writes to the copy.
      - alert: MillraceStoppedSourceRetains
        expr: max by (pipeline, source) (millrace_pipeline_retained_log_bytes) > 10e9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "PostgreSQL keeps over 10 GB of its log for pipeline {{ $labels.pipeline }}, whose source does not run."
          description: The server's disk may fill. Resume the pipeline, or delete it with --clean.
      - alert: MillraceConnectorFailed
        expr: sum(millrace_cluster_connectors_failed) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A connector has no tasks, because its planning failed.
      - alert: MillraceTasksUnassigned
        expr: sum(millrace_cluster_tasks{state="unassigned"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} tasks are not assigned to any worker."
          description: No live worker is allowed to run them. Check placement.labels and the workers.
      - alert: MillraceTaskRestarts
        expr: sum by (connector, task) (increase(millrace_task_restarts_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} keeps failing and restarting."
      - alert: MillraceLag
        expr: max by (connector, task) (millrace_task_lag_seconds) > 300 unless on (connector, task) millrace_task_state{state="paused"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} is {{ $value | humanizeDuration }} behind."
      - alert: MillraceNothingCommitted
        expr: >-
          max by (connector, task) (millrace_task_lag_records) > 0 and max by (connector, task) (time() - millrace_task_last_commit_timestamp_seconds) > 300
          unless on (connector, task) millrace_task_state{state="paused"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.connector }}-{{ $labels.task }} has input but commits nothing."
      - alert: MillraceSlotRetains
        expr: max by (connector, task) (millrace_task_slot_retained_bytes) > 10e9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "PostgreSQL keeps {{ $value | humanize }}B of its log for task {{ $labels.connector }}-{{ $labels.task }}."
          description: The server's disk may fill. Check that the connector's records reach Kafka, and that no old transaction is open (pg_stat_activity).
      - alert: MillraceDeadLetters
        # increase() misses the first value of a new series, so the rule adds it.
        expr: >-
          sum by (connector) (increase(millrace_task_dead_letters_total[15m]) > 0
          or (millrace_task_dead_letters_total > 0 unless millrace_task_dead_letters_total offset 15m)) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.connector }} wrote records to its dead letter queue."
      - alert: MillraceRecordsSkippedOnError
        expr: >-
          sum by (connector, stage) (increase(millrace_task_record_errors_total[15m]) > 0
          or (millrace_task_record_errors_total > 0 unless millrace_task_record_errors_total offset 15m)) > 0
        labels: {severity: warning}
        annotations:
          summary: "Records of {{ $labels.connector }} failed ({{ $labels.stage }})."
      - alert: MillraceRestErrors
        expr: sum(rate(millrace_rest_request_duration_seconds_count{code=~"5.."}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The REST API returns server errors (5xx).
      - alert: MillraceCertificateEnds
        expr: millrace_tls_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
      - alert: MillraceConnectionsRefused
        expr: increase(millrace_node_connections_refused_total[10m]) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects connections of nodes without a valid certificate; its log names them."

# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: no node answers
    interval: 15s
    input_series: []
    alert_rule_test:
      - {eval_time: 15s, alertname: MillraceNoLeader}
      - eval_time: 1m
        alertname: MillraceNoLeader
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: No coordinator leads., description: "Running tasks stop when their workers' leases expire. Check that a majority of the coordinators runs, and that they can reach each other."}}]
  - name: leadership moves, a task fails and restarts, a worker stops
    interval: 15s
    input_series:
      - {series: 'millrace_raft_leads{instance="a"}', values: '1 1 0 0 0 0 0 0'}
      - {series: 'millrace_raft_leads{instance="b"}', values: '0 0 1 1 1 1 1 1'}
      - {series: 'millrace_task_state{connector="x", task="0", state="failed"}', values: '1 1 stale'}
      - {series: 'millrace_task_state{connector="x", task="0", state="running"}', values: '_ _ 1 1 1 1 1 1'}
      - {series: 'millrace_node_ready{instance="c"}', values: '0x8'}
      - {series: 'millrace_node_draining{instance="c"}', values: '1x8'}
    alert_rule_test:
      - {eval_time: 1m30s, alertname: MillraceNoLeader}
      - {eval_time: 1m30s, alertname: MillraceTaskFailed}
      - {eval_time: 1m30s, alertname: MillraceNodeNotReady}
  - name: a task stays failed
    interval: 15s
    input_series:
      - {series: 'millrace_task_state{connector="x", task="0", state="failed", instance="a"}', values: '1x8'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: MillraceTaskFailed
        exp_alerts:
          - exp_labels: {severity: critical, connector: x, task: "0"}
            exp_annotations: {summary: Task x-0 has failed and does not restart by itself., description: GET /connectors/x/status shows the cause (trace).}
  - name: a task's database is down for long
    interval: 1m
    input_series:
      - {series: 'millrace_task_state{connector="x", task="0", state="restarting"}', values: '1x14'}
      - {series: 'millrace_task_state{connector="y", task="0", state="restarting"}', values: '1 1 1 1 stale'}
    alert_rule_test:
      - {eval_time: 5m, alertname: MillraceTaskDown}
      - {eval_time: 12m, alertname: MillraceTaskFailed}
      - eval_time: 12m
        alertname: MillraceTaskDown
        exp_alerts:
          - exp_labels: {severity: critical, connector: x, task: "0"}
            exp_annotations: {summary: Task x-0 has not run for 10 minutes., description: "The task keeps trying. GET /connectors/x/status shows the cause."}
  - name: the first records fail, and no later ones
    interval: 1m
    input_series:
      - {series: 'millrace_task_record_errors_total{connector="x", task="0", stage="task_put"}', values: '_ _ _ 1x20'}
      - {series: 'millrace_task_dead_letters_total{connector="x", task="0"}', values: '_ _ _ 1x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: MillraceRecordsSkippedOnError
        exp_alerts: [{exp_labels: {severity: warning, connector: x, stage: task_put}, exp_annotations: {summary: Records of x failed (task_put).}}]
      - eval_time: 5m
        alertname: MillraceDeadLetters
        exp_alerts: [{exp_labels: {severity: warning, connector: x}, exp_annotations: {summary: x wrote records to its dead letter queue.}}]
      - {eval_time: 20m, alertname: MillraceRecordsSkippedOnError}
      - {eval_time: 20m, alertname: MillraceDeadLetters}
  - name: input waits and nothing is committed
    interval: 1m
    input_series:
      - {series: 'millrace_task_lag_records{connector="x", task="0"}', values: '5x12'}
      - {series: 'millrace_task_last_commit_timestamp_seconds{connector="x", task="0"}', values: '0x12'}
    alert_rule_test:
      - {eval_time: 4m, alertname: MillraceNothingCommitted}
      - eval_time: 8m
        alertname: MillraceNothingCommitted
        exp_alerts:
          - exp_labels: {severity: critical, connector: x, task: "0"}
            exp_annotations: {summary: Task x-0 has input but commits nothing.}
  - name: a paused task has input and is behind, as expected
    interval: 1m
    input_series:
      - {series: 'millrace_task_state{connector="x", task="0", state="paused"}', values: '1x30'}
      - {series: 'millrace_task_lag_records{connector="x", task="0"}', values: '5x30'}
      - {series: 'millrace_task_lag_seconds{connector="x", task="0"}', values: '1000x30'}
      - {series: 'millrace_task_last_commit_timestamp_seconds{connector="x", task="0"}', values: '0x30'}
      - {series: 'millrace_task_lag_seconds{connector="y", task="0"}', values: '1000x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: MillraceNothingCommitted}
      - eval_time: 25m
        alertname: MillraceLag
        exp_alerts:
          - exp_labels: {severity: warning, connector: "y", task: "0"}
            exp_annotations: {summary: Task y-0 is 16m 40s behind.}
  - name: a running connector has a finding
    interval: 15s
    input_series:
      - {series: 'millrace_cluster_problems{connector="x", kind="finding"}', values: '2x8'}
      - {series: 'millrace_cluster_problems{connector="y", kind="unassigned"}', values: '1x8'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: MillraceConnectorFindings
        exp_alerts:
          - exp_labels: {severity: warning, connector: x}
            exp_annotations: {summary: "x runs, but its output is incomplete or wrong.", description: "millrace connector status x names the tables, the causes and the fixes."}
  - name: a copy differs
    interval: 15s
    input_series:
      - {series: 'millrace_cluster_compared_tables{pipeline="x", result="different"}', values: '1x8'}
      - {series: 'millrace_cluster_compared_tables{pipeline="y", result="partial"}', values: '1x8'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: MillraceTablesDiffer
        exp_alerts:
          - exp_labels: {severity: critical, pipeline: x}
            exp_annotations:
              summary: Copies of pipeline x differ from their source.
              description: millrace pipeline status x names the tables and rows.
  - name: pipelines
    interval: 1m
    input_series:
      - {series: 'millrace_pipeline_state{pipeline="x", state="failed"}', values: '0x50 1x10'}
      - {series: 'millrace_pipeline_state{pipeline="x", state="degraded"}', values: '1x50 0x10'}
      - {series: 'millrace_pipeline_state{pipeline="y", state="streaming"}', values: '1x60'}
      - {series: 'millrace_pipeline_waiting_confirmations{pipeline="x", target="t"}', values: '1x60'}
      - {series: 'millrace_pipeline_missed_events_total{pipeline="x", target="t", instance="a"}', values: '0x10 stale'}
      - {series: 'millrace_pipeline_missed_events_total{pipeline="x", target="t", instance="b"}', values: '_x12 1x48'}
      - {series: 'millrace_pipeline_missed_events_total{pipeline="y", target="t"}', values: '3x60'}
      - {series: 'millrace_pipeline_repaired_rows_total{pipeline="x", target="t", effect="deleted"}', values: '0x10 7x50'}
      - {series: 'millrace_pipeline_retained_log_bytes{pipeline="x", source="s"}', values: '2e10x60'}
      - {series: 'millrace_pipeline_retained_log_bytes{pipeline="y", source="s"}', values: '1e6x60'}
    alert_rule_test:
      - eval_time: 55m
        alertname: MillracePipelineFailed
        exp_alerts:
          - exp_labels: {severity: critical, pipeline: x}
            exp_annotations:
              summary: Pipeline x has failed.
              description: millrace pipeline status x names the cause and the fix.
      - eval_time: 40m
        alertname: MillracePipelineNotStreaming
        exp_alerts:
          - exp_labels: {severity: warning, pipeline: x}
            exp_annotations:
              summary: Pipeline x has been starting, degraded or paused for 30 minutes.
              description: millrace pipeline status x names the cause and the fix.
      - eval_time: 40m
        alertname: MillraceConfirmationWaits
        exp_alerts:
          - exp_labels: {severity: critical, pipeline: x, target: t}
            exp_annotations:
              summary: A repair of t in pipeline x waits for a confirmation.
              description: The copy may be the only place with these rows. millrace pipeline status x shows them, and both answers.
      - eval_time: 40m
        alertname: MillraceEventsMissed
        exp_alerts:
          - exp_labels: {severity: critical, pipeline: x, target: t}
            exp_annotations:
              summary: Target t of pipeline x has missed changes.
              description: No repair brings them back. millrace pipeline status x lists the incident.
      - eval_time: 40m
        alertname: MillraceRowsRepaired
        exp_alerts:
          - exp_labels: {severity: warning, pipeline: x, target: t, effect: deleted}
            exp_annotations:
              summary: Repairs of pipeline x have deleted rows in t.
              description: If no incident explains that, another program writes to the copy.
      - eval_time: 40m
        alertname: MillraceStoppedSourceRetains
        exp_alerts:
          - exp_labels: {severity: warning, pipeline: x, source: s}
            exp_annotations:
              summary: PostgreSQL keeps over 10 GB of its log for pipeline x, whose source does not run.
              description: The server's disk may fill. Resume the pipeline, or delete it with --clean.

package api

import (
	"context"
	"net/http"
	"net/url"
)

// RowTrace answers GET /millrace/v1/pipelines/{name}/trace. It has keys and the texts of errors.
type RowTrace struct {
	// Rows has one entry for each source and schema that has the table.
	Rows []TracedRow `json:"rows"`
}

// Presence says whether the source has a row now.
type Presence string

// The results of the lookup at the source.
const (
	RowPresent         Presence = "present"
	RowAbsent          Presence = "absent"
	RowPresenceUnknown Presence = "unknown"
)

// TracedRow follows one row of one source to all targets.
type TracedRow struct {
	Source string `json:"source"`
	// Table is the name at the source, as schema.name. Key is as in id=17, if the columns are known.
	Table    string   `json:"table"`
	Key      string   `json:"key"`
	AtSource Presence `json:"at_source" enum:"present,absent,unknown"`
	// Targets sums up the row's present state in each target, even if Kafka has no change of it.
	Targets []Verdict `json:"targets"`
	// Changes are the latest changes in Kafka, oldest first.
	Changes []TracedChange `json:"changes"`
	// Search is nil if Kafka was not searched.
	Search *TraceSearch `json:"search,omitempty"`
	// Notes say what the trace could not examine.
	Notes []string `json:"notes,omitempty"`
}

// SearchEnd is the reason why a search has gone no further back.
type SearchEnd string

// The ends of a search. With SearchedAll, Kafka has deleted nothing of the topic.
const (
	SearchedAll       SearchEnd = "start"
	SearchedRetention SearchEnd = "retention"
	SearchedChanges   SearchEnd = "changes"
	SearchedLimit     SearchEnd = "limit"
)

// TraceSearch describes the backward search of a source's topic.
type TraceSearch struct {
	End SearchEnd `json:"end" enum:"start,retention,changes,limit"`
	// SinceUnixMS is the time of the oldest searched record, or 0 if there was none.
	SinceUnixMS int64 `json:"since_unix_ms,omitempty"`
	Records     int64 `json:"records"`
	Bytes       int64 `json:"bytes"`
}

// TracedChange is one change of a row, with its verdict for each target.
type TracedChange struct {
	AtUnixMS int64  `json:"at_unix_ms"`
	Op       string `json:"op" enum:"insert,update,delete"`
	Origin   string `json:"origin" enum:"log,load,reload"`
	// Columns names the changed columns of an update, if they are known.
	Columns []string `json:"columns,omitempty"`
	// Topic and Offset locate the change in Kafka.
	Topic   string    `json:"topic"`
	Offset  int64     `json:"offset"`
	Targets []Verdict `json:"targets"`
}

// VerdictState says what has become of a change or row in one target.
type VerdictState string

// The states of a Verdict.
const (
	VerdictDelivered VerdictState = "delivered"
	VerdictFiltered  VerdictState = "filtered"
	VerdictRejected  VerdictState = "rejected"
	VerdictSkipped   VerdictState = "skipped"
	VerdictWaiting   VerdictState = "waiting"
	// VerdictAbsent means that neither the source nor the searched records have the row.
	VerdictAbsent  VerdictState = "absent"
	VerdictUnknown VerdictState = "unknown"
)

// VerdictCause names the setting, step or obstacle behind a VerdictState.
type VerdictCause string

// The causes of filtered, rejected and skipped changes.
const (
	CausePipelineTables VerdictCause = "pipeline-tables"
	CauseTargetTables   VerdictCause = "target-tables"
	CauseOrigins        VerdictCause = "origins"
	CauseWhen           VerdictCause = "when"
	CauseStep           VerdictCause = "step"
	CauseTarget         VerdictCause = "target"
	CauseOtherReload    VerdictCause = "other-reload"
	CauseBeforeTarget   VerdictCause = "before-target"
)

// The causes of waiting changes.
const (
	CauseBacklog        VerdictCause = "backlog"
	CauseLoad           VerdictCause = "load"
	CausePause          VerdictCause = "pause"
	CauseSuspendedTable VerdictCause = "suspended-table"
	CauseSuspendedRow   VerdictCause = "suspended-row"
	CauseStepQueue      VerdictCause = "step-queue"
	CauseOutage         VerdictCause = "outage"
)

// Verdict is the fate of a change or row in one target.
type Verdict struct {
	Target string       `json:"target"`
	State  VerdictState `json:"state" enum:"delivered,filtered,rejected,skipped,waiting,absent,unknown"`
	// Cause is one of the constants of VerdictCause, or empty.
	Cause VerdictCause `json:"cause,omitempty"`
	// Step labels the step, as in "step 1 of warehouse", if one is the cause.
	Step string `json:"step,omitempty"`
	// Reason explains the state to users. It can be empty for a delivered change.
	Reason string `json:"reason,omitempty"`
	// Delivery is set while the target's recent deliveries have the change.
	Delivery *Delivery `json:"delivery,omitempty"`
}

// DeliveryOutcome is the result of the latest attempt to deliver a row.
type DeliveryOutcome string

// The outcomes of a Delivery.
const (
	DeliveryAccepted DeliveryOutcome = "delivered"
	// DeliveryOmitted means that a setting of the target has left the row out.
	DeliveryOmitted DeliveryOutcome = "omitted"
	// DeliveryRetrying means that the receiver was busy or unavailable.
	DeliveryRetrying DeliveryOutcome = "retrying"
	DeliveryRejected DeliveryOutcome = "rejected"
	DeliverySkipped  DeliveryOutcome = "skipped"
)

// Delivery describes the attempts to give one change to a receiver of events.
type Delivery struct {
	// AtUnixMS is the time of the latest result.
	AtUnixMS int64  `json:"at_unix_ms"`
	Table    string `json:"table"`
	// Key names the row as the receiver gets it, as in id=17. It is empty for a row without a key.
	Key string `json:"key"`
	// Transaction is the id of a whole transaction. Key then names it too, and Table is its first table.
	Transaction string          `json:"transaction,omitempty"`
	Outcome     DeliveryOutcome `json:"outcome" enum:"delivered,omitted,retrying,rejected,skipped"`
	Attempts    int             `json:"attempts"`
	Answer      string          `json:"answer,omitempty"`
	// Topic and Offset locate the change in Kafka.
	Topic  string `json:"topic"`
	Offset int64  `json:"offset"`
}

// Deliveries answers GET /millrace/v1/pipelines/{name}/deliveries.
type Deliveries struct {
	Targets []TargetDeliveries `json:"targets"`
}

// TargetDeliveries has the recent deliveries of one target of events.
type TargetDeliveries struct {
	Target string `json:"target"`
	// Deliveries are those of the present tasks, newest first. A busy target lists a sample of its
	// successes.
	Deliveries []Delivery `json:"deliveries"`
	// Trouble says why the target is paused, or accepts nothing now.
	Trouble string `json:"trouble,omitempty"`
	// Notes name the tasks whose deliveries are missing.
	Notes []string `json:"notes,omitempty"`
}

// TraceRow follows a row to all targets. key is the key's value, or a label as in
// Delivery.Key. An empty source means all sources.
func (c *Client) TraceRow(ctx context.Context, pipeline, source, table, key string) (out *RowTrace, err error) {
	query := url.Values{"table": {table}, "key": {key}}
	if source != "" {
		query.Set("source", source)
	}
	err = c.Do(ctx, http.MethodGet, pipelinePath(pipeline)+"/trace?"+query.Encode(), nil, &out)
	return out, err
}

// Deliveries lists the recent deliveries of a target of events. An empty target means all of them.
func (c *Client) Deliveries(ctx context.Context, pipeline, target string) (out *Deliveries, err error) {
	path := pipelinePath(pipeline) + "/deliveries?" + url.Values{"target": {target}}.Encode()
	err = c.Do(ctx, http.MethodGet, path, nil, &out)
	return out, err
}

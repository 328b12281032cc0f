package api

// PipelineSpec defines a pipeline. It is the body of requests, and the content of a pipeline's file.
// Its table patterns have the form table or schema.table, where * matches any text.
type PipelineSpec struct {
	// Name is the name, with 1 to 63 ASCII letters, digits, - and _.
	Name string `json:"pipeline" yaml:"pipeline"`
	// Sources are the systems that the pipeline reads.
	Sources []PipelineSource `json:"sources" yaml:"sources"`
	// Tables are the patterns of the tables to copy. Empty means all.
	Tables []string `json:"tables,omitempty" yaml:"tables,omitempty"`
	// Exclude has the patterns of the tables to leave out.
	Exclude []string `json:"exclude,omitempty" yaml:"exclude,omitempty"`
	// Paused lists the tables, as schema.table, whose changes wait in Kafka.
	Paused []string `json:"paused,omitempty" yaml:"paused,omitempty"`
	// Routes give tables other names in the targets. The first matching route applies.
	Routes []PipelineRoute `json:"routes,omitempty" yaml:"routes,omitempty"`
	// ShardColumn adds a key column with each row's origin, so that tables can share a target table.
	ShardColumn string `json:"shard_column,omitempty" yaml:"shard_column,omitempty"`
	// Steps change the rows, in order, for all targets.
	Steps []PipelineStep `json:"steps,omitempty" yaml:"steps,omitempty"`
	// Protect lists columns, as TABLE.COLUMN, whose values must not leave their source unchanged. A row
	// waits if the steps do not mask them. TABLE.COLUMN/MEMBER names a member of a document.
	Protect []string `json:"protect,omitempty" yaml:"protect,omitempty"`
	// OnNew is the policy for tables and columns that Approved lacks. The default is copy.
	OnNew string `json:"on_new,omitempty" yaml:"on_new,omitempty" enum:"copy,hold"`
	// Approved lists, with on_new: hold, the columns of each schema.table that may be copied.
	Approved map[string][]string `json:"approved,omitempty" yaml:"approved,omitempty"`
	// Enums says whether steps on whole messages and audit logs see the names of MySQL's ENUM and SET
	// values. The default is names.
	Enums string `json:"enums,omitempty" yaml:"enums,omitempty" enum:"names,numbers"`
	// Targets are the systems that the pipeline writes to.
	Targets []PipelineTarget `json:"targets" yaml:"targets"`
	// Reports are the targets of the rows that the functions among Targets report. They get the table
	// NAME_reports, through the pipeline NAME-reports.
	Reports []PipelineTarget `json:"reports,omitempty" yaml:"reports,omitempty"`
	// Verify sets the comparison and repair in the background.
	Verify *VerifySettings `json:"verify,omitempty" yaml:"verify,omitempty"`
	// Retention is how long Kafka keeps delivered records, such as 24h. With off, that is the
	// brokers' default retention. The default is an hour if all sources are databases, and
	// otherwise off.
	Retention string `json:"retention,omitempty" yaml:"retention,omitempty"`
	// MaxBacklog is the size of the records that may wait in Kafka for one target, before
	// compression. Their source then waits. The default is 10GB.
	MaxBacklog string `json:"max_backlog,omitempty" yaml:"max_backlog,omitempty"`
	// ConfirmCalls makes a MySQL or PostgreSQL source wait for pipeline confirm before it reloads a table
	// with more rows through a function, as after a schema change. 0 means never.
	ConfirmCalls int64 `json:"confirm_calls,omitempty" yaml:"confirm_calls,omitempty"`
}

// PipelineSource is a system that a pipeline reads.
type PipelineSource struct {
	// Name is necessary if there are several sources.
	Name string `json:"name,omitempty" yaml:"name,omitempty"`
	// URL is the address of the system, with its login.
	URL string `json:"url" yaml:"url"`
	// Config overrides keys of the connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
	// Table names the table of a source of plain records, such as files or a queue.
	Table string `json:"table,omitempty" yaml:"table,omitempty"`
	// Key lists the key columns of that table. A later record replaces the row with the same key.
	Key []string `json:"key,omitempty" yaml:"key,omitempty"`
	// Columns declares columns by their names, as TYPE or TYPE from PLACE. The others are inferred.
	Columns map[string]string `json:"columns,omitempty" yaml:"columns,omitempty"`
	// Complete declares which delivery is the whole table: all files or pages together, or the newest
	// file. Rows that it lacks leave the copies.
	Complete string `json:"complete,omitempty" yaml:"complete,omitempty" enum:"all,newest"`
	// Context says where applications write the context of their transactions, such as the user.
	Context *PipelineContext `json:"context,omitempty" yaml:"context,omitempty"`
}

// PipelineContext says where a database has the context of transactions. It needs Table or Prefix.
type PipelineContext struct {
	// Table names a table. A row that a transaction inserts or updates there is its context.
	Table string `json:"table,omitempty" yaml:"table,omitempty"`
	// Prefix selects the messages of PostgreSQL's pg_logical_emit_message that are contexts.
	Prefix string `json:"prefix,omitempty" yaml:"prefix,omitempty"`
	// Exclude lists the columns or members that are left out of the context.
	Exclude []string `json:"exclude,omitempty" yaml:"exclude,omitempty"`
}

// PipelineTarget is a system that a pipeline writes to. It has one of URL, Function and Class.
type PipelineTarget struct {
	// Name is necessary if there are several targets.
	Name string `json:"name,omitempty" yaml:"name,omitempty"`
	// URL is the address of the system. A target has one of URL, Function and Class.
	URL string `json:"url,omitempty" yaml:"url,omitempty"`
	// Function names a deployed function that gets the changes. Its results are discarded.
	Function string `json:"function,omitempty" yaml:"function,omitempty"`
	// Class names any other sink, such as a Kafka Connect plugin, with its keys in Config.
	Class string `json:"class,omitempty" yaml:"class,omitempty"`
	// Tables are the patterns of the tables that the target gets. Empty means all.
	Tables []string `json:"tables,omitempty" yaml:"tables,omitempty"`
	// Steps run after the pipeline's steps, for this target only.
	Steps []PipelineStep `json:"steps,omitempty" yaml:"steps,omitempty"`
	// When is a CEL condition on each change. Only targets of events can have one.
	When string `json:"when,omitempty" yaml:"when,omitempty"`
	// Origins selects the changes that a target of events gets: log, load and reload.
	Origins []string `json:"origins,omitempty" yaml:"origins,omitempty"`
	// Format gives a target of events Debezium's envelope instead of Canal JSON: debezium-json with the
	// schema in each message, or debezium-payload without it. An edit applies to later messages.
	Format string `json:"format,omitempty" yaml:"format,omitempty" enum:"debezium-json,debezium-payload"`
	// Truncations says whether a target of events gets a message when a table is truncated. The default
	// is send. A function gets one only with this key; without it, the status reports the truncation.
	Truncations string `json:"truncations,omitempty" yaml:"truncations,omitempty" enum:"send,omit"`
	// OnError is as in a step, for the rows on which a target of events fails.
	OnError string `json:"on_error,omitempty" yaml:"on_error,omitempty" enum:"suspend-table,suspend-row"`
	// OrderBy is as in a step, for Function and for an HTTP target.
	OrderBy []string `json:"order_by,omitempty" yaml:"order_by,omitempty"`
	// Per is change by default. With transaction, Function gets all selected changes of a source's
	// transaction in one call.
	Per string `json:"per,omitempty" yaml:"per,omitempty" enum:"change,transaction"`
	// Schema is the PostgreSQL schema or Iceberg namespace of all tables.
	Schema string `json:"schema,omitempty" yaml:"schema,omitempty"`
	// Shape is mirror by default, which has the current rows. soft-delete also keeps deleted rows, and
	// history all versions.
	Shape string `json:"shape,omitempty" yaml:"shape,omitempty" enum:"mirror,soft-delete,history"`
	// For is the purpose of the copies, which chooses their types.
	For string `json:"for,omitempty" yaml:"for,omitempty" enum:"application,analytics"`
	// Types overrides the types of the copies. A key is table.column, where * matches any text, or else
	// a type of the source, such as tinyint(1). The value is a type of the target.
	Types map[string]string `json:"types,omitempty" yaml:"types,omitempty"`
	// Layout sorts and partitions the copies in a warehouse or lake. Its keys are table patterns.
	Layout map[string]TableLayout `json:"layout,omitempty" yaml:"layout,omitempty"`
	// OnDrop is the policy for tables and columns that the source drops. The default is keep, and
	// drop for an application.
	OnDrop string `json:"on_drop,omitempty" yaml:"on_drop,omitempty" enum:"keep,drop"`
	// OnMisfit is the policy for a value that the copy's column cannot hold, such as the date 1985-00-00.
	// By default its row waits. With replace, the copy gets the nearest value, or NULL, except in
	// a key.
	OnMisfit string `json:"on_misfit,omitempty" yaml:"on_misfit,omitempty" enum:"wait,replace"`
	// OnExisting is the policy for tables with rows that Millrace has not written. The default is
	// refuse.
	OnExisting string `json:"on_existing,omitempty" yaml:"on_existing,omitempty" enum:"refuse,replace,adopt"`
	// TakeOver lets the pipeline overwrite tables of another pipeline, or of an application after a
	// cut-over. The plan and the status name the tokens. Each works once for a table, and a new one
	// loads the target again.
	TakeOver []string `json:"take_over,omitempty" yaml:"take_over,omitempty"`
	// Config overrides keys of the connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
}

// TableLayout is the physical order of a copy.
type TableLayout struct {
	// OrderBy lists the columns by which the rows are sorted.
	OrderBy []string `json:"order_by,omitempty" yaml:"order_by,omitempty"`
	// PartitionBy is a column, or a function of one such as month(created_at).
	PartitionBy string `json:"partition_by,omitempty" yaml:"partition_by,omitempty"`
}

// PipelineRoute names the target of the tables that match From. The first matching route applies.
type PipelineRoute struct {
	// From is the pattern of the tables.
	From string `json:"from" yaml:"from"`
	// To may contain ${table}, ${schema}, ${source}, and $1 to $9 for the wildcards of From.
	To string `json:"to" yaml:"to"`
	// Source limits the route to the source with this name.
	Source string `json:"source,omitempty" yaml:"source,omitempty"`
	// Target limits the route to the target with this name.
	Target string `json:"target,omitempty" yaml:"target,omitempty"`
}

// PipelineStep changes rows with one of a CEL mapping, a deployed function, a join and a sum.
type PipelineStep struct {
	// Mapping is a CEL expression. A step has one of Mapping, Function, Join and Sum.
	Mapping string `json:"mapping,omitempty" yaml:"mapping,omitempty"`
	// Function names a deployed function.
	Function string `json:"function,omitempty" yaml:"function,omitempty"`
	// Join adds the columns or rows of other tables to a table.
	Join *PipelineJoin `json:"join,omitempty" yaml:"join,omitempty"`
	// Sum counts and sums the rows of a table by group.
	Sum *PipelineSum `json:"sum,omitempty" yaml:"sum,omitempty"`
	// Tables are the patterns of the tables that pass through the step. Empty means all.
	Tables []string `json:"tables,omitempty" yaml:"tables,omitempty"`
	// OnError says what a failed row suspends: its table (suspend-table, the default), or only itself
	// (suspend-row).
	OnError string `json:"on_error,omitempty" yaml:"on_error,omitempty" enum:"suspend-table,suspend-row"`
	// OrderBy lists columns. A function gets the changes of a table that have equal values in them one
	// after another. The changes of one row always keep their order.
	OrderBy []string `json:"order_by,omitempty" yaml:"order_by,omitempty"`
	// OnSlow selects the tables that wait for a slow function: all (wait), or only the slow table, in Kafka
	// (queue). The default is queue for a function with --max auto, and otherwise wait.
	OnSlow string `json:"on_slow,omitempty" yaml:"on_slow,omitempty" enum:"wait,queue"`
	// OwnConnector runs the step in a connector of its own, although it could run inside a source or
	// target. Its input then passes Kafka, and so do the values that it masks.
	OwnConnector bool `json:"own_connector,omitempty" yaml:"own_connector,omitempty"`
	// Config has further keys of a transform connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
}

// PipelineJoin extends the rows of a table with rows of other tables.
type PipelineJoin struct {
	// Table is the root table, which the result replaces.
	Table string `json:"table" yaml:"table"`
	// With has the other tables, by the name that their columns get in the result.
	With map[string]JoinPart `json:"with" yaml:"with"`
}

// JoinPart is a table whose rows a join adds.
type JoinPart struct {
	// Table is the table whose rows are added.
	Table string `json:"table" yaml:"table"`
	// On lists pairs of equal columns, as OWN_COLUMN=PART_COLUMN, separated by commas.
	On string `json:"on" yaml:"on"`
	// As is columns by default, which adds NAME_COLUMN for each column. object adds the row as the
	// JSON column NAME, and list all matching rows.
	As string `json:"as,omitempty" yaml:"as,omitempty" enum:"columns,object,list"`
	// Columns are those that the result gets. For an object or a list, empty means all.
	Columns []string `json:"columns,omitempty" yaml:"columns,omitempty"`
	// Missing says what happens to a root without a match: null, the default, keeps it, and drop
	// leaves it out.
	Missing string `json:"missing,omitempty" yaml:"missing,omitempty" enum:"null,drop"`
}

// PipelineSum counts and sums the rows of a table by group, into a new table.
type PipelineSum struct {
	// Table is the table whose rows are counted.
	Table string `json:"table" yaml:"table"`
	// By lists the columns that form a group.
	By []string `json:"by" yaml:"by"`
	// Columns are summed, each into sum_COLUMN.
	Columns []string `json:"columns,omitempty" yaml:"columns,omitempty"`
	// Into names the new table. It is totals by default.
	Into string `json:"into,omitempty" yaml:"into,omitempty"`
}

// The roles of a pipeline's connectors.
const (
	RoleSource = "source"
	RoleStep   = "step"
	RoleTarget = "target"
)

// Pipeline describes a stored pipeline, without its secrets.
type Pipeline struct {
	Spec       PipelineSpec        `json:"spec"`
	ID         string              `json:"id"`
	Connectors []PipelineConnector `json:"connectors"`
	// Leftovers are the objects of replaced connectors that a change could not remove.
	Leftovers []Leftover `json:"leftovers,omitempty"`
	// Calls, in the response to a reload, has the rows that go through functions again.
	Calls []PlannedCalls `json:"calls,omitempty"`
}

// PipelineConnector is a connector of a pipeline.
type PipelineConnector struct {
	Name string `json:"name"`
	Role string `json:"role" enum:"source,step,target"`
	// Part is the name of the source or target in the spec. A step has the name of its source.
	Part string `json:"part"`
}

// Pipelines answers GET /millrace/v1/pipelines.
type Pipelines struct {
	Pipelines []PipelineSummary `json:"pipelines"`
}

// PipelineSummary is a pipeline with a digest of its status.
type PipelineSummary struct {
	Pipeline Pipeline      `json:"pipeline"`
	State    PipelineState `json:"state"`
	Tables   int           `json:"tables"`
	Problems int           `json:"problems"`

	Digest PipelineDigest `json:"digest"`
}

// PipelineState sums up the connectors and tables of a pipeline.
type PipelineState string

// The states of a pipeline. Only a streaming pipeline has complete copies without known problems.
const (
	PipelineStarting  PipelineState = "starting"
	PipelineLoading   PipelineState = "loading"
	PipelineStreaming PipelineState = "streaming"
	PipelineDegraded  PipelineState = "degraded"
	PipelinePaused    PipelineState = "paused"
	PipelineFailed    PipelineState = "failed"
)

// PipelineStatus answers GET /millrace/v1/pipelines/{name}/status.
type PipelineStatus struct {
	Name     string            `json:"name"`
	State    PipelineState     `json:"state" enum:"starting,loading,streaming,degraded,paused,failed"`
	Tables   []PipelineTable   `json:"tables"`
	Problems []PipelineProblem `json:"problems"`
	// Notes count replaced values, and name the tables that are outside the promise of whole transactions.
	Notes []string `json:"notes"`
	// Incidents are the latest problems and automatic actions, oldest first.
	Incidents []Incident `json:"incidents,omitempty"`
	// SavedRows has the tables with rows that incidents have replaced, oldest first.
	SavedRows []SavedRows `json:"saved_rows,omitempty"`
	// Functions has the present work of the functions in steps and targets.
	Functions []PipelineFunction `json:"functions,omitempty"`
	// Backlogs has the targets that are behind, or are loading.
	Backlogs []PipelineBacklog `json:"backlogs,omitempty"`
	// SingleTasks has the running targets that write several sources with one task. Notes explains each.
	SingleTasks []SingleTask `json:"single_tasks,omitempty"`
	// Replays are the running replays.
	Replays []Replay `json:"replays,omitempty"`
	// Comparisons are the running comparisons and repairs.
	Comparisons []RunningComparison `json:"comparisons,omitempty"`
	// Actions says which actions apply to the pipeline.
	Actions *PipelineActions `json:"actions,omitempty"`
}

// SingleTask says why the sources of a pipeline are not spread over several tasks of a target.
type SingleTask struct {
	Target string `json:"target"`
	// Reason is one-writer, one-caller, not-parallel, mixed-versions, awaits-source, settling,
	// keyed-state, ordered-calls, capped-calls, rate-limit, uncounted-rows, capped-collection,
	// waiting-rows, sharded-cluster or unfinished-design.
	Reason string `json:"reason"`
}

// RunningComparison says where a comparison or a repair runs.
type RunningComparison struct {
	Node string `json:"node"`
	// Step describes the present work.
	Step string `json:"step"`
	// Fallback says why the leader does the work in place of a worker.
	Fallback string `json:"fallback,omitempty"`
}

// Incident is a problem of a pipeline, or an action of Millrace. Repeats within ten minutes are one incident.
type Incident struct {
	// Code is that of the problem, or else failure, reload, repair, repair-attempt, rows-saved,
	// skip, target-reload or undo.
	Code string `json:"code"`
	Part string `json:"part"`
	// Message is that of the first occurrence. Tables has the first ten tables.
	Message     string   `json:"message"`
	Tables      []string `json:"tables,omitempty"`
	Count       int      `json:"count"`
	BeganUnixMS int64    `json:"began_unix_ms"`
	// EndedUnixMS is 0 while the problem lasts.
	EndedUnixMS int64 `json:"ended_unix_ms,omitempty"`
	// QuietMS is the total time between occurrences. It does not count towards their duration.
	QuietMS int64 `json:"quiet_ms,omitempty"`
}

// The codes of incidents, beside those of findings.
const (
	IncidentFailure       = "failure"
	IncidentReload        = "reload"
	IncidentRepair        = "repair"
	IncidentRepairAttempt = "repair-attempt"
	IncidentRowsSaved     = "rows-saved"
	IncidentUndo          = "undo"
	IncidentSkip          = "skip"
	IncidentTargetReload  = "target-reload"
)

// TableDegraded is the state of a pipeline's table that has a finding, or that differs from its source.
const TableDegraded TableState = "degraded"

// PipelineTable is the state of one source table in one target.
type PipelineTable struct {
	// Source and Target are names in the spec.
	Source string `json:"source"`
	Target string `json:"target"`
	// Table is the name at the source, as schema.name.
	Table      string     `json:"table"`
	State      TableState `json:"state"`
	Cause      string     `json:"cause,omitempty"`
	RowsLoaded int64      `json:"rows_loaded"`
	Changes    int64      `json:"changes"`
	// LagMS is -1 if it is unknown.
	LagMS int64 `json:"lag_ms"`
	// Queued counts the changes that queue in Kafka for a slow step.
	Queued int64 `json:"queued,omitempty"`
	// ReloadedUnixMS is the end of the latest reload after the first load.
	ReloadedUnixMS int64 `json:"reloaded_unix_ms,omitempty"`
	// WholeTransactions is true while readers of the table see only whole transactions of the source.
	WholeTransactions bool        `json:"whole_transactions"`
	Proof             *TableProof `json:"proof,omitempty"`
	// RecentCheck is nil until the table changes, and while comparisons are off.
	RecentCheck *RecentCheck `json:"recent_check,omitempty"`
}

// The severities of a pipeline's problems. An error in a plan prevents the change.
const (
	SeverityError   = "error"
	SeverityWarning = "warning"
	SeverityNote    = "note"
)

// PipelineProblem is a problem in a plan or a status.
type PipelineProblem struct {
	Severity string `json:"severity" enum:"error,warning,note"`
	// Code is the kind of problem; see docs/reference/findings.md.
	Code string `json:"code,omitempty"`
	// Action is the part of Fix that a command of Millrace does.
	Action string `json:"action,omitempty"`
	// Field is the place in the spec that a plan's problem concerns, as in targets[0].url. The spec may
	// lack its last parts.
	Field string `json:"field,omitempty"`
	// Part is the name of the source or target in the spec.
	Part    string `json:"part"`
	Table   string `json:"table,omitempty"`
	Message string `json:"message"`
	Fix     string `json:"fix,omitempty"`
	// Keys describes the first rows that differ. Only users who may see records get it.
	Keys string `json:"keys,omitempty"`
	// Routine marks a plan's note that every such pipeline gets, and that needs no decision.
	Routine bool `json:"routine,omitempty"`
	// EndedTask is true if Message is the error of a failed task.
	EndedTask bool `json:"ended_task,omitempty"`
}

// The actions of a plan. PlanReload replaces all connectors, which then load all tables again.
const (
	PlanCreate    = "create"
	PlanChange    = "change"
	PlanReload    = "reload"
	PlanUnchanged = "unchanged"
)

// PipelinePlan predicts the effect of a spec.
type PipelinePlan struct {
	Name   string `json:"name"`
	Action string `json:"action" enum:"create,change,reload,unchanged"`
	// Changes are the differences from the stored spec, without secrets.
	Changes  []KeyChange       `json:"changes"`
	Tables   []PlannedTable    `json:"tables"`
	Problems []PipelineProblem `json:"problems"`
	// Calls has the existing rows that the change sends through functions.
	Calls []PlannedCalls `json:"calls,omitempty"`
}

// SurveyRequest asks for the tables of a new pipeline's source.
type SurveyRequest struct {
	Name   string         `json:"pipeline"`
	Source PipelineSource `json:"source"`
}

// PlannedTable is a source table with its copies.
type PlannedTable struct {
	Source string `json:"source"`
	Table  string `json:"table"`
	// Rows and Bytes are estimates. They are negative if unknown.
	Rows  int64 `json:"rows"`
	Bytes int64 `json:"bytes"`
	// ValueColumns are the columns outside the key, which a step can mask or omit.
	ValueColumns []string      `json:"value_columns,omitempty"`
	Copies       []PlannedCopy `json:"copies"`
}

// PlannedCopy is a table in a target.
type PlannedCopy struct {
	Target  string          `json:"target"`
	Name    string          `json:"name"`
	Exists  bool            `json:"exists"`
	Columns []PlannedColumn `json:"columns,omitempty"`
	// Load is true if the change loads all rows of the copy.
	Load bool `json:"load,omitempty"`
	// Repair is true if the change compares the copy instead, and writes the rows that differ.
	Repair bool `json:"repair,omitempty"`
	// Query reads the copy's current rows, in the target's language.
	Query string `json:"query,omitempty"`
}

// PlannedColumn is the type mapping of a column, before any step.
type PlannedColumn struct {
	Name       string `json:"name"`
	SourceType string `json:"source_type"`
	TargetType string `json:"target_type"`
	// Loss describes the copy's losses, such as values of the source that the target replaces.
	Loss string `json:"loss,omitempty"`
}

// TableAction is the body of POST /millrace/v1/pipelines/{name}/tables.
type TableAction struct {
	Action string `json:"action" enum:"add,remove,pause,resume,reload,approve"`
	// Table is schema.name, or a name that only one schema has.
	Table string `json:"table"`
	// DiscardWaiting lets remove give up the table's changes that a target still needs.
	DiscardWaiting bool `json:"discard_waiting,omitempty"`
	// Calls, in the response to add and reload, has the rows that go through functions.
	Calls []PlannedCalls `json:"calls,omitempty"`
}

// SyncRequest is the body of POST /millrace/v1/pipelines/{name}/sync.
type SyncRequest struct {
	// Token is 0 in the first request, and afterwards the token of the response.
	Token int64 `json:"token,omitempty"`
}

// PipelineSync says whether the targets have all changes that were committed before the first SyncRequest.
type PipelineSync struct {
	Token int64 `json:"token"`
	Done  bool  `json:"done"`
	// Obstacle is a problem that prevents success. With Final, only a user can remove it.
	Obstacle string `json:"obstacle,omitempty"`
	Final    bool   `json:"final,omitempty"`
	// Waiting describes the remaining work.
	Waiting    string `json:"waiting,omitempty"`
	RowsLoaded int64  `json:"rows_loaded"`
}

// DeletedPipeline answers DELETE /millrace/v1/pipelines/{name}.
type DeletedPipeline struct {
	Name      string     `json:"name"`
	Leftovers []Leftover `json:"leftovers"`
}

// Leftover is an object that outlives its connector, such as a topic or a replication slot.
type Leftover struct {
	Message string `json:"message"`
	Fix     string `json:"fix"`
}

// ParkedRows answers GET /millrace/v1/pipelines/{name}/parked.
type ParkedRows struct {
	Rows []ParkedRow `json:"rows"`
}

// ParkedRow is a row on which a step has failed. It has no values besides the key.
type ParkedRow struct {
	// Step is empty for a table that its copy has suspended. No retry or skip applies to it.
	Step  string `json:"step"`
	Table string `json:"table"`
	Key   string `json:"key"`
	Cause string `json:"cause"`
	// WholeTable is true if all later changes of the table wait, and not only those of the key.
	WholeTable bool `json:"whole_table"`
	// Waiting counts the waiting messages, including the one that has failed. For a step inside
	// a sink it is 0, and Cause has the key.
	Waiting     int64 `json:"waiting"`
	SinceUnixMS int64 `json:"since_unix_ms"`
	// Slow is true if nothing has failed, and the table's changes queue for a slow step.
	Slow bool `json:"slow,omitempty"`
	// Target is the target for which the row waits, or SharedSteps.
	Target string `json:"target,omitempty"`
}

// SharedSteps stands for the target of a row that waits at a step before all targets. No target has this name.
const SharedSteps = "-"

// ParkedAction is the body of POST /millrace/v1/pipelines/{name}/parked.
type ParkedAction struct {
	// Action is retry, or skip to discard the changes that fail again.
	Action string `json:"action" enum:"retry,skip"`
	// Table, Key and Target limit the action. They are as in ParkedRow.
	Table  string `json:"table,omitempty"`
	Key    string `json:"key,omitempty"`
	Target string `json:"target,omitempty"`
}

package api

// PipelineSpec defines a pipeline. It is the body of requests, and the content of a pipeline's file.
// Its table patterns have the form table or schema.table, where * matches any text.
type PipelineSpec struct {
	Name    string           `json:"pipeline" yaml:"pipeline"`
	Sources []PipelineSource `json:"sources" yaml:"sources"`
	// Tables are the patterns of the tables to copy. Empty means all.
	Tables  []string `json:"tables,omitempty" yaml:"tables,omitempty"`
	Exclude []string `json:"exclude,omitempty" yaml:"exclude,omitempty"`
	// Paused lists the tables, as schema.table, whose changes wait in Kafka.
	Paused []string        `json:"paused,omitempty" yaml:"paused,omitempty"`
	Routes []PipelineRoute `json:"routes,omitempty" yaml:"routes,omitempty"`
	// ShardColumn adds a key column with each row's origin, so that tables can share a target table.
	ShardColumn string           `json:"shard_column,omitempty" yaml:"shard_column,omitempty"`
	Steps       []PipelineStep   `json:"steps,omitempty" yaml:"steps,omitempty"`
	Targets     []PipelineTarget `json:"targets" yaml:"targets"`
	Verify      *VerifySettings  `json:"verify,omitempty" yaml:"verify,omitempty"`
}

// PipelineSource is a database that a pipeline reads.
type PipelineSource struct {
	Name string `json:"name,omitempty" yaml:"name,omitempty"`
	URL  string `json:"url" yaml:"url"`
	// Config overrides keys of the connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
}

// PipelineTarget is a system that a pipeline writes to.
type PipelineTarget struct {
	Name string `json:"name,omitempty" yaml:"name,omitempty"`
	URL  string `json:"url" yaml:"url"`
	// Schema is the PostgreSQL schema or Iceberg namespace of all tables.
	Schema string `json:"schema,omitempty" yaml:"schema,omitempty"`
	Shape  string `json:"shape,omitempty" yaml:"shape,omitempty" enum:"mirror,soft-delete,history"`
	// OnDrop is the policy for tables and columns that the source drops.
	OnDrop string `json:"on_drop,omitempty" yaml:"on_drop,omitempty" enum:"keep,drop"`
	// OnExisting is the policy for tables with rows that Millrace has not written.
	OnExisting string `json:"on_existing,omitempty" yaml:"on_existing,omitempty" enum:"refuse,replace"`
	// Config overrides keys of the connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
}

// PipelineRoute names the target of the tables that match From. The first matching route applies.
type PipelineRoute struct {
	From string `json:"from" yaml:"from"`
	// To may contain ${table}, ${schema}, ${source}, and $1 to $9 for the wildcards of From.
	To string `json:"to" yaml:"to"`
	// Source and Target limit the route to one source or target.
	Source string `json:"source,omitempty" yaml:"source,omitempty"`
	Target string `json:"target,omitempty" yaml:"target,omitempty"`
}

// PipelineStep changes records with either a CEL mapping or a deployed function.
type PipelineStep struct {
	Mapping  string `json:"mapping,omitempty" yaml:"mapping,omitempty"`
	Function string `json:"function,omitempty" yaml:"function,omitempty"`
	// Tables are the patterns of the tables that pass through the step. Empty means all.
	Tables []string `json:"tables,omitempty" yaml:"tables,omitempty"`
	// Config has further keys of a transform connector.
	Config map[string]string `json:"config,omitempty" yaml:"config,omitempty"`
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
}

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
	// WholeTransactions is true while readers of the table see only whole transactions of the source.
	WholeTransactions bool        `json:"whole_transactions"`
	Proof             *TableProof `json:"proof,omitempty"`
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
	// Part is the name of the source or target in the spec.
	Part    string `json:"part"`
	Table   string `json:"table,omitempty"`
	Message string `json:"message"`
	Fix     string `json:"fix,omitempty"`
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
}

// PlannedColumn is the type mapping of a column, before any step.
type PlannedColumn struct {
	Name       string `json:"name"`
	SourceType string `json:"source_type"`
	TargetType string `json:"target_type"`
	// Loss names the values that the target cannot store.
	Loss string `json:"loss,omitempty"`
}

// TableAction is the body of POST /millrace/v1/pipelines/{name}/tables.
type TableAction struct {
	Action string `json:"action" enum:"add,remove,pause,resume,reload"`
	// Table is schema.name, or a name that only one schema has.
	Table string `json:"table"`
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

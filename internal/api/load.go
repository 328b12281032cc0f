package api

// FunctionLoad is the present work of a function, in one task or summed over several.
type FunctionLoad struct {
	// Backlog counts the unfinished changes, in memory and in Kafka.
	Backlog int64 `json:"backlog"`
	// SuspendedTables wait behind a failure in a target. Backlog does not count their changes.
	SuspendedTables []string `json:"suspended_tables,omitempty"`
	// CallsInFlight counts the changes that the function is handling.
	CallsInFlight int `json:"calls_in_flight"`
	// Instances has the number of instances by the id of their worker.
	Instances map[string]int `json:"instances"`
	// InstancesWanted is the number of instances that the backlog could use.
	InstancesWanted int `json:"instances_wanted"`
	// Concurrency is the number of changes that one instance handles at a time, if it declares one.
	Concurrency int `json:"concurrency,omitempty"`
	// Limit names the limit that delays changes: order, service, calls, rate, instances, workers or
	// state. Cause describes it, and Fix says how to lift it.
	Limit string `json:"limit,omitempty"`
	Cause string `json:"cause,omitempty"`
	Fix   string `json:"fix,omitempty"`
}

// PipelineFunction is the work of a function in one step or target of a pipeline.
type PipelineFunction struct {
	// Function is empty for a program that is not deployed, and for an HTTP target.
	Function string `json:"function"`
	// Step is a step's label, such as "step 2", or the name of a target.
	Step string       `json:"step"`
	Load FunctionLoad `json:"load"`
}

// WaitingTable describes the changes of a table that have not passed a step yet.
type WaitingTable struct {
	// Table is schema.name. It is empty if the whole task waits.
	Table   string `json:"table"`
	Changes int64  `json:"changes"`
	// LagMS is the age of the oldest change.
	LagMS int64 `json:"lag_ms"`
	// Slow is true if the changes queue in Kafka because the step is slow, and none has failed.
	Slow bool `json:"slow,omitempty"`
}

// PlannedCalls predicts the existing rows that a change sends through a function.
type PlannedCalls struct {
	// Function and Step are as in PipelineFunction.
	Function string   `json:"function"`
	Step     string   `json:"step"`
	Tables   []string `json:"tables"`
	// Rows is an estimate. It leaves out the tables in Uncounted, whose size is unknown.
	Rows      int64    `json:"rows"`
	Uncounted []string `json:"uncounted,omitempty"`
	// Again is the part of Rows from tables that the function has had before.
	Again int64 `json:"again"`
	// AtMost is true if a filter or a repair can spare the function some of the rows.
	AtMost bool `json:"at_most,omitempty"`
	// Message says all this in words.
	Message string `json:"message"`
}

// The purposes for which a function runs outside of tasks.
const (
	PurposeComparisons = "comparisons"
	PurposePreviews    = "previews"
	PurposeTrials      = "trials"
)

// Add adds the counts of another usage, and takes its name and version.
func (u *FunctionUsage) Add(more FunctionUsage) {
	u.Name, u.Version = more.Name, more.Version
	u.Instances += more.Instances
	u.Invocations += more.Invocations
	u.RecordsIn += more.RecordsIn
	u.RecordsOut += more.RecordsOut
	u.BytesIn += more.BytesIn
	u.BytesOut += more.BytesOut
	u.BusySeconds += more.BusySeconds
	u.RecordErrors += more.RecordErrors
	u.Crashes += more.Crashes
	u.ColdStarts += more.ColdStarts
	u.Restarts += more.Restarts
	u.GigabyteSeconds += more.GigabyteSeconds
	u.CPUSeconds += more.CPUSeconds
	u.ThrottledSeconds += more.ThrottledSeconds
}

package connectors

import (
	"errors"

	"github.com/millrace/millrace/connectors/configdef"
)

// Finding is a problem that leaves a task's output incomplete or wrong while the task keeps running, such as a table
// that the user may not read. The status of the connector shows it until the task withdraws it.
type Finding struct {
	// Table is the affected table, as schema.name. It is empty if the problem affects all tables.
	Table string
	// Message states the problem and its cause. It names the table, so that it can be read alone.
	Message string
	// Fix says how to solve the problem, as a statement or a config key where possible. With an
	// Action it says only what the user must do besides, and may be empty.
	Fix string
	// PipelineFix, if set, replaces Fix in a pipeline. It is for a fix that differs there by more than
	// the name of a key.
	PipelineFix string `json:",omitempty"`
	// Mentions has the config keys that these texts name. WithMessage and WithFix set it.
	Mentions configdef.Mentions `json:",omitzero"`
	// Code is the kind of problem. Programs decide by it, never by Message.
	Code Code `json:",omitempty"`
	// Action is the part of the fix that a command of Millrace does.
	Action Action `json:",omitempty"`
	// Source is the source connector that ActionReload addresses. The worker sets it.
	Source string `json:",omitempty"`
	// Routine marks a plan's note that every such pipeline gets, and that needs no decision.
	Routine bool `json:",omitempty"`
}

// WithMessage returns the finding with a formatted Message. Name a config key with a configdef.Ref.
func (f Finding) WithMessage(format string, args ...any) Finding {
	f.Message = f.Mentions.Sprintf(format, args...)
	return f
}

// WithFix is like WithMessage, for Fix.
func (f Finding) WithFix(format string, args ...any) Finding {
	f.Fix = f.Mentions.Sprintf(format, args...)
	return f
}

// Redact returns the finding after hide has removed the secrets from each text that can quote one.
func (f Finding) Redact(hide func(string) string) Finding {
	f.Message, f.Fix, f.PipelineFix = hide(f.Message), hide(f.Fix), hide(f.PipelineFix)
	f.Mentions = f.Mentions.Map(hide)
	return f
}

// Action is a fix that Millrace can do. Its command differs between plain connectors and pipelines,
// so a connector names the action and Millrace words it.
type Action string

// The actions. Their values are stored.
const (
	// ActionReload reads the finding's table again, after Fix. Table must be the name at the source.
	// Without a Table, it reads all tables again.
	ActionReload Action = "reload"
	// ActionExclude stops copying the finding's table. It is an alternative to Fix.
	ActionExclude Action = "exclude"
	// ActionReset discards the connector's position after Fix, so that it starts from the beginning.
	ActionReset Action = "reset"
)

// Diagnosis describes a problem in an external system, and its fix.
type Diagnosis struct {
	Message, Fix string
	Code         Code
}

// SetFindings replaces the findings of the named check. A task calls it after each run of the check, and without
// findings to withdraw the earlier ones. It is safe for concurrent use and never blocks.
func (tc TaskContext) SetFindings(check string, findings ...Finding) {
	if tc.Findings != nil {
		tc.Findings(check, findings)
	}
}

// NoteRefusal is for a sink that waits inside a call, to repeat a request that its target has refused. It
// keeps the call from counting as hanging, so a long wait must repeat it each second. Unlike Moved, it is
// no progress: the status shows the cause until the target accepts something. It never blocks.
func (tc TaskContext) NoteRefusal(cause error) {
	switch {
	case tc.Refused != nil:
		tc.Refused(cause)
	case tc.Moved != nil:
		tc.Moved()
	}
}

type coded struct {
	error
	code   Code
	action Action
}

func (c *coded) Unwrap() error { return c.error }

// WithCode marks an error that fails a task or suspends a table. The status shows the code, and
// words the action, which may be empty. It returns nil for nil.
func WithCode(err error, code Code, action Action) error {
	if err == nil {
		return nil
	}
	return &coded{err, code, action}
}

// CodeOf returns the outermost marks of WithCode in err. Both are empty if there are none.
func CodeOf(err error) (Code, Action) {
	if c, ok := errors.AsType[*coded](err); ok {
		return c.code, c.action
	}
	return "", ""
}

// TableMark is a special way in which a source treats a table.
type TableMark string

// The marks of tables. Their values are keys of the task's details in the REST API.
const (
	// MarkPolled is for a table that the source checks for changes, and then reloads.
	MarkPolled TableMark = "polled_tables"
	// MarkReloaded is for a table whose ordinary changes cause a reload.
	MarkReloaded TableMark = "reloaded_tables"
	// MarkReloadWaiting is for a table that waits for a repeated reload.
	MarkReloadWaiting TableMark = "reloads_waiting"
	// MarkHelper is for the working copy of an online schema change, which the source leaves out.
	MarkHelper TableMark = "helper_tables"
)

// MarkTables replaces the tables that have a mark, as schema.name. It keeps no reference to the
// slice, is safe for concurrent use and never blocks.
func (tc TaskContext) MarkTables(mark TableMark, tables []string) {
	if tc.Marks != nil {
		tc.Marks(mark, tables)
	}
}

// ReloadCommand stands for the command that reloads a finding's table, in a Fix. A source does not
// know its pipeline, so the status fills in the names.
const ReloadCommand = "millrace pipeline table reload PIPELINE TABLE"

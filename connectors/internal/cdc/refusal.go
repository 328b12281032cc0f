package cdc

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Refusal is a state of the server that prevents a start. Once the task runs, it is a finding.
type Refusal struct {
	Code connectors.Code
	// Key and Value are the setting that the validation blames.
	Key, Value string
	// Cause is a sentence without its full stop. Fix continues it, and may be empty.
	Cause, Fix string
	// Mentions has the keys that Cause and Fix name.
	Mentions configdef.Mentions
}

// Refusals are the results of a check.
type Refusals []*Refusal

// Add appends a refusal with a formatted cause, and returns it.
func (list *Refusals) Add(code connectors.Code, key, value, format string, args ...any) *Refusal {
	r := &Refusal{Code: code, Key: key, Value: value}
	r.Cause = r.Mentions.Sprintf(format, args...)
	*list = append(*list, r)
	return r
}

// Advise sets the fix.
func (r *Refusal) Advise(format string, args ...any) { r.Fix = r.Mentions.Sprintf(format, args...) }

// Finding returns the refusal as a finding of a table, or of all tables if table is empty.
func (r *Refusal) Finding(table string) connectors.Finding {
	return connectors.Finding{Code: r.Code, Table: table, Message: r.Cause, Fix: r.Fix, Mentions: r.Mentions}
}

// Problems returns the refusals as results of a validation.
func (list Refusals) Problems() (problems []configdef.Problem) {
	for _, r := range list {
		message := r.Cause
		if r.Fix != "" {
			message += "; " + r.Fix
		}
		problems = append(problems, configdef.Problem{
			Key: r.Key, Value: r.Value, Message: message + ".", Mentions: r.Mentions,
		})
	}
	return problems
}

// Err returns the refusals as an error with the code of the first one, or nil if there are none.
func (list Refusals) Err() error {
	if len(list) == 0 {
		return nil
	}
	return connectors.WithCode(configdef.AsError(list.Problems()), list[0].Code, "")
}

// PositionLost marks an error after which only a start from the beginning gives right copies.
func PositionLost(err error) error {
	return connectors.WithCode(err, connectors.CodePositionLost, connectors.ActionReset)
}

// Diagnoses collects the results of doctor.
type Diagnoses []connectors.Diagnosis

// Add appends a diagnosis with a formatted message.
func (list *Diagnoses) Add(code connectors.Code, fix, format string, args ...any) {
	*list = append(*list, connectors.Diagnosis{Code: code, Message: fmt.Sprintf(format, args...), Fix: fix})
}

// AddFindings appends the findings that a running task would report. No connector exists yet, so
// their actions have no command.
func (list *Diagnoses) AddFindings(findings []connectors.Finding) {
	for _, f := range findings {
		if f.Action == connectors.ActionExclude {
			f.Fix = strings.TrimPrefix(f.Fix+", or exclude the table", ", or ")
		}
		list.Add(f.Code, f.Fix, "%s.", f.Message)
	}
}

// Marker is TaskContext.MarkTables. It may be nil.
type Marker func(mark connectors.TableMark, tables []string)

// Report marks tables, and lists them in a task's details for people.
func (m Marker) Report(detail map[string]string, mark connectors.TableMark, tables []string) {
	if len(tables) > 0 {
		detail[string(mark)] = strings.Join(tables, ",")
	}
	if m != nil {
		m(mark, tables)
	}
}

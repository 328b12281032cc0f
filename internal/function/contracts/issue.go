package contracts

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
)

// Fault is a way in which a table breaks a contract. Later releases read its values.
type Fault string

// The faults.
const (
	// Missing means that the table lacks Column.
	Missing Fault = "missing"
	// Retyped means that Column has the kind Now, and no longer Was.
	Retyped Fault = "retyped"
	// Renamed means that the column Other has taken the place of Column.
	Renamed Fault = "renamed"
	// Bypasses means that the step gets the table only under its former name, Other.
	Bypasses Fault = "bypasses"
	// Twin means that the table bypasses the step, but has the columns of Other, which the step gets.
	// Other is empty if the table only has the masked Column.
	Twin Fault = "twin"
	// Exposed means that a result has a value of Column unchanged, in Other.
	Exposed Fault = "exposed"
)

// Issue is one fault of a table. Later releases read its JSON.
type Issue struct {
	Fault  Fault  `json:"fault"`
	Column string `json:"column,omitempty"`
	Other  string `json:"other,omitempty"`
	Was    Kind   `json:"was,omitempty"`
	Now    Kind   `json:"now,omitempty"`
	// Final means that no user can accept the issue.
	Final bool `json:"final,omitempty"`
}

func (i Issue) isAboutBypass() bool { return i.Fault == Twin || i.Fault == Bypasses }

// String describes an issue. It completes the sentence "Step 1 suspends table t: …".
func (i Issue) String() string {
	switch i.Fault {
	case Missing:
		return fmt.Sprintf("the table lacks column %s", i.Column)
	case Retyped:
		return fmt.Sprintf("the type of column %s has changed from %s to %s", i.Column, i.Was, i.Now)
	case Renamed:
		return fmt.Sprintf("the table has column %s in place of %s", i.Other, i.Column)
	case Bypasses:
		return fmt.Sprintf("the table was renamed from %s, so its rows would bypass the step", i.Other)
	case Twin:
		if i.Other == "" {
			return fmt.Sprintf("the table is new and has column %s, but its rows would bypass the step", i.Column)
		}
		return fmt.Sprintf("the table is new and has the columns of %s, but its rows would bypass the step", i.Other)
	case Exposed:
		return fmt.Sprintf("the value of column %s would pass unchanged, in %s", i.Column, placeName(i.Other))
	}
	return string(i.Fault)
}

func placeName(holder string) string {
	if holder == InHeaders {
		return "the message's key or headers"
	}
	return "column " + holder
}

// Describe joins the descriptions of a table's issues.
func Describe(issues []Issue) string {
	const listedMax = 5
	var texts []string
	for _, issue := range issues[:min(len(issues), listedMax)] {
		texts = append(texts, issue.String())
	}
	if len(issues) > listedMax {
		texts = append(texts, fmt.Sprintf("and %d more", len(issues)-listedMax))
	}
	return strings.Join(texts, "; ")
}

// Code returns the code of the problem that an issue causes.
func (i Issue) Code() connectors.Code {
	switch i.Fault {
	case Bypasses, Twin:
		return connectors.CodeTableUncovered
	case Exposed:
		return connectors.CodeValueExposed
	case Missing, Retyped, Renamed:
	}
	return connectors.CodeContractBroken
}

// IsAboutTable reports whether a code means that a whole table breaks a contract. It would not help
// to skip a row.
func IsAboutTable(code connectors.Code) bool {
	return code == connectors.CodeContractBroken || code == connectors.CodeTableUncovered
}

// IsHold reports whether a code is that of an issue.
func IsHold(code connectors.Code) bool {
	return IsAboutTable(code) || code == connectors.CodeValueExposed
}

// WaitsForStep reports whether a code means that a step has failed, or holds a table.
func WaitsForStep(code connectors.Code) bool { return code == connectors.CodeStepFails || IsHold(code) }

// Advice returns the ways out of a hold, or "" for another code.
func Advice(code connectors.Code, pipeline, table string) string {
	accept := shell.Command("millrace pipeline accept", pipeline, table)
	switch code { //nolint:exhaustive // the other codes are no holds
	case connectors.CodeContractBroken:
		return "The table's changes wait. Adapt the step, and any entry of protect, with millrace apply. If the " +
			"steps are right as they are, or you have deployed a corrected function, run " + accept
	case connectors.CodeTableUncovered:
		return "The table's changes wait. Add it to the tables of a step that fits it, or leave it out with " +
			shell.Command("millrace pipeline table remove", pipeline, table) + "\nTo copy it as it is, with " +
			"the values that steps hide in the other table, run " + accept
	case connectors.CodeValueExposed:
		return "The table's changes wait, and continue when the steps inside the source mask that value: " +
			"correct a mapping, or deploy or roll back a function. If it is in another column, and that column may " +
			"have such values from now on, run " + accept + "\nTo discard the row's change, run " +
			shell.Command("millrace pipeline suspended skip", pipeline, table)
	}
	return ""
}

package sqldb

import "github.com/millrace/millrace/connectors"

// ErrorRules interpret the errors of a driver.
type ErrorRules interface {
	Judge(err error) Verdict
	CauseOf(err error) Cause
	// Clash reports a row that was refused because of another one.
	Clash(err error) bool
	// ForeignKey reports whether a foreign key has rejected a change.
	ForeignKey(err error) bool
	// Unfilled reports whether the server has rejected rows of a shape because they lack a required column.
	Unfilled(err error, s *Shape) bool
	// Unfit returns the way out where the server refuses a table's definition for what it is: with too many columns, or
	// too large ones. Empty: the error has another cause.
	Unfit(err error) string
	// Explain puts an error of the driver into words, with the way out where there is one.
	Explain(err error) error
}

// Cause names the errors of DDL after which the sink tries another way.
type Cause uint8

// The causes.
const (
	OtherCause Cause = iota
	RowTooLarge
	InvalidDefault
	NoSchema
	Denied
	// NoConversion means that the server cannot convert between two types, whatever the values are.
	NoConversion
	// LockTimeout means that the statement has waited too long for another session.
	LockTimeout
)

// Verdict classifies an error of the server.
type Verdict uint8

// The verdicts.
const (
	// Lasting: a person has to act.
	Lasting Verdict = iota
	// Passing: it may go away by itself; connections that are lost are of this kind.
	Passing
	// Refused: values of a row are to blame; other rows may well pass.
	Refused
	// GaveWay: the transaction was rolled back, usually for another one's sake, and can be repeated at once.
	GaveWay
	// Outdated: the table is not as it was when it was looked at.
	Outdated
)

// RetriableIf marks an error as one that may pass.
func RetriableIf(passes bool, err error) error {
	if passes {
		return connectors.Retriable(err)
	}
	return err
}

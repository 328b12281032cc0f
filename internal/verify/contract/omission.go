package contract

// WholeTablesKey is the config key with which a pipeline asks a source for Omissions.
const WholeTablesKey = "stream.whole.tables"

// Omission tells targets of whole transactions that a source has left out changes. The source returns
// an *Omission as the Value of a record, in their place. The zero value means that the source has
// jumped in its log, so an open transaction never gets its rest.
type Omission struct {
	// Table is schema.table. Cause completes the sentence "A change of the table …".
	Transaction, Table, Cause string
}

// OmittedForLoad is the Cause for changes that a later read of the table replaces.
const OmittedForLoad = "is only in the table's load"

// These are the Causes for a row of a reload that a user, or errors.tolerance, has skipped. It has no
// transaction.
const (
	OmittedFromReload = "was skipped in a reload"
	ToleratedInReload = "has failed in a reload"
)

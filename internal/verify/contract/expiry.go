package contract

import "context"

// ExpiryReader is a sink task whose target can remove rows by their age.
type ExpiryReader interface {
	// ReadExpiry returns the present rules of a copy, or nil if nothing in it expires.
	ReadExpiry(ctx context.Context, config map[string]string, of ExpiringCopy) (*Expiry, error)
}

// ExpiringCopy names the copy whose rules a comparison needs.
type ExpiringCopy struct {
	// DB is nil for a scanned copy.
	DB            *Database
	Schema, Table string
	// Known lists the copy's columns whose values follow from a row of the source.
	Known []string
}

// Expiry describes the rules by which a target removes rows or values.
type Expiry struct {
	// Columns are those of ExpiringCopy.Known that the rules read.
	Columns []string
	// Expired returns the indexes of the rows that the target may have removed. A row has the values
	// of Columns, in the form of connectors.TableScanner. A condition on an unknown column counts as
	// met. Expired is nil if only values expire.
	Expired func(ctx context.Context, rows [][][]byte) ([]int, error)
	// Cleared lists the columns whose values expire while their row stays.
	Cleared []string
}

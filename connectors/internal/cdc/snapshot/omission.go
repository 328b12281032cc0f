package snapshot

import (
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The methods in this file are called on the stream's goroutine.

// omittedTables are the tables that already have their mark in a transaction.
type omittedTables[K Name] struct {
	transaction string
	tables      []K
}

func omissionRecord(o contract.Omission) record.Record {
	return record.Record{Partition: record.AnyPartition, Value: &o}
}

// MarksOmissions reports whether the stream must call MarkOmission. n may be nil.
func (n *Snapshot[K, P, T]) MarksOmissions() bool {
	return n != nil && n.announcer.isOn && n.announcer.Options.MarksOmissions
}

// MarkOmission notes in the stream's batch that a transaction may lack changes of a table, which
// only a load or reload covers.
func (n *Snapshot[K, P, T]) MarkOmission(id K, transaction string) {
	marked, b := &n.omitted, n.announcer.Batch()
	if marked.transaction != transaction {
		*marked = omittedTables[K]{transaction: transaction}
	}
	if slices.Contains(marked.tables, id) {
		return
	}
	marked.tables = append(marked.tables, id)
	o := contract.Omission{Transaction: transaction, Table: id.String(), Cause: contract.OmittedForLoad}
	b.Records, b.Size = append(b.Records, omissionRecord(o)), b.Size+cdc.EventBytes
}

// markJump begins the first batch after a jump in the log with an omission.
func (n *Snapshot[K, P, T]) markJump(b *cdc.Batch) {
	if n.at.Events.hasJumped && n.MarksOmissions() {
		n.at.Events.hasJumped = false
		b.Records = slices.Insert(b.Records, 0, omissionRecord(contract.Omission{}))
	}
}

// unnumbered returns the record that replaces a change whose row has no known number.
func unnumbered(c *record.ChangeEvent) record.Record {
	return omissionRecord(contract.Omission{
		Transaction: c.Source.Transaction(), Table: c.Table.Database + "." + c.Table.Name,
		Cause: "was replaced by a reload, because the table has no key",
	})
}

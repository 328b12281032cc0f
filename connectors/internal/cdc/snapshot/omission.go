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

// omissionMarks marks the transactions and the parts of the log whose changes the stream lacks.
type omissionMarks[K Name] struct {
	at        *Stored
	announcer *announcer[K]

	omitted omittedTables[K]
}

// MarksOmissions implements Snapshot.MarksOmissions.
func (n *omissionMarks[K]) MarksOmissions() bool {
	return n.announcer.isOn && n.announcer.Options.MarksOmissions
}

// MarkOmission implements Snapshot.MarkOmission.
func (n *omissionMarks[K]) MarkOmission(id K, transaction string) {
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
func (n *omissionMarks[K]) markJump(b *cdc.Batch) {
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

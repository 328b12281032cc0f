package whole

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

// Kind is the meaning of a message for transactions.
type Kind uint8

const (
	// Passive belongs to no transaction: a loaded row or a table event.
	Passive Kind = iota
	// Foreign is a change of a table that the target does not get.
	Foreign
	// Change is a change of one of the target's tables, or its omission.
	Change
	// Commit follows all changes of the earlier transactions.
	Commit
	// OvertakingCommit may precede changes of the earlier transactions.
	OvertakingCommit
	// LostLog means that the source continues at a later place.
	LostLog
)

// Message is a message of a stream, with the results of the target's steps and condition.
type Message struct {
	Kind               Kind
	Offset, TimeMS     int64
	Transaction, Table string
	Changes            []kafka.Fetched
	Order              dispatch.Order
	// Defect says why Changes is incomplete. It completes the sentence "The transaction …".
	Defect string
	// AwaitsLoad marks the omission of changes that the load of Table replaces.
	AwaitsLoad bool
}

// Limits bound the selected changes of a transaction.
type Limits struct{ Changes, Bytes int }

// Transaction has the selected changes of one transaction.
type Transaction struct {
	Stream, ID string
	TimeMS     int64
	Tables     []string
	// Changes and Order are empty unless the transaction is whole. Size counts all changes anyway.
	Changes []kafka.Fetched
	Order   dispatch.Order
	Size    Limits
	// Defect is the first one of its messages. IsCut is true if the reading has begun inside it.
	Defect            string
	IsTooLarge, IsCut bool
	// Unloaded is a table whose changes it may lack, because only a load has them.
	Unloaded string
	// Failure is the result of the latest call that has failed, or nil.
	Failure *Failure

	// A reading from resume on gets all of it. first and last are the offsets of its changes, and end is
	// that of the message which has ended it.
	resume, first, last, end int64
	calls                    calls
}

// IsWhole reports whether the function may get the transaction.
func (t *Transaction) IsWhole() bool {
	isComplete := t.Defect == "" && t.Unloaded == "" && !t.IsCut
	return isComplete && !t.IsTooLarge
}

func (t *Transaction) add(m *Message, limits Limits) {
	t.last = m.Offset
	if m.AwaitsLoad {
		t.Unloaded = m.Table
	} else if len(m.Changes) == 0 && m.Defect == "" {
		return
	}
	if !slices.Contains(t.Tables, m.Table) {
		t.Tables = append(t.Tables, m.Table)
	}
	if t.Defect == "" {
		t.Defect = m.Defect
	}
	t.Size.Changes += len(m.Changes)
	t.Size.Bytes += kafka.Size(m.Changes)
	t.IsTooLarge = t.Size.Changes > limits.Changes || t.Size.Bytes > limits.Bytes
	if !t.IsWhole() {
		t.Changes, t.Order = nil, dispatch.Order{}
		return
	}
	t.Changes = append(t.Changes, m.Changes...)
	t.Order.Keys, t.Order.Fence = append(t.Order.Keys, m.Order.Keys...), t.Order.Fence || m.Order.Fence
}

// Assembler finds the transactions of one stream. It keeps at most one, within the limits (I8).
type Assembler struct {
	stream string
	limits Limits
	open   *Transaction
	// safe is the latest offset between two transactions. isWithin is true from a change to a commit mark.
	safe     int64
	isWithin bool
	// cut is the id of the transaction that may be open at the start, and ended that of the last one.
	cut, ended string
}

// NewAssembler begins at an offset. earlier has the messages just before it, without their Changes.
func NewAssembler(stream string, limits Limits, from int64, earlier []Message) *Assembler {
	cut := openAfter(earlier)
	return &Assembler{stream: stream, limits: limits, safe: from, cut: cut, isWithin: cut != ""}
}

// openAfter returns the id of a transaction that may have changes both up to and after the messages.
func openAfter(messages []Message) (id string) {
	hasBoundary := false
	for _, m := range slices.Backward(messages) {
		switch m.Kind {
		case Change:
			return m.Transaction
		case Commit:
			return ""
		case OvertakingCommit:
			hasBoundary = true
		case Foreign:
			hasBoundary, id = hasBoundary || id != "" && id != m.Transaction, m.Transaction
		case Passive, LostLog:
		}
	}
	if hasBoundary {
		return ""
	}
	return id
}

// Add takes the stream's next message. It returns the transaction that the message has ended, or nil.
// A transaction without selected changes is left out.
func (a *Assembler) Add(m *Message) (ended *Transaction) {
	switch m.Kind {
	case Change:
		if a.open != nil && a.open.ID != m.Transaction {
			ended = a.end(m.Offset)
		}
		if a.open == nil {
			a.begin(m)
		}
		a.open.add(m, a.limits)
		a.isWithin = true
	case Foreign:
		a.isWithin = true
	case Commit:
		ended, a.isWithin = a.end(m.Offset), false
	case OvertakingCommit:
		a.isWithin = a.open != nil
	case LostLog:
		if a.open != nil {
			a.open.Defect, a.open.Changes = "may be incomplete, because the source has lost its log", nil
		}
	case Passive:
	}
	a.Pass(m.Offset + 1)
	return ended
}

// Pass notes that the stream has no further message before an offset.
func (a *Assembler) Pass(next int64) {
	if !a.isWithin {
		a.safe = max(a.safe, next)
	}
}

func (a *Assembler) begin(m *Message) {
	a.open = &Transaction{Stream: a.stream, ID: m.Transaction, TimeMS: m.TimeMS, resume: a.safe, first: m.Offset}
	switch m.Transaction {
	case "":
		a.open.Defect = fmt.Sprintf("at offset %d has no id, so its bounds are unknown", m.Offset)
	case a.cut:
		a.open.IsCut = true
	case a.ended:
		a.open.Defect = "continues after its commit mark"
	}
	a.cut = ""
}

func (a *Assembler) end(offset int64) *Transaction {
	t := a.open
	if t == nil {
		return nil
	}
	a.open, a.ended, a.safe, t.end = nil, t.ID, t.last+1, offset
	if len(t.Tables) == 0 {
		return nil
	}
	return t
}

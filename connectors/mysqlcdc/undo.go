package mysqlcdc

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// A server usually removes rolled-back rows from its binlog. If the transaction has also used a temporary or a
// non-transactional table, the server logs the rows and then the ROLLBACK. The connector has delivered these rows by
// then, so it delivers the opposite changes.

// undoBytesMax limits the row events that the stream keeps for a rollback.
const undoBytesMax = 4 << 20

// undoLog holds the latest captured row events of the open transaction. Events are numbered from 0.
type undoLog struct {
	events     []undoEvent
	dropped    int // number of the first event in events
	size       int
	contexts   int // number of the transaction's next context
	savepoints map[string]savepoint
}

// savepoint has the numbers of the first event and the first context after it.
type savepoint struct{ event, context int }

type undoEvent struct {
	shape *shape
	body  rowsBody
}

func (u *undoLog) reset() {
	clear(u.events)
	clear(u.savepoints)
	u.events, u.dropped, u.size, u.contexts = u.events[:0], 0, 0, 0
}

func (u *undoLog) add(sh *shape, body *rowsBody) {
	u.events = append(u.events, undoEvent{sh, *body})
	for u.size += len(body.rows); u.size > undoBytesMax; u.dropped++ {
		u.size -= len(u.events[0].body.rows)
		u.events[0] = undoEvent{}
		u.events = u.events[1:]
	}
}

func (u *undoLog) setSavepoint(name string) {
	if u.savepoints == nil {
		u.savepoints = map[string]savepoint{}
	}
	u.savepoints[strings.ToLower(name)] = savepoint{u.dropped + len(u.events), u.contexts}
}

// rollBack delivers the opposite of the changes that a ROLLBACK has undone, in reverse order.
func (s *stream) rollBack(ctx context.Context, e *replication.BinlogEvent, q *statement) error {
	u, from := &s.undo, savepoint{}
	if q.partial { // a savepoint before the transaction's first change is not in the binlog
		from = u.savepoints[strings.ToLower(q.savepoint)]
	}
	s.revokeContexts(from.context)
	if from.event < u.dropped {
		return s.errRolledBack(fmt.Sprintf("they exceed %d MiB", undoBytesMax>>20))
	}
	s.stmt, s.unwritten = "", ""
	for u.dropped+len(u.events) > from.event {
		last := u.events[len(u.events)-1]
		u.events, u.size = slices.Delete(u.events, len(u.events)-1, len(u.events)), u.size-len(last.body.rows)
		n := len(last.shape.codecs)
		if last.body.partial || !full(last.body.before, n) || !full(last.body.present, n) {
			return s.errRolledBack("the binlog has only a part of the rows of " + last.shape.id.String())
		}
		body, err := last.inverse()
		if err != nil {
			return fmt.Errorf("cannot read the rolled-back rows before %s: %w", s.read, err)
		}
		if s.followsCascades() { // the opposite change does not bring back the children
			s.snap.ParentChanged(last.shape.id, last.body.op)
		}
		if err := s.deliver(ctx, e, last.shape, &body); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) errRolledBack(why string) error {
	err := fmt.Errorf("the transaction at %s has rolled back changes that are in the binlog, because it also used a "+
		"temporary or non-transactional table. Millrace cannot undo them: %s", s.txnStart, why)
	return cdc.PositionLost(configdef.WithAdvice(err, cdc.Leftovers))
}

// inverse returns the row event that undoes this one. The event must have full row images.
func (e *undoEvent) inverse() (rowsBody, error) {
	b := cdc.NewBatch()
	defer b.Release()
	var images [][]byte
	for data := e.body.rows; len(data) > 0; {
		_, n, err := e.shape.decodeRow(data, e.body.present, b)
		if err != nil {
			return rowsBody{}, err
		}
		images, data = append(images, data[:n]), data[n:]
	}
	slices.Reverse(images) // also swaps the two images of each update
	out := e.body
	out.rows = slices.Concat(images...)
	switch e.body.op {
	case record.OpCreate:
		out.op = record.OpDelete
	case record.OpDelete:
		out.op = record.OpCreate
	default:
	}
	return out, nil
}

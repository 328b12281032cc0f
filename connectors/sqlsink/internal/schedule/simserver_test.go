package schedule

import "maps"

// server is a database with row locks, a unique index and the isolation level READ COMMITTED.
type server struct {
	rows state
	// offset and epoch commit with the rows.
	offset, epoch int
	open          []*transaction
}

// transaction has a lock on each row that it has written. A nil row is a delete.
type transaction struct {
	written map[rowID]*row
	// blocker is the transaction for which its last statement has waited.
	blocker *transaction
}

type outcome uint8

const (
	done outcome = iota
	blocked
	refused
)

func (s *server) begin() *transaction {
	t := &transaction{written: map[rowID]*row{}}
	s.open = append(s.open, t)
	return t
}

// end releases a transaction's locks.
func (s *server) end(t *transaction) {
	clear(t.written)
	t.blocker = nil
	for _, other := range s.open {
		if other.blocker == t {
			other.blocker = nil
		}
	}
}

func (s *server) holder(id rowID, except *transaction) *transaction {
	for _, t := range s.open {
		if _, locks := t.written[id]; locks && t != except {
			return t
		}
	}
	return nil
}

func (s *server) read(t *transaction, id rowID) (row, bool) {
	if r, isOwn := t.written[id]; isOwn && r != nil {
		return *r, true
	} else if isOwn {
		return row{}, false
	}
	r, ok := s.rows[id]
	return r, ok
}

// write runs one statement. A delete does not see a row that another transaction is inserting.
func (s *server) write(t *transaction, c sourceChange) outcome {
	before, exists := s.read(t, c.id())
	if c.isDelete && !exists {
		return done
	}
	t.blocker = s.holder(c.id(), t)
	if t.blocker == nil && c.table == accounts && c.row.seat != before.seat && s.isSeatTaken(t, c) {
		return refused
	}
	for other := t.blocker; other != nil; other = other.blocker {
		if other == t { // a deadlock that the server can see
			t.blocker = nil
			return refused
		}
	}
	switch {
	case t.blocker != nil:
		return blocked
	case c.isDelete:
		t.written[c.id()] = nil
	default:
		t.written[c.id()] = new(c.effect(before))
	}
	return done
}

// isSeatTaken checks the unique index. If that depends on an open transaction, it sets the blocker.
func (s *server) isSeatTaken(t *transaction, c sourceChange) bool {
	for key := 0; ; key++ {
		id := rowID{accounts, key}
		seen, exists := s.read(t, id)
		if !exists {
			return false
		}
		holder := s.holder(id, t)
		switch {
		case holder != nil && (seen.seat == c.row.seat || holder.written[id].seat == c.row.seat):
			t.blocker = holder
			return false
		case seen.seat == c.row.seat:
			return true
		}
	}
}

// commit refuses a former owner, and an offset that does not follow the stored one.
func (s *server) commit(t *transaction, epoch, from, to int) outcome {
	if epoch < s.epoch || s.offset < from {
		return refused
	}
	for id, r := range t.written {
		if r == nil {
			delete(s.rows, id)
		} else {
			s.rows[id] = *r
		}
	}
	s.offset = to
	s.end(t)
	return done
}

// takeOver ends the sessions of the former owner.
func (s *server) takeOver() {
	for _, t := range s.open {
		s.end(t)
	}
	s.open = nil
	s.epoch++
}

func (s *server) equals(want state) bool { return maps.Equal(s.rows, want) }

package schedule

import (
	"maps"
	"math/rand/v2"
)

// The simulated tables.
const (
	// accounts have a balance, and a seat with a unique index.
	accounts = iota
	// names have keys that the server folds: 2n and 2n+1 are two spellings of one key.
	names
	// journal has a trigger, whose result depends on the order of the changes.
	journal
	tableCount
)

const initialBalance = 100

// rowID is a key as the server compares it.
type rowID struct{ table, key int }

type row struct{ balance, seat int }

// sourceChange has the key as the sink sees it.
type sourceChange struct {
	table, key int
	row        row
	isDelete   bool
}

func (c sourceChange) id() rowID {
	if c.table == names {
		return rowID{names, c.key / 2}
	}
	return rowID{c.table, c.key}
}

// state is the content of a database.
type state map[rowID]row

// effect returns a row after a change. The journal's trigger chains all values.
func (c sourceChange) effect(before row) row {
	if c.table == journal {
		return row{balance: (before.balance*31 + c.row.balance) % 1_000_003}
	}
	return c.row
}

func (s state) apply(c sourceChange) {
	if c.isDelete {
		delete(s, c.id())
	} else {
		s[c.id()] = c.effect(s[c.id()])
	}
}

func (s state) total() (sum int) {
	for id, r := range s {
		if id.table == accounts {
			sum += r.balance
		}
	}
	return sum
}

// source writes a log of transfers and other transactions.
type source struct {
	rand         *rand.Rand
	accounts     int
	initial, now state
	// spelling has the present key of each name.
	spelling map[int]int
	freeSeat int
	log      []sourceChange
	// isSeam has the positions between transactions.
	isSeam map[int]bool
}

func newSource(r *rand.Rand, changes int) *source {
	s := &source{
		rand: r, accounts: []int{3, 30, 120}[r.IntN(3)], now: state{}, spelling: map[int]int{}, isSeam: map[int]bool{},
	}
	for key := range s.accounts {
		s.now[rowID{accounts, key}] = row{initialBalance, key + 1}
	}
	s.initial, s.freeSeat = maps.Clone(s.now), s.accounts+1
	others := []int{0, 3, 30}[r.IntN(3)] // percent
	for len(s.log) < changes {
		s.transfer()
		if r.IntN(100) < others {
			[]func(){s.swapSeats, s.takeFreeSeat, s.changeName, s.changeName, s.addToJournal}[r.IntN(5)]()
		}
		s.isSeam[len(s.log)] = true
	}
	return s
}

func (s *source) write(c sourceChange) {
	s.log = append(s.log, c)
	s.now.apply(c)
}

func (s *source) update(key int, change func(*row)) {
	r := s.now[rowID{accounts, key}]
	change(&r)
	s.write(sourceChange{table: accounts, key: key, row: r})
}

func (s *source) transfer() {
	amount := 1 + s.rand.IntN(9)
	s.update(s.rand.IntN(s.accounts), func(r *row) { r.balance -= amount })
	s.update(s.rand.IntN(s.accounts), func(r *row) { r.balance += amount })
}

// moveToFreeSeat gives an account the free seat, and frees its former one.
func (s *source) moveToFreeSeat(key int) {
	s.update(key, func(r *row) { r.seat, s.freeSeat = s.freeSeat, r.seat })
}

func (s *source) takeFreeSeat() { s.moveToFreeSeat(s.rand.IntN(s.accounts)) }

func (s *source) swapSeats() {
	a, b := s.rand.IntN(s.accounts), s.rand.IntN(s.accounts)
	s.moveToFreeSeat(a)
	s.moveToFreeSeat(b)
	s.moveToFreeSeat(a)
}

// changeName inserts a name, deletes it, or changes its spelling.
func (s *source) changeName() {
	name := s.rand.IntN(3)
	key, exists := s.spelling[name]
	if exists {
		s.write(sourceChange{table: names, key: key, isDelete: true})
		delete(s.spelling, name)
	}
	if !exists || s.rand.IntN(2) == 0 {
		s.spelling[name] = 2*name + s.rand.IntN(2)
		s.write(sourceChange{table: names, key: s.spelling[name], row: row{balance: len(s.log)}})
	}
}

func (s *source) addToJournal() {
	s.write(sourceChange{table: journal, row: row{balance: len(s.log)}})
}

// batch describes the log from a position until before another one.
func (s *source) batch(from, end int) *Batch {
	b := &Batch{
		Tables: []Table{accounts: {Order: ByKey}, names: {Order: DeletesFirst}, journal: {Order: InOrder}},
		End:    end, CanCut: func(position int) bool { return s.isSeam[position] },
	}
	last := map[rowID]int{}
	for position := from; position < end; position++ {
		c := s.log[position]
		t, key := &b.Tables[c.table], rowID{c.table, c.key}
		previous, ok := last[key]
		if !ok {
			previous = NoChange
		}
		last[key] = len(t.Changes)
		t.Changes = append(t.Changes, Change{Position: position, Previous: previous, IsDelete: c.isDelete})
	}
	return b
}

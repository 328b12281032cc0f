package sqlsink

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// noteAtCommits stores the result of a query in the table states whenever the sink stores an offset.
func (s server) noteAtCommits(t *testing.T, query string) {
	s.exec(t, "CREATE TABLE states (total bigint)")
	note := "INSERT INTO states " + query
	const trigger = "CREATE TRIGGER note AFTER UPDATE ON millrace_offsets FOR EACH ROW "
	if s.kind == "postgres" {
		s.exec(t, "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN "+note+"; RETURN NEW; END$$",
			trigger+"EXECUTE FUNCTION note()", "ALTER TABLE millrace_offsets ENABLE ALWAYS TRIGGER note")
	} else {
		s.exec(t, trigger+note)
	}
}

// transactionBatch collects whole transactions of sources.
type transactionBatch struct {
	*feed
	records []record.Record
	seams   commitPoints
}

func (f *feed) newBatch() *transactionBatch { return &transactionBatch{feed: f, seams: commitPoints{}} }

func (b *transactionBatch) add(tp connectors.TopicPartition, changes ...*record.ChangeEvent) {
	for _, c := range changes {
		r := b.record(c)
		r.Origin = tp.Topic
		b.records = append(b.records, r)
	}
	b.seams[tp] = append(b.seams[tp], b.offset)
}

func (b *transactionBatch) flush(records []record.Record) error {
	b.must(b.task.Put(b.t.Context(), records))
	b.task.AllowCommits(b.seams)
	return b.task.Flush(b.t.Context())
}

// Runs of a stream commit only between transactions. After an error, no committed change comes again.
func TestStreamRuns(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		const transactions, changes = 4 * runRecords / 7, 7
		f, a := newFeed(t, s, BatchSize, "100"), declare("a", "moves", "1 *id int", "2 n int", "3 v varchar(2)")
		f.describe(a)
		useRuns(f.task, 4, 4)
		s.noteAtCommits(t, "SELECT COALESCE(SUM(n), 0) FROM moves")
		id, hot := 0, 0
		// Each transaction adds rows, and takes their sum from row 0.
		next := func() *transactionBatch {
			b := f.newBatch()
			for range transactions + 1 {
				var list []*record.ChangeEvent
				for range changes - 1 {
					id, hot = id+1, hot-1
					list = append(list, a.insert(id, 1, ""))
				}
				b.add(tp0, append(list, a.update(0, 0, "", 0, hot, ""))...)
			}
			return b
		}
		b := next()
		f.must(b.flush(b.records))
		s.shows(t, "SELECT CONCAT(COUNT(*), ' ', MAX(ABS(total))) FROM states", "4 0")

		b = next()
		bad := len(b.records) - 2
		good := b.records[bad].Value
		b.records[bad].Value = a.insert(id, 1, "too long")
		if blamed := connectors.Blamed(b.flush(b.records)); len(blamed) != 1 || blamed[0].Index != bad {
			t.Fatalf("blamed: %v", blamed)
		}
		s.shows(t, "SELECT CONCAT(SUM(n), ' ', SIGN(COUNT(*)-2500)) FROM moves", "0 1")
		committed := s.value(t, storedOffset)
		f.must(b.flush(b.records[:changes])) // it would take row 0 back
		s.shows(t, storedOffset, committed)
		s.shows(t, "SELECT SUM(n) FROM moves", 0)
		b.records[bad].Value = good
		f.must(b.flush(b.records))
		s.shows(t, "SELECT CONCAT(SUM(n), ' ', COUNT(*)) FROM moves", fmt.Sprint("0 ", id+1))
		s.shows(t, storedOffset, f.offset+1)
	})
}

// bank is a source whose transactions keep the sum of all amounts at 0.
type bank struct {
	*rand.Rand
	accounts, entries, baskets, items sourceTable
	// balances and seats are by account. A seat has a unique index.
	balances, seats []int
	freeSeat        int
	// entryList has the account and the amount of each row in entries, which has no key.
	entryList [][2]int
	basket    int
}

const bankAccounts = 400

func newBank() *bank {
	b := &bank{
		Rand: rand.New(rand.NewPCG(3, 4)), balances: make([]int, bankAccounts), freeSeat: bankAccounts,
		accounts: declare("a", "accounts", "1 *id int", "2 amount int", "3 seat int"),
		entries:  declare("b", "entries", "1 account int", "2 amount int"),
		baskets:  declare("c", "baskets", "1 *id int"),
		items:    declare("d", "items", "1 *id int", "2 basket int", "3 amount int"),
	}
	b.items.def.ForeignKeys = []connectors.ForeignKey{{
		Columns: []string{"basket"}, Parent: "d.baskets", ParentColumns: []string{"id"}, OnDelete: "CASCADE", Unlogged: true,
	}}
	for id := range bankAccounts {
		b.seats = append(b.seats, id)
	}
	return b
}

func (b *bank) book(id, amount int) *record.ChangeEvent {
	b.balances[id] += amount
	return b.accounts.update(id, nil, nil, id, b.balances[id], b.seats[id])
}

func (b *bank) transfer() []*record.ChangeEvent {
	amount := 1 + b.IntN(9)
	return []*record.ChangeEvent{b.book(b.IntN(bankAccounts), amount), b.book(b.IntN(bankAccounts), -amount)}
}

func (b *bank) takeFreeSeat(id int) *record.ChangeEvent {
	b.seats[id], b.freeSeat = b.freeSeat, b.seats[id]
	return b.book(id, 0)
}

func (b *bank) swapSeats() []*record.ChangeEvent {
	one, other := b.IntN(bankAccounts), b.IntN(bankAccounts)
	return []*record.ChangeEvent{b.takeFreeSeat(one), b.takeFreeSeat(other), b.takeFreeSeat(one)}
}

// moveEntry moves an amount into the table without a key, or the oldest one back.
func (b *bank) moveEntry() []*record.ChangeEvent {
	if len(b.entryList) > 0 && b.IntN(3) == 0 {
		id, amount := b.entryList[0][0], b.entryList[0][1]
		b.entryList = b.entryList[1:]
		return []*record.ChangeEvent{b.entries.delete(id, amount), b.book(id, amount)}
	}
	id, amount := b.IntN(3), 1+b.IntN(2)
	b.entryList = append(b.entryList, [2]int{id, amount})
	return []*record.ChangeEvent{b.entries.insert(id, amount), b.book(id, -amount)}
}

// replaceBasket moves an amount from the last basket into a new one. The log lacks the delete of the old item.
func (b *bank) replaceBasket() []*record.ChangeEvent {
	b.basket++
	list := []*record.ChangeEvent{b.baskets.insert(b.basket), b.items.insert(b.basket, b.basket, 5)}
	if b.basket == 1 {
		return append(list, b.book(0, -5))
	}
	return append(list, b.baskets.delete(b.basket-1))
}

// I3: each commit keeps the sum, whatever makes rows depend on each other. Runs still write most of a batch.
func TestStreamRunsWithDependentRows(t *testing.T) {
	second := connectors.TopicPartition{Topic: "second"}
	type scenario struct {
		// rare is one of every so many transactions.
		rare       func(*bank) []*record.ChangeEvent
		every      int
		commitsMin int
		topics     []connectors.TopicPartition
		trigger    bool
	}
	one := []connectors.TopicPartition{tp0}
	scenarios := map[string]scenario{
		"swapped unique values": {rare: (*bank).swapSeats, every: 20, commitsMin: 12, topics: one},
		"no key":                {rare: (*bank).moveEntry, every: 5, commitsMin: 12, topics: one},
		"cascades":              {rare: (*bank).replaceBasket, every: 200, commitsMin: 24, topics: one},
		"trigger":               {rare: (*bank).moveEntry, every: 5, commitsMin: 12, topics: one, trigger: true},
		"two sources": {
			rare: (*bank).transfer, every: 1, commitsMin: 12, topics: []connectors.TopicPartition{tp0, second},
		},
	}
	for name, c := range scenarios {
		t.Run(name, func(t *testing.T) {
			servers(t, func(t *testing.T, s server) {
				source := newBank()
				s.exec(t, "CREATE TABLE accounts (id int PRIMARY KEY, amount int, seat int UNIQUE)")
				if c.trigger && s.kind != "postgres" { // PostgreSQL switches triggers off for the sink
					s.exec(t, "CREATE TABLE entries (account int, amount int)",
						"CREATE TRIGGER f BEFORE INSERT ON entries FOR EACH ROW SET NEW.amount=NEW.amount")
				}
				f := newFeed(t, s)
				_, err := f.task.Offsets(t.Context(), c.topics)
				f.must(err)
				f.describe(source.accounts, source.entries, source.baskets, source.items)
				var rows []*record.ChangeEvent
				for id := range bankAccounts {
					rows = append(rows, source.accounts.insert(id, 0, id))
				}
				f.write(rows...)
				useRuns(f.task, 4, 6)
				s.noteAtCommits(t, "SELECT SUM(amount) FROM (SELECT amount FROM accounts UNION ALL "+
					"SELECT amount FROM entries UNION ALL SELECT amount FROM items) x")
				for range 2 {
					b := f.newBatch()
					for n := 1; len(b.records) < 3*runRecords; n++ {
						next := (*bank).transfer
						if n%c.every == 0 {
							next = c.rare
						}
						b.add(c.topics[source.IntN(len(c.topics))], next(source)...)
					}
					f.must(b.flush(b.records))
				}
				s.shows(t, "SELECT MAX(ABS(total)) FROM states", 0)
				if commits, _ := strconv.Atoi(s.value(t, "SELECT COUNT(*) FROM states")); commits < c.commitsMin {
					t.Errorf("only %d commits; last reason: %s", commits, f.task.topics.parallel.reported)
				}
				digest := 0
				for id := range bankAccounts {
					digest += (id + 1) * (source.balances[id] + 7*source.seats[id])
				}
				s.shows(t, "SELECT SUM((id+1)*(amount+7*seat)) FROM accounts", digest)
				s.shows(t, "SELECT COUNT(*) FROM entries", len(source.entryList))
				s.shows(t, "SELECT MAX(next_offset) FROM millrace_offsets", f.offset+1)
			})
		})
	}
}

// Runs give a history the same versions as one transaction, and a soft delete the same rows.
func TestStreamRunsInOtherShapes(t *testing.T) {
	for shape, ended := range map[string]string{"history": tables.ValidTo, "soft-delete": tables.DeletedAt} {
		t.Run(shape, func(t *testing.T) {
			servers(t, func(t *testing.T, s server) {
				f := newFeed(t, s, tables.TableShape, shape)
				for _, name := range []string{"alone", "runs"} {
					a, random, values := declare(name, name, "1 *id int", "2 v int"), rand.New(rand.NewPCG(5, 6)), map[int]int{}
					f.describe(a)
					b := f.newBatch()
					for n := 1; n <= 2*runRecords; n++ {
						id := random.IntN(300)
						switch old := values[id]; {
						case old == 0:
							b.add(tp0, a.insert(id, n))
						case n%5 == 0:
							b.add(tp0, a.delete(id, old))
							delete(values, id)
							continue
						default:
							b.add(tp0, a.update(id, old, id, n))
						}
						values[id] = n
					}
					if name == "alone" {
						b.seams = nil
					} else {
						s.noteAtCommits(t, "SELECT 0")
						useRuns(f.task, 4, 8)
					}
					f.must(b.flush(b.records))
				}
				s.shows(t, "SELECT COUNT(*) FROM states", 8)
				rows := "SELECT id, v, " + ended + " FROM "
				s.shows(t, "SELECT COUNT(*) FROM runs", s.value(t, "SELECT COUNT(*) FROM alone"))
				s.shows(t, "SELECT COUNT(*) FROM ("+rows+"alone EXCEPT "+rows+"runs) x", 0)
			})
		})
	}
}

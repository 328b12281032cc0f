package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

func change(offset int, id, table string, key int) Message {
	return Message{
		Kind: Change, Offset: int64(offset), Transaction: id, Table: table,
		Changes: []kafka.Fetched{{Value: []byte("v")}}, Order: dispatch.Order{Keys: []dispatch.Key{dispatch.Key(key)}},
	}
}

// A letter is a change of that transaction, and a capital one of another table. "." is a commit mark,
// "," an overtaking one, "_" a loaded row, "?" a lost log, and "!" an omission in a.
// "~" is an omission in a for a load. The reading begins at ">".
func TestAssembler(t *testing.T) {
	for text, want := range map[string]string{
		">aab.c":     "a2 b1",
		">a_AB,a.":   "a2",
		">aa,":       "",
		">aaaab.":    "a4! b1",
		">a!b.":      "a1! b1",
		">a.?b?.":    "a1 b1!",
		">a~b.":      "a1! b1",
		">~ab.":      "a1! b1",
		">a.a.":      "a1 a1!",
		"a_A>ab.":    "a1! b1",
		"AA>a.":      "a1!",
		".A>a.":      "a1",
		"aB>b.":      "b1",
		"a,B,>ab.":   "a1! b1",
		"b.AA,_>aa.": "a2",
	} {
		var messages []Message
		for i, c := range text {
			m := change(i, strings.ToLower(string(c)), "t", 0)
			kinds := map[rune]Kind{'.': Commit, ',': OvertakingCommit, '_': Passive, '>': Passive, '?': LostLog}
			if kind, ok := kinds[c]; ok {
				m.Kind = kind
			} else if c == '!' {
				m.Transaction, m.Changes, m.Defect = "a", nil, "lacks a change"
			} else if c == '~' {
				m.Transaction, m.Changes, m.AwaitsLoad = "a", nil, true
			} else if c < 'a' {
				m.Kind = Foreign
			}
			messages = append(messages, m)
		}
		from := strings.Index(text, ">")
		a := NewAssembler("s", Limits{Changes: 3, Bytes: 100}, int64(from), messages[:from])
		var got []string
		for _, m := range messages[from:] {
			if x := a.Add(&m); x != nil && x.IsWhole() {
				got = append(got, fmt.Sprint(x.ID, len(x.Changes)))
			} else if x != nil && x.Changes == nil {
				got = append(got, fmt.Sprint(x.ID, x.Size.Changes, "!"))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", text, got, want)
		}
	}
}

func randomStream(r *rand.Rand) (messages []Message, sizes map[string]int) {
	sizes = map[string]int{}
	for n := range 60 {
		id := strconv.Itoa(n)
		for range 1 + r.IntN(5) {
			key := r.IntN(40)
			m := change(len(messages), id, strconv.Itoa(key%4), key)
			m.Kind = []Kind{Change, Change, Foreign, Passive, OvertakingCommit}[r.IntN(5)]
			if m.Kind == Change {
				sizes[id]++
			}
			messages = append(messages, m)
		}
		if r.IntN(3) == 0 || n == 59 {
			messages = append(messages, Message{Kind: Commit, Offset: int64(len(messages))})
		}
	}
	return messages, sizes
}

// Under failures and restarts, each transaction succeeds once, whole, and in the order of its keys.
func TestRestartsAndFailures(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		messages, sizes := randomStream(r)
		now, newest := time.Unix(1, 0), map[dispatch.Key]int64{}
		for stored := (Progress{}); stored.Offset < int64(len(messages)); {
			a, q := NewAssembler("s", Limits{9, 99}, stored.Offset, messages[:stored.Offset]), Queue{Parks: seed%2 == 0}
			q.AddStream(a, stored)
			for _, m := range messages[stored.Offset:min(len(messages), int(stored.Offset)+r.IntN(150))] {
				if x := a.Add(&m); x != nil {
					q.Add(x)
				}
				now = now.Add(100 * time.Millisecond)
				for _, x := range q.Next(now, r.IntN(2)) {
					overtaken := slices.ContainsFunc(x.Order.Keys, func(k dispatch.Key) bool { return newest[k] > x.first })
					if len(x.Changes) != sizes[x.ID] || overtaken {
						t.Fatalf("seed %d: %s has %d changes, want %d; overtaken: %t", seed, x.ID, len(x.Changes), sizes[x.ID], overtaken)
					}
					if r.IntN(5) == 0 {
						q.Fail(now, x, Failure{})
						continue
					}
					for _, key := range x.Order.Keys {
						newest[key] = x.first
					}
					delete(sizes, x.ID)
					q.Succeed(x)
				}
				q.Sweep()
			}
			p := q.Progress("s")
			stored = ParseProgress(p.Offset, p.Note())
		}
		if len(sizes) > 0 {
			t.Fatalf("seed %d: lost %v", seed, sizes)
		}
	}
}

func TestLongNoteLosesNothing(t *testing.T) {
	p := Progress{ahead: 1 << 40}
	for i := range int64(5000) {
		p.unfinished = append(p.unfinished, 1000*i)
	}
	note := p.Note()
	got := ParseProgress(0, note)
	for _, at := range p.unfinished {
		if len(note) > 4000 || got.hasFinished(&Transaction{resume: at, first: at, end: at + 1}) {
			t.Fatalf("a note of %d bytes has lost offset %d", len(note), at)
		}
	}
}

func FuzzParseProgress(f *testing.F) {
	f.Add(int64(5), "txn 5 1 a")
	f.Fuzz(func(t *testing.T, offset int64, note string) {
		if p := ParseProgress(offset, note); p.Offset != offset || !slices.IsSorted(p.unfinished) {
			t.Fatalf("got %+v", p)
		}
	})
}

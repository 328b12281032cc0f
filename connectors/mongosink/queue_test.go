package mongosink

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// seating is a pipeline's mirror with a user's unique index.
type seating struct {
	*mirrored
	mu       sync.Mutex // guards: findings, while two tasks run
	findings []connectors.Finding
}

func newSeating(t *testing.T) *seating {
	s := &seating{mirrored: newMirrored(t, "mysql")}
	s.config[contract.PipelineKey] = "p"
	s.reopen(0, 1)
	s.define("id* int", "seat int", "note text")
	s.event(connectors.TableDescribed, "")
	index := mongo.IndexModel{Keys: bson.M{"seat": 1}, Options: options.Index().SetUnique(true)}
	_, err := s.db.Collection("t").Indexes().CreateOne(t.Context(), index)
	noError(t, err)
	return s
}

func (s *seating) reopen(task, tasks int) {
	former, tc := s.m, s.m.tc
	s.m, tc.Task, tc.Tasks = &mirror{}, task, tasks
	tc.Findings = func(check string, found []connectors.Finding) {
		if check == "waiting documents" {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.findings = found
		}
	}
	noError(s.t, s.m.Open(s.t.Context(), tc))
	s.t.Cleanup(func() { _ = former.Close() })
}

func seat(id, number int) record.ChangeEvent {
	return upsert(record.Int(int64(id)), record.Int(int64(number)), text("kept"))
}

// expectSeats checks the seats in the order of the ids, and a part of the finding.
func (s *seating) expectSeats(finding string, want ...int) {
	s.t.Helper()
	noError(s.t, s.m.ConfirmTarget(s.t.Context(), true))
	var got []int64
	for _, doc := range readAll(s.t, s.db, "t") {
		if !doc.Lookup("note").IsZero() {
			got = append(got, doc.Lookup("seat").AsInt64())
		}
	}
	isNamed := strings.Contains(fmt.Sprint(s.findings), finding) && (finding != "" || len(s.findings) == 0)
	if fmt.Sprint(got) != fmt.Sprint(want) || !isNamed {
		s.t.Fatalf("got %v and %v, want %v and %q", got, s.findings, want, finding)
	}
}

func TestUniqueIndex(t *testing.T) {
	s := newSeating(t)
	s.write(seat(1, 1), seat(2, 2), seat(3, 3))
	s.write(seat(1, 2), seat(2, 3), seat(3, 1))
	s.expectSeats("", 2, 3, 1)

	s.write(upsert(record.Int(1), record.Int(3), record.Datum{})) // half of a swap, as a partial update
	s.reopen(0, 1)
	s.expectSeats("seat_1", 2, 3, 1)
	s.write(seat(2, 2))
	s.expectSeats("", 3, 2, 1)

	s.write(seat(1, 1), seat(2, 1), seat(4, 1), seat(5, 5)) // true violations keep the former versions
	s.expectSeats("refuses 3", 3, 2, 1, 5)
	s.write(seat(2, 7), record.ChangeEvent{Op: record.OpDelete, Before: seat(4, 1).After})
	s.expectSeats("refuses 1", 3, 7, 1, 5)

	s.event(connectors.TableReloadBegun, "r") // 1 waits and is stale, and the stale 3 has the seat of 6
	s.write(seat(2, 5), seat(6, 1))
	s.write(seat(5, 7))
	s.event(connectors.TableReloadEnded, "r")
	s.expectSeats("", 5, 7, 1)

	s.write(seat(7, 1))
	noError(t, s.db.Collection("t").Indexes().DropOne(t.Context(), "seat_1"))
	s.expectSeats("", 5, 7, 1, 1)
}

func TestUniqueIndexWithTwoTasks(t *testing.T) {
	s, seed := newSeating(t), rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	rounds := [][]int{random.Perm(12), random.Perm(12), random.Perm(12), random.Perm(12)}
	var group sync.WaitGroup
	for task := range 2 {
		s.reopen(task, 2)
		own := *s.mirrored
		group.Go(func() {
			for _, seats := range rounds {
				for id := 6 * task; id < 6*task+6; id += 3 {
					own.write(seat(id, seats[id]), seat(id+1, seats[id+1]), seat(id+2, seats[id+2]))
				}
			}
		})
	}
	group.Wait()
	s.reopen(0, 2)
	s.expectSeats("", rounds[3]...)
}

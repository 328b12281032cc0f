package sink

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
)

// newTestRejecter returns a rejecter whose batch has the records a and b of one message, and c of the next.
func newTestRejecter(t *testing.T, policy deadletter.Policy) *rejecter {
	d, a, _ := bench(t)
	d.Settings.Dead, d.Settings.DeadTopic = policy, kafka.TopicConfig{Partitions: 1, Replication: 1}
	tables, r := newCatalog(d, nil, store{}), &rows{}
	newRowDecoder(d, nil, splitter{}, tables.selectsMessage).decode(r, plainMessages("a b", "c"), nil, nil)
	letters := &deadLetters{Deps: d, admin: a}
	t.Cleanup(letters.close)
	return &rejecter{
		Deps: d, admin: a, tables: tables, holder: &holder{Deps: d, tables: tables}, letters: letters,
		batch: &batch{r.records, r.from}, isInTransaction: func() bool { return true },
		rejected: map[recordPlace]bool{}, failed: map[place]bool{},
	}
}

func blameRecords(indexes ...int) (guilty []*connectors.RecordError) {
	for _, i := range indexes {
		guilty = append(guilty, &connectors.RecordError{Index: i, Err: errors.New("poison")})
	}
	return guilty
}

func TestToleratedMessageHasOneDeadLetter(t *testing.T) {
	j := newTestRejecter(t, deadletter.Policy{TolerateAll: true, Topic: "dead"})
	whole := *j.batch
	if err := errors.Join(j.condemn(t.Context(), blameRecords(0, 1)), j.letters.buried(t.Context())); err != nil {
		t.Fatal(err)
	}
	if left := j.batch.records; len(left) != 1 || left[0].Value != "c" {
		t.Errorf("the batch keeps %v", left)
	}
	*j.batch = whole // the target has discarded its transaction
	j.withhold()
	if left := j.batch.records; len(left) != 1 || left[0].Value != "c" {
		t.Errorf("the repeated batch keeps %v", left)
	}
	var letters []string
	err := kafka.ReadToEnd(t.Context(), j.Kafka, j.admin, "dead", nil, func(m kafka.Fetched) error {
		letters = append(letters, string(m.Value))
		return nil
	})
	if err != nil || !slices.Equal(letters, []string{"a b"}) {
		t.Errorf("the dead letters are %q, %v", letters, err)
	}
}

func TestRejectionWithoutToleranceNamesItsMessage(t *testing.T) {
	j := newTestRejecter(t, deadletter.Policy{})
	if err := j.condemn(t.Context(), blameRecords(0, 3)); err == nil || len(j.failed) > 0 {
		t.Errorf("an index outside the batch gives %v, and rejects %v", err, j.failed)
	}
	err := j.condemn(t.Context(), blameRecords(2))
	if err == nil || j.refused == nil || j.refused.offset != 1 {
		t.Errorf("got %v at %v, want an error at offset 1", err, j.refused)
	}
}

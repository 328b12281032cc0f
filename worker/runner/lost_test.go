package runner

import (
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestMovedOffsetEndsTheLossForAllSpreadTasks(t *testing.T) {
	t.Parallel()
	own := kafka.TopicPartition{Topic: "a"}
	in := Input{
		Partitions: []kafka.TopicPartition{own}, Stored: map[kafka.TopicPartition]int64{own: 3},
		Notes: map[string]json.RawMessage{lossNote: []byte(`{"cause":"b has lost records","epoch":5}`)},
	}
	for movedAt, wantsFailure := range map[uint64]bool{4: true, 6: false} {
		d := Deps{
			Pipeline: "p", Settings: Settings{Topics: []string{"a", "b"}},
			Voids: []*clusterv1.VoidOffset{{Topic: "b", Below: movedAt}},
		}
		if err := d.CheckGap(t.Context(), nil, in); (err != nil) != wantsFailure {
			t.Errorf("after a move at epoch %d: %v", movedAt, err)
		}
	}
}

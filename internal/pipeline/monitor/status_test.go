package monitor

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/live"
)

func TestOverdueComparisonIsAProblemOfItsSink(t *testing.T) {
	t.Parallel()
	s, late := New(nil, live.New(nil), nil), control.Task{ID: control.ID{Table: "public.orders"}}
	late.Connectors.Sink = "shop.copy.id"
	board, _ := s.live.OpenRecords("shop", emptyMemory{}, nil)
	board.SetOverdue([]control.Task{late})
	own, other := s.Findings("shop.copy.id"), s.Findings("shop.other.id")
	if len(own) != 1 || own[0].Code != connectors.CodeComparisonOverdue || len(other) > 0 {
		t.Error(own, other)
	}
}

type emptyMemory struct{ live.Memory }

func (emptyMemory) Restored(string) map[string][]byte { return nil }

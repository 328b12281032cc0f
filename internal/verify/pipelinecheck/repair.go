package pipelinecheck

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// requestsAhead is the number of requests between two waits for the target. Sources queue 64.
const requestsAhead = 24

// canRepair reports whether repair can do anything about a result.
func canRepair(p *pair, r result) bool {
	if r.report == nil {
		return len(r.createdExtra()) > 0
	}
	keys, _ := r.report.RepairKeys(p.Key())
	return len(keys) > 0 && p.From.DB != nil
}

// repair moves the rows that a comparison has found to differ, and no others.
func (s *session) repair(ctx context.Context, r result, mark guard.Mark) (done control.Counts, err error) {
	if p := r.pair; r.report != nil {
		keys, extra := r.report.RepairKeys(p.Key())
		s.announce(fmt.Sprintf("repairing %d rows of %s", len(keys), p.id.table))
		return r.found.Counts, s.reread(ctx, p, keys, extra, mark)
	}
	return control.Counts{Extra: r.found.Extra}, s.removeRows(ctx, r, mark)
}

// reread has the source write the rows with some keys for a pair's sink, and waits until they have
// arrived. The first keys, as many as extra, get a delete.
func (s *session) reread(ctx context.Context, p *pair, keys [][][]byte, extra int, mark guard.Mark) error {
	for group := range slices.Chunk(splitRepair(keys, extra), requestsAhead) {
		for _, request := range group {
			request.Table, request.Columns, request.For, request.Mark = p.id.table, p.Key(), p.id.sink, mark.String()
			if err := s.signal(ctx, p.id.source, connectors.RepairSignal, request); err != nil {
				return err
			}
		}
		if err := s.wait(ctx, []*pair{p}); err != nil {
			return err
		}
	}
	return nil
}

// splitRepair distributes keys over requests. The first keys, as many as extra, get a delete.
func splitRepair(keys [][][]byte, extra int) (requests []connectors.RepairRequest) {
	for part := range slices.Chunk(keys, connectors.RepairKeysMax) {
		deletes := min(extra, len(part))
		requests = append(requests, connectors.RepairRequest{Keys: part, Deletes: deletes})
		extra -= deletes
	}
	return requests
}

// signal sends a signal to a source. The cluster refuses it after a cut-over.
func (s *session) signal(ctx context.Context, source, kind string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return s.cluster.Signal(ctx, source, api.Signal{Type: kind, Data: data})
}

package pipelinecheck

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/verify"
)

// checkpointEvery is the time of a comparison that a lost worker or leader can cost.
const checkpointEvery = 15 * time.Second

// checkpoint is the end of the part of a table that an unfinished comparison has found equal.
type checkpoint struct {
	// Key has the key's columns, and After their values.
	Key        []string `json:"key"`
	After      [][]byte `json:"after"`
	Rows       int64    `json:"rows"`
	AsOfUnixMS int64    `json:"as_of"`
}

// resumeFrom returns the checkpoint at which a pair's comparison continues, or nil.
func (s *session) resumeFrom(p *pair) *checkpoint {
	if s.checkpoints == nil || s.repaired != nil {
		return nil
	}
	e := s.checkpoints.entry(p.id)
	from := e.Checkpoint
	if from == nil || !slices.Equal(from.Key, p.Key()) {
		return nil
	}
	if e.Proof.OnlyChanges && e.Proof.AsOfUnixMS > from.AsOfUnixMS { // the part may have a newer difference
		return nil
	}
	return from
}

// keepCheckpoints makes a comparison start at the attempt's checkpoint, and store further ones.
func (s *session) keepCheckpoints(a *attempt, o *verify.Options) {
	if s.checkpoints == nil || s.repaired != nil {
		return
	}
	first := checkpoint{Key: a.pair.Key(), AsOfUnixMS: a.AsOfUnixMS}
	if a.from != nil {
		first = *a.from
	}
	o.RowsBefore = first.Rows
	for _, value := range first.After {
		o.After = append(o.After, string(value))
	}
	stored := time.Now()
	o.Reached = func(upTo []string, rows int64) {
		if len(upTo) == 0 || time.Since(stored) < checkpointEvery {
			return
		}
		next := checkpoint{Key: first.Key, Rows: first.Rows + rows, AsOfUnixMS: first.AsOfUnixMS}
		for _, value := range upTo {
			next.After = append(next.After, []byte(value))
		}
		stored = time.Now()
		s.checkpoints.update(s.pipeline.Spec.Name, a.pair.id, func(e *entry) { e.Checkpoint = &next })
	}
}

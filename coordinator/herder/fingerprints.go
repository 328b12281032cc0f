package herder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// fingerprintKey begins the keys of the pipelines' fingerprints among the Results.
	fingerprintKey = "fingerprint/"
	// fingerprintWait limits a change's wait for Kafka, without which users can still change pipelines.
	fingerprintWait, fingerprintPoll = 2 * time.Second, 20 * time.Millisecond
)

// fingerprints keeps the latest stored.Fingerprint of each pipeline in Kafka. That of a deleted
// pipeline stays there.
type fingerprints struct {
	cluster clusterView
	kafka   *kafkaAccess
	results *Results

	mu sync.Mutex // guards: the fields below
	// term and index are those of the last update, and sent has the values of that term by key.
	term  time.Time
	index uint64
	sent  map[string]string
	// revisions has the result of revisionOf for each pipeline, from the last update.
	revisions map[string]string
}

// run follows changes of the leader and of functions until ctx ends.
func (f *fingerprints) run(ctx context.Context) {
	for backoff.Sleep(ctx, storeEvery) == nil {
		f.update()
	}
}

// update hands the changed fingerprints to the Results.
func (f *fingerprints) update() {
	f.mu.Lock()
	defer f.mu.Unlock()
	term := f.results.Term().Since
	if term.IsZero() {
		return
	}
	if !term.Equal(f.term) {
		f.term, f.index, f.sent, f.revisions = term, 0, map[string]string{}, nil
	}
	latest := map[string]stored.Fingerprint{}
	f.cluster.View(func(s *state.State) {
		if s.Index() == f.index {
			return
		}
		f.index = s.Index()
		for _, p := range f.changedPipelines(s) {
			// An outdated definition has not run.
			if fingerprint := fingerprintOf(s, p); p.Outdated == nil || fingerprint.Deleted {
				latest[fingerprintKey+p.Spec.Name] = fingerprint
			}
		}
	})
	for key, fingerprint := range latest {
		if value, _ := json.Marshal(fingerprint); string(value) != f.sent[key] { // it has only text
			f.sent[key] = string(value)
			f.results.Put(key, value)
		}
	}
}

// changedPipelines returns the pipelines that may have another fingerprint than at the last call.
func (f *fingerprints) changedPipelines(s *state.State) (changed []*stored.Pipeline) {
	revisions := map[string]string{}
	for _, p := range s.Pipelines() {
		revisions[p.Name] = revisionOf(s, p)
		if revisions[p.Name] != f.revisions[p.Name] {
			changed = append(changed, pipelinesOf(s, p.Name)...)
		}
	}
	f.revisions = revisions
	return changed
}

// revisionOf returns a text that changes with each input of a fingerprint, and costs far less.
func revisionOf(s *state.State, p *commandv1.Pipeline) string {
	inputs := []any{p.Index, p.Spec} // a restore edits the spec, and keeps the index
	for _, m := range p.Members {
		if c, ok := s.Connector(m.Connector); ok {
			name, _ := state.FunctionOf(c.Config)
			function, _ := s.Function(name)
			inputs = append(inputs, c.ConfigIndex, runningVersion(function))
		}
	}
	return fmt.Sprintln(inputs...)
}

// await waits a moment until Kafka has a pipeline's fingerprint.
func (f *fingerprints) await(ctx context.Context, name string) {
	f.update()
	ctx, cancel := context.WithTimeout(ctx, fingerprintWait)
	defer cancel()
	for !f.results.IsStored(fingerprintKey + name) {
		if backoff.Sleep(ctx, fingerprintPoll) != nil {
			return
		}
	}
}

// read returns the fingerprints that a cluster has left in Kafka, by pipeline.
func (f *fingerprints) read(ctx context.Context, clusterID string) (map[string]stored.Fingerprint, error) {
	all := map[string]stored.Fingerprint{}
	add := func(m kafka.Fetched) error {
		if name, ok := strings.CutPrefix(string(m.Key), clusterID+"/"+fingerprintKey); ok {
			var fingerprint stored.Fingerprint
			_ = json.Unmarshal(m.Value, &fingerprint) // a damaged one matches no pipeline, which is safe
			all[name] = fingerprint
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	err := f.kafka.withAdmin(ctx, func(admin *kafka.Admin) error {
		return kafka.ReadToEnd(ctx, f.kafka.brokers(), admin, f.kafka.ownTopic("comparisons"), nil, add)
	})
	if errors.Is(err, kafka.ErrUnknownTopic) {
		return all, nil
	}
	return all, err
}

func fingerprintOf(s *state.State, p *stored.Pipeline) stored.Fingerprint {
	versions := map[string]string{}
	for _, m := range p.Members {
		if name, _ := state.FunctionOf(m.Config); name != "" {
			f, _ := s.Function(name)
			versions[name] = runningVersion(f)
		}
	}
	return p.Fingerprint(versions)
}

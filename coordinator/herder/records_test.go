package herder

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/verify/rowtrace"
)

func TestTopicReaderFindsUsers(t *testing.T) {
	t.Parallel()
	reader := &TopicReader{cluster: clusterView{newMemoryCluster(t)}}
	if readers, writers := reader.TopicUsers("orders"); !slices.Equal(readers, []string{"lake"}) || len(writers) > 0 {
		t.Errorf("got the readers %v and the writers %v", readers, writers)
	}
}

func TestDeadLettersWaitForOtherReaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader := &TopicReader{reads: make(chan struct{}, 1)}
		m := &DeadLetterManager{cluster: clusterView{newMemoryCluster(t)}, topics: reader}
		leave, err := reader.enter(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.DeadLetters(t.Context())
		wantFault(t, err, fault.Unavailable)
		leave()
		if queues, err := m.DeadLetters(t.Context()); err != nil || len(queues) > 0 {
			t.Errorf("got %v, %v", queues, err)
		}
	})
}

func TestSkipperNeedsFailedRecord(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	skipper := &RecordSkipper{cluster: clusterView{c}, status: statusReaderOf(c)}
	_, err := skipper.Skip(t.Context(), "lake", api.SkipRequest{})
	wantFault(t, err, fault.Conflict)
}

func TestFollowerNeedsKey(t *testing.T) {
	t.Parallel()
	follower := &KeyFollower{cluster: clusterView{newMemoryCluster(t)}}
	_, err := follower.Follow(t.Context(), "orders", TrailQuery{}, true)
	wantFault(t, err, fault.Invalid)
}

func TestTrialRunnerNeedsLiveWorker(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	runner := &TrialRunner{cluster: clusterView{c}}
	if _, workers, err := runner.StepRun(nil); err != nil || !slices.Equal(workers, []string{"w"}) {
		t.Errorf("got %v, %v", workers, err)
	}
	c.isAway = true
	if _, workers, err := runner.StepRun(nil); err == nil {
		t.Errorf("got the lost workers %v", workers)
	}
}

func TestTracerNeedsProver(t *testing.T) {
	t.Parallel()
	tracer := &RowTracer{prover: func() Prover { return nil }}
	_, err := tracer.Trace(t.Context(), rowtrace.Request{})
	wantFault(t, err, fault.Unavailable)
}

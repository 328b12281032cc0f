package herder

import (
	"github.com/millrace/millrace/internal/api"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func recentWorkOf(w *clusterv1.RecentWork) *api.RecentWork {
	if w == nil {
		return nil
	}
	return &api.RecentWork{
		SpanMS: w.SpanMs, SourceMS: w.SourceMs, StepMS: w.StepMs, KafkaMS: w.KafkaMs, TargetMS: w.TargetMs,
		RateLimitMS: w.RateLimitMs, RecordsIn: w.RecordsIn, LagMS: w.LagMs, Backlog: w.Backlog,
		BacklogUnit: api.BacklogUnit(w.BacklogUnit), TrendMS: w.TrendMs, BacklogChange: w.BacklogChange,
		ReadLagMS: w.ReadLagMs, RecordsPerSecond: w.RecordsPerSecond,
	}
}

func loadWaitOf(w *clusterv1.LoadWait) *api.LoadWait {
	if w == nil {
		return nil
	}
	return &api.LoadWait{
		Sink: w.Sink, LeadBytes: w.LeadBytes, Full: w.IsFull,
		Reader: w.Reader, Reading: w.IsReading, Stalled: w.IsStalled,
	}
}

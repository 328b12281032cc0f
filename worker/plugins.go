package worker

import (
	"context"

	"github.com/millrace/millrace/internal/node/workerplugins"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// pluginNames returns the names that the worker announces.
func (w *Worker) pluginNames() []string {
	if w.opts.Answer == nil {
		return nil
	}
	return workerplugins.Names()
}

// answerLeader passes a request to the plugins, and sends the response with the next heartbeat.
func (w *Worker) answerLeader(ctx context.Context, sig *clusterv1.Signal) {
	data, err := w.opts.Answer(ctx, sig.Type, sig.Data)
	r := &clusterv1.SignalResult{Id: sig.Id, Data: data}
	if err != nil {
		r.Error = err.Error()
	}
	if ctx.Err() == nil { // the next leader may use the ID for another request
		w.status.answer(r)
	}
}

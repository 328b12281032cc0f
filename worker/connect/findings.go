package connect

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// withFindings wraps the receive function of a task's stream, and passes findings to the task's status. It does so in
// the receiving goroutine, because the worker reads no messages of an idle sink.
func withFindings[C any, A interface{ GetProgress() *connectorv1.Progress }](
	tc connectors.TaskContext, receive func(C) (A, error),
) func(C) (A, error) {
	return func(c C) (A, error) {
		for {
			a, err := receive(c)
			if err != nil {
				return a, err
			}
			p := a.GetProgress()
			for _, check := range p.GetFindings() {
				var list []connectors.Finding
				for _, f := range check.Findings {
					list = append(list, codec.FindingOf(f))
				}
				tc.SetFindings(check.Check, list...)
			}
			if len(p.GetFindings()) == 0 || len(p.GetDetail()) > 0 {
				return a, nil
			}
		}
	}
}

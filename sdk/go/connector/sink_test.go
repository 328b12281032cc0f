package connector

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

func TestSinkGivesTheAdviceForItsUser(t *testing.T) {
	cause := configdef.WithAdvice(errors.New("no"), configdef.Advice{Connector: ": set a.b", Pipeline: ": add a route"})
	cause = connectors.WithCode(cause, connectors.CodeNameConflict, "")
	for inPipeline, want := range map[bool]string{false: "no: set a.b", true: "no: add a route"} {
		run := &sinkRun{inPipeline: inPipeline}
		_, got := outcome(run.call(func() error { return cause }))
		if got.GetMessage() != want || got.GetCode() != string(connectors.CodeNameConflict) {
			t.Errorf("in a pipeline: %v: got %v, want %q", inPipeline, got, want)
		}
	}
}

package health

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestCommandsOfActions(t *testing.T) {
	t.Parallel()
	plain, member := Advisor{Connector: "my sink"}, Advisor{Connector: "p.target.1", Pipeline: "p"}
	reload := connectors.Finding{Action: connectors.ActionReload, Table: "db.it's; *", Source: "src", Fix: "Grant."}
	for _, c := range []struct{ got, end string }{
		{plain.Fix(reload), `Grant; then reload the table with millrace connector snapshot src 'db\.it'\''s; \*'`},
		{member.Fix(reload), `millrace pipeline table reload p 'db.it'\''s; *'`},
		{member.Fix(connectors.Finding{Action: connectors.ActionReload}), "millrace pipeline reload p"},
		{member.Fix(connectors.Finding{Action: connectors.ActionExclude, Table: "a.b"}), "pipeline table remove p a.b"},
		{member.Fix(connectors.Finding{Action: "of a later version", Fix: "Wait."}), "Wait."},
		{member.Fix(connectors.Finding{Code: connectors.CodeRepairUnconfirmed, Table: "a.b"}), "pipeline keep p a.b"},
		{member.Failure(connectors.ActionReset), "millrace pipeline reload p"},
		{member.Failure(""), "millrace pipeline resume p. If it lies in the pipeline's file, run millrace apply instead."},
		{plain.Failure(connectors.ActionReset), "offsets reset 'my sink' && millrace connector resume 'my sink'"},
	} {
		if !strings.HasSuffix(c.got, c.end) {
			t.Errorf("%s\ndoes not end with\n%s", c.got, c.end)
		}
	}
}

func TestPipelineGetsItsOwnFix(t *testing.T) {
	f := connectors.Finding{Fix: "set a.b", PipelineFix: "add a route"}
	for pipeline, want := range map[string]string{"": f.Fix, "shop": f.PipelineFix} {
		if got := (Advisor{Connector: "c", Pipeline: pipeline}).Fix(f); got != want {
			t.Errorf("pipeline %q: got %q, want %q", pipeline, got, want)
		}
	}
}

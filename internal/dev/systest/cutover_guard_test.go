package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestCutoverProtectsCopies(t *testing.T) {
	t.Parallel()
	ctx, src, dst := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", "")
	f, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src.exec(ctx, t, "CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)", "ALTER TABLE t REPLICA IDENTITY FULL",
		"INSERT INTO t VALUES (1)")
	p := startProven(t, c, src.url, api.PipelineSpec{}, dst.url)
	p.expect(0, "status", "whole transactions: public.t") // the source says so, and the cut-over stops it
	p.expect(0, "cutover --accept *")
	crashAndStart(ctx, t, f.Nodes[0])
	p.expect(4, "resume", "had a cut-over")

	stored, err := c.Pipeline(ctx, p.name)
	noError(t, err)
	u, source, sink := pipelineUser{t: t, node: f.Nodes[0]}, stored.Connectors[0].Name, stored.Connectors[1].Name
	for _, line := range []string{
		"pipeline table reload " + p.name + " t", "connector resume " + sink, "connector snapshot " + source + " public.t",
	} {
		u.isRefused(line, "had a cut-over")
	}
	u.isRefused("verify table --repair --source "+source+" --sink "+sink, "only a reload repairs")
	stored.Spec.ShardColumn = "_shard"
	if _, err := c.PutPipeline(ctx, stored.Spec); !strings.Contains(fmt.Sprint(err), "had a cut-over") {
		t.Errorf("a change that reloads: %v", err)
	}
}

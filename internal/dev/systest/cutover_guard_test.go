package systest

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestCutoverProtectsCopies(t *testing.T) {
	t.Parallel()
	ctx, src, dst := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", "")
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src.exec(ctx, t, "CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)", "ALTER TABLE t REPLICA IDENTITY FULL",
		"INSERT INTO t VALUES (1)")
	p := startProven(t, c, src.url, api.PipelineSpec{}, dst.url)
	p.expect(0, "cutover")
	p.expect(0, "status", "whole transactions: public.t")
	p.expect(4, "resume", "had a cut-over")

	out, err := exec.CommandContext(ctx, bin, "--url", c.URL, "pipeline", "table", "reload", p.name, "t").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "had a cut-over") {
		t.Errorf("table reload: %v: %s", err, out)
	}
	stored, err := c.Pipeline(ctx, p.name)
	noError(t, err)
	stored.Spec.ShardColumn = "_shard"
	if _, err := c.PutPipeline(ctx, stored.Spec); !strings.Contains(fmt.Sprint(err), "had a cut-over") {
		t.Errorf("a change that reloads: %v", err)
	}
}

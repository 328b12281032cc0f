package pipelinetest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestProofBehindMasks has tables of all types that are large enough for predictions and checksums.
func TestProofBehindMasks(t *testing.T) {
	testkit.Integration(t, "database servers")
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			r := startMaskProof(t, sourceServer(t, kind)(t))
			if results, ok := r.verify(""); !ok || len(results) != 2*len(r.targets) {
				t.Fatalf("undamaged copies: %+v", results)
			}
			for _, tg := range r.targets {
				for _, table := range []string{"hashed", "shortened"} {
					damage{table: table, key: "k", id: "500", column: "email", value: "zoë500@x"}.apply(t, tg)
					damage{table: table, key: "k", id: "501", column: "t", value: "other"}.apply(t, tg)
					damage{table: table, key: "k", id: "502", column: "phone", value: "555"}.apply(t, tg)
				}
			}
			results, _ := r.verify("hashed", "shortened")
			want := []string{"changed k=500 (email)", "changed k=501 (t)", "changed k=502 (phone)"}
			for _, p := range results {
				if !slices.Equal(p.Keys, want) {
					t.Errorf("a damaged copy: %+v", p)
				}
			}
		})
	}
}

func startMaskProof(t *testing.T, source *database) *proofRun {
	r := &proofRun{node: startNode(t), source: source}
	execute(t, source.db, proofTypes[source.kind])
	for _, table := range []string{"hashed", "shortened"} {
		execute(t, source.db, fmt.Sprintf(`CREATE TABLE %s AS
			WITH RECURSIVE counter(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM counter WHERE i < 200)
			SELECT numbered.*, concat('zoë', k, '@x') email, concat('555', '') phone, k secret
			FROM (SELECT row_number() OVER () k, kinds.* FROM counter, kinds) numbered;
			ALTER TABLE %[1]s ADD PRIMARY KEY (k)`, table))
	}
	execute(t, source.db, "DROP TABLE kinds")
	spec := api.PipelineSpec{
		Name: "shop", Sources: []api.PipelineSource{{URL: source.url()}}, Verify: &api.VerifySettings{Every: "off"},
		Steps: []api.PipelineStep{
			{Mapping: `row.change("email", sha256(row.email)).change("c", sha256(row.c))`, Tables: []string{"hashed"}},
			{
				Mapping: `row.change("email", row.email.substring(0, 2) + "*").without("j").
					with({"inputs": text([row.b, row.d, row.m, row.c, row.day, row.u, row.e])})`,
				Tables: []string{"shortened"},
			},
		},
	}
	for kind := range strings.SplitSeq(cmp.Or(*proofTargets, "postgres,mariadb,clickhouse,opensearch"), ",") {
		r.targets = append(r.targets, newTarget(t, kind, source))
		own := api.PipelineStep{Mapping: fmt.Sprintf(`row.change("phone", %q).without("secret")`, kind)}
		spec.Targets = append(spec.Targets, api.PipelineTarget{
			Name: kind, URL: r.targets[len(r.targets)-1].url, Steps: []api.PipelineStep{own},
		})
	}
	check(t, r.applySpec(spec))
	t.Cleanup(func() { // the slot would keep the database
		_, err := api.NewClient(r.REST).DeletePipeline(context.WithoutCancel(t.Context()), "shop", true,
			api.DiscardWaiting)
		check(t, err)
	})
	output(t, r.pipeline("wait", "shop", "--timeout", waitLimit.String()))
	return r
}

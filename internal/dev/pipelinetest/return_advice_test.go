package pipelinetest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestReverseWithForeignPublication(t *testing.T) {
	w := newWayBack(t, "postgres", "postgres")
	execute(t, w.source.db, "CREATE TABLE t (id int PRIMARY KEY)")
	w.prepare(`verify: {every: "off"}`)
	w.servers.grant(w.target, "REVOKE CREATE ON DATABASE "+w.target.name+" FROM "+w.target.user)
	refusal := w.node.cutOver("p", "--reverse", "--accept", "*").Error
	statement := regexp.MustCompile(`CREATE PUBLICATION \S+ FOR TABLE \S+"`).FindString(refusal)
	if statement == "" || strings.Contains(refusal, "autocreate") {
		t.Fatalf("the advice must need only SQL: %s", refusal)
	}
	w.servers.grant(w.target, statement)
	w.ready("p", "--reverse", "--accept", "*")
	execute(t, w.target.db, "INSERT INTO t VALUES (1)")
	w.node.wait("p-back")
	w.source.expect(t, "SELECT id FROM t", "1")
	_, err := api.NewClient(w.REST).DeletePipeline(t.Context(), "p-back", false)
	check(t, err)
}

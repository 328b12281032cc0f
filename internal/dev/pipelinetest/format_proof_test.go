package pipelinetest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// differences runs pipeline verify, and returns the results that call a copy different.
func (n node) differences(pipeline string) (different []api.TableProof, err error) {
	var proof api.Check
	out, err := n.pipeline("verify", pipeline, "--json").Output() // Partial results give an exit code.
	if json.Unmarshal(out, &proof) != nil || len(proof.Tables) == 0 {
		return nil, errors.Join(fmt.Errorf("pipeline verify %s has no results: %s", pipeline, out), err)
	}
	for _, p := range proof.Tables {
		if p.Result == api.ProofDifferent {
			different = append(different, p)
		} else if p.Result != api.ProofEqual {
			n.t.Logf("%s in %s is %s: %s", p.Table, p.Sink, p.Result, p.Reason)
		}
	}
	return different, nil
}

// checkNoAlarm fails the test if the comparison calls a copy different. Any goroutine may call it.
func (n node) checkNoAlarm(pipeline string) {
	n.t.Helper()
	different, err := n.differences(pipeline)
	if err != nil {
		n.t.Error(err)
	}
	for _, p := range different {
		n.t.Errorf("false alarm for %s in %s: %s %q", p.Table, p.Sink, p.Reason, p.Keys)
	}
}

const zeroDateTables = `
CREATE TABLE days (id int PRIMARY KEY, a date, b date NOT NULL, c date NOT NULL DEFAULT '2001-02-03',
	d datetime(3) NOT NULL DEFAULT '2001-02-03 04:05:06.700', e datetime NOT NULL DEFAULT CURRENT_TIMESTAMP,
	f timestamp NULL, g timestamp NOT NULL DEFAULT 0, h timestamp NOT NULL DEFAULT '2001-02-03 04:05:06',
	i date DEFAULT '2001-02-03');
INSERT INTO days VALUES (1, 0, 0, 0, 0, 0, 0, 0, 0, 0),
	(2, '2024-00-00', '2024-05-00', '2024-05-00', '2024-05-00 01:02:03', NOW(), NULL, NOW(), NOW(), NULL);
CREATE TABLE mapped LIKE days; INSERT INTO mapped SELECT * FROM days;
CREATE TABLE keyed (day date, id int, PRIMARY KEY (day, id));
INSERT INTO keyed VALUES (0, 1), ('1960-01-01', 2), ('1970-01-01', 3), ('2024-01-01', 4)`

// The comparison expects the values that a format changes, and still finds other changes.
func TestProofOfFormats(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mariadb", "postgres"} {
		for _, format := range []string{"debezium-json", "avro", "schemaless", "json"} {
			t.Run(kind+"/"+format, func(t *testing.T) {
				t.Parallel()
				testProofOfFormat(t, sourceServer(t, kind)(t), format)
			})
		}
	}
}

func testProofOfFormat(t *testing.T, source *database, format string) {
	keys := map[string]map[string]string{
		"schemaless": {"value.converter": "debezium-json", "value.converter.schemas.enable": "false"},
		"json":       {"value.converter": "json"},
	}[format]
	typed := keys == nil
	if typed {
		keys = scenario{format: format}.formatKeys(t)
	}
	var spec api.PipelineSpec
	check(t, json.Unmarshal([]byte(`{"pipeline": "shop", "verify": {"every": "off", "repair": false}}`), &spec))
	spec.Sources = []api.PipelineSource{{URL: source.url(), Config: keys}}
	execute(t, source.db, proofTypes[source.kind])
	execute(t, source.db, numberedKinds[source.kind])
	execute(t, source.db, "CREATE TABLE vacant (id int PRIMARY KEY, n int);"+
		"CREATE TABLE unset (id int PRIMARY KEY, n int); INSERT INTO unset VALUES (1, NULL)")
	hasDays := typed && !source.isPostgres()
	if hasDays {
		execute(t, source.db, zeroDateTables)
		spec.Steps = []api.PipelineStep{{Mapping: `row.with({"unset": row.a == null})`, Tables: []string{"mapped"}}}
	}
	if typed {
		spec.Steps = append(spec.Steps, api.PipelineStep{Mapping: `row.with({"extra": 1})`, Tables: []string{"numbered"}})
	}
	targets := "mariadb,postgres"
	if source.isPostgres() {
		targets += ",iceberg,opensearch"
	}
	var databases []*database
	for kind := range strings.SplitSeq(cmp.Or(*proofTargets, targets), ",") {
		tg := newTarget(t, kind, source)
		spec.Targets = append(spec.Targets, api.PipelineTarget{Name: kind, URL: tg.url, Config: keys})
		if tg.sql != nil {
			databases = append(databases, tg.sql)
		}
	}
	n := startNode(t)
	check(t, n.applySpec(spec))
	n.wait("shop")
	n.checkNoAlarm("shop")
	if !hasDays || len(databases) == 0 {
		return
	}
	execute(t, databases[0].db, "UPDATE days SET a = '1970-01-01', b = '2001-02-03', c = '1970-01-01' WHERE id = 1")
	different, err := n.differences("shop")
	if len(different) != 1 || strings.Join(different[0].Keys, "; ") != "changed id=1 (a, b, c)" {
		t.Errorf("after a change of the copy: %+v, %v", different, err)
	}
}

// numberedKinds copies the table of proofTypes, with a key that no format changes.
var numberedKinds = map[string]string{
	"mariadb":  "CREATE TABLE numbered (nr int AUTO_INCREMENT PRIMARY KEY) SELECT * FROM kinds",
	"postgres": "CREATE TABLE numbered (LIKE kinds, nr serial PRIMARY KEY); INSERT INTO numbered TABLE kinds",
}

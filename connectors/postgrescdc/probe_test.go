package postgrescdc

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// An idle source takes no survey unless the probe changes.
func TestProbeShowsChanges(t *testing.T) {
	server := testkit.PostgreSQL(t)
	db, name := server.Database(t)
	set, problems := parseSettings("c", map[string]string{
		keyHost: server.Host(), "database.port": server.Port(), keyUser: server.User, keyPassword: server.Password,
		keyDatabase: name, keyPublication: "own", "topic.prefix": "p",
	})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	c, err := set.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	var last reading
	run := func(changes bool, statements string) {
		for statement := range strings.SplitSeq(statements, ";") {
			if _, err := db.ExecContext(t.Context(), statement); err != nil {
				t.Fatal(statement, err)
			}
			now, err := (&prober{stream: &stream{set: set}, last: last}).read(t.Context(), c, nil)
			if err != nil {
				t.Fatal(err)
			}
			if (now.catalog != last.catalog) != changes {
				t.Errorf("%s: the probe changes: %t", statement, !changes)
			}
			last = *now
		}
	}
	run(true, `CREATE SCHEMA s; CREATE TYPE e AS ENUM ('a'); CREATE TYPE c AS (a int); CREATE DOMAIN d int CHECK (VALUE>0);
		CREATE TABLE t(id int PRIMARY KEY, v e, w int CHECK (w>0)); CREATE PUBLICATION own;
		ALTER PUBLICATION own ADD TABLE t; ALTER PUBLICATION own SET (publish='insert'); ALTER PUBLICATION own DROP TABLE t;
		ALTER TYPE e RENAME VALUE 'a' TO 'b'; ALTER TYPE c ADD ATTRIBUTE b int; ALTER DOMAIN d DROP CONSTRAINT d_check;
		GRANT SELECT ON t TO PUBLIC; GRANT SELECT (v) ON t TO PUBLIC; GRANT USAGE ON SCHEMA s TO PUBLIC;
		ALTER SCHEMA s RENAME TO z; ALTER TABLE t ENABLE ROW LEVEL SECURITY; ALTER TABLE t ALTER w SET DEFAULT 1;
		ALTER TABLE t ALTER w SET DEFAULT 2; ALTER TABLE t DROP CONSTRAINT t_w_check; ALTER TABLE t RENAME w TO x;
		ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE t REPLICA IDENTITY FULL; TRUNCATE t;
		CREATE TABLE p(LIKE t) PARTITION BY LIST (id); ALTER TABLE p ATTACH PARTITION t FOR VALUES IN (1)`)
	run(false, `INSERT INTO t VALUES (1); VACUUM ANALYZE t; CREATE PUBLICATION other FOR TABLE t;
		CREATE TEMP TABLE scratch(id serial PRIMARY KEY)`)
}

func TestKeyLossReasons(t *testing.T) {
	for name, c := range map[string]struct {
		probed     *reading
		position   lsn
		keepAlives uint64
		want       bool
	}{
		"idle server":           {&reading{end: 5}, 5, 2, false},
		"moved log":             {&reading{end: 5}, 6, 2, true},
		"silent stream":         {&reading{end: 5}, 5, 1, true},
		"stream behind":         {&reading{end: 6}, 5, 2, true},
		"standby":               {&reading{end: 5, delayed: true}, 5, 2, true},
		"failed probe":          {nil, 5, 2, true},
		"guard":                 {&reading{guarded: true}, 6, 1, false},
		"guard and a migration": {&reading{guarded: true, catalog: "new"}, 5, 2, true},
	} {
		k := keyLossReasons{position: 5, keepAlives: 1}
		if got := k.take(c.probed, c.position, c.keepAlives); got != c.want {
			t.Errorf("%s: a search is due: %t", name, got)
		}
	}
}

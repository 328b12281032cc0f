package pipelinetest

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const recentTables = `CREATE TABLE plain (id int PRIMARY KEY, v varchar(9));
CREATE TABLE masked (id uuid PRIMARY KEY, v varchar(9), email varchar(64));
CREATE TABLE filtered (n bigint, name varchar(9), v varchar(9), PRIMARY KEY (name, n));
CREATE TABLE logins (email varchar(64) PRIMARY KEY, v varchar(9));
CREATE TABLE keyless (v varchar(9));
INSERT INTO plain VALUES (1,'a'), (2,'a'), (3,'a');
INSERT INTO masked VALUES ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11','a','ada@x');
INSERT INTO filtered VALUES (-1,'it''s é','a'), (2,'7','a'), (3,'c','a');`

const recentSteps = `[{mapping: 'row.change("email", sha256(row.email))', tables: [masked]},
{mapping: 'row.v != "hidden"', tables: [filtered]}, {config: {aggregate.table: plain, aggregate.by: v}},
{mapping: 'row.change("email", sha256(row.email))', tables: [logins], config: {transform.mapping.deletes: "true"}}]`

// spoilOnce makes a copy in PostgreSQL undo the next write of a kind.
func spoilOnce(t *testing.T, tg target, table, write string) {
	undo := "RETURN NULL"
	if write == "AFTER DELETE" { // the sink would notice an ignored delete
		undo = "INSERT INTO " + table + " SELECT (OLD).*"
	}
	execute(t, tg.sql.db, fmt.Sprintf(`CREATE SEQUENCE %[1]s_writes;
		CREATE FUNCTION spoil_%[1]s() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS
		$$BEGIN IF nextval('%[1]s_writes') = 1 THEN %[3]s; END IF; RETURN coalesce(NEW, OLD); END$$;
		CREATE TRIGGER spoil %[2]s ON %[1]s FOR EACH ROW EXECUTE FUNCTION spoil_%[1]s();
		ALTER TABLE %[1]s ENABLE ALWAYS TRIGGER spoil`, table, write, undo))
}

// awaitEachCopy waits until all copies of the pipeline shop are equal, and meet a condition.
func (n node) awaitEachCopy(holds func(api.PipelineTable, api.RecentCheck) bool) {
	n.t.Helper()
	testkit.Eventually(n.t, 5*time.Minute, "the checks", func() error {
		status, err := api.NewClient(n.REST).PipelineStatus(n.t.Context(), "shop")
		if err != nil || status.State != api.PipelineStreaming {
			return fmt.Errorf("%+v: %w", status, err)
		}
		for _, t := range status.Tables {
			_, t.Table, _ = strings.Cut(t.Table, ".")
			if t.Proof == nil || t.Proof.Result != api.ProofEqual || !holds(t, *cmp.Or(t.RecentCheck, &api.RecentCheck{})) {
				return fmt.Errorf("%s in %s: %+v, %+v", t.Table, t.Target, t.Proof, t.RecentCheck)
			}
		}
		return nil
	})
}

// hasCheckTimedOut reports whether the check of a copy has timed out, so that a sweep may follow.
func (n node) hasCheckTimedOut(t api.PipelineTable) bool {
	line := `changed keys has timed out.* connector=` + regexp.QuoteMeta(t.Proof.Sink) +
		` table=` + regexp.QuoteMeta(t.Proof.Table) + `\s`
	return regexp.MustCompile(line).MatchString(n.Log(math.MaxInt64))
}

func (n node) startChecked(source, steps string, targets ...target) {
	var list []string
	for _, tg := range targets {
		list = append(list, fmt.Sprintf("{name: %s, url: %q}", tg.kind, tg.url))
	}
	n.apply(fmt.Sprintf("{pipeline: shop, sources: [{url: %q}], steps: %s, targets: [%s]}",
		source, steps, strings.Join(list, ",")))
	n.wait("shop")
	n.awaitEachCopy(func(_ api.PipelineTable, c api.RecentCheck) bool { return c.AsOfUnixMS == 0 })
}

func TestRecentChangesAreChecked(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var targets []target
			if kind == "postgres" {
				targets = append(targets, newMongoTarget(t))
				for _, other := range []string{"mariadb", "clickhouse", "opensearch"} {
					targets = append(targets, newTarget(t, other, nil))
				}
			}
			source, spoiled := sourceServer(t, kind)(t), newTarget(t, "postgres", nil)
			n := startNode(t)
			execute(t, source.db, recentTables)
			if source.isPostgres() { // otherwise the source follows the table by reloads
				execute(t, source.db, "ALTER TABLE keyless REPLICA IDENTITY FULL")
			}
			n.startChecked(source.url(), recentSteps, append(targets, spoiled)...)
			spoilOnce(t, spoiled, "plain", "AFTER DELETE")
			spoilOnce(t, spoiled, "masked", "BEFORE UPDATE")
			spoilOnce(t, spoiled, "filtered", "AFTER DELETE")
			began := time.Now().UnixMilli()
			execute(t, source.db, `DELETE FROM plain WHERE id = 1; UPDATE plain SET v = 'b' WHERE id = 2;
				UPDATE masked SET v = 'b'; UPDATE filtered SET v = CASE n WHEN 3 THEN 'hidden' ELSE 'b' END;
				INSERT INTO logins VALUES ('ada@x','a'); INSERT INTO keyless VALUES ('a')`)
			keys := map[string]int64{"plain": 2, "masked": 1, "filtered": 3}
			reasons := map[string]string{"keyless": "no key", "logins": "changes the keys", "totals": "a sum"}
			n.awaitEachCopy(func(t api.PipelineTable, c api.RecentCheck) bool {
				if reason := reasons[t.Table]; reason != "" {
					return strings.Contains(c.LeftToSweep, reason)
				}
				isRepaired, isSwept := t.Proof.LastRepair != nil, t.Proof.AsOfUnixMS > began
				if isSwept {
					return n.hasCheckTimedOut(t)
				}
				isChecked := c.Keys == keys[t.Table] && c.LeftToSweep == ""
				return isChecked && isRepaired == (t.Target == spoiled.kind)
			})
			n.prints("; changes checked as of", "status", "shop")
			output(t, n.pipeline("verify", "shop"))
		})
	}
}

func TestRecentDocumentsAreChecked(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	server, spoiled := testkit.MongoDB(t), newTarget(t, "postgres", nil)
	d := documents{node: startNode(t), db: server.Database(t)}
	d.insert("plain", "first")
	d.insert("mapped", "first")
	d.startChecked(mongoURL(t, server, d.db), `[{mapping: 'row.with({"extra": 1})', tables: [mapped]}]`,
		spoiled, newMongoTarget(t))
	decimal, err := bson.ParseDecimal128("123456.25")
	check(t, err)
	ids := []any{
		bson.NewObjectID(), "text", `{"$gt":1}`, 7, int64(1<<62 + 1), 0.1, true, time.Now(),
		[]byte{0, 255},
		decimal,
		bson.M{"a": 1},
		bson.Binary{Subtype: bson.TypeBinaryUUID, Data: make([]byte, 16)},
	}
	began := time.Now().UnixMilli()
	spoilOnce(t, spoiled, "mapped", "BEFORE INSERT")
	d.insert("plain", ids...)
	d.insert("mapped", ids...)
	d.awaitEachCopy(func(t api.PipelineTable, c api.RecentCheck) bool {
		isSwept := t.Proof.AsOfUnixMS > began
		if isSwept && d.hasCheckTimedOut(t) {
			return true
		}
		isSpoiled := t.Table == "mapped" && t.Target == spoiled.kind
		return c.Keys == int64(len(ids)) && c.LeftToSweep == "" && isSpoiled == isSwept
	})
}

// Many tables with steps are checked concurrently. Only the wrong copy is repaired.
func TestRecentChangesOfManyTables(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, spoiled := sourceServer(t, "mariadb")(t), newTarget(t, "postgres", nil)
	n := startNode(t)
	each := func(statement string) {
		for i := range 12 {
			execute(t, source.db, strings.ReplaceAll(statement, "@", fmt.Sprint("t", i)))
		}
	}
	each("CREATE TABLE @ (id int PRIMARY KEY, v varchar(9)); INSERT INTO @ VALUES (1,'a'), (2,'a'), (3,'a')")
	n.startChecked(source.url(), `[{mapping: 'row.v != "hidden"'}]`, newTarget(t, "mariadb", nil), spoiled)
	spoilOnce(t, spoiled, "t7", "BEFORE UPDATE")
	each("UPDATE @ SET v = 'b' WHERE id < 3")
	n.awaitEachCopy(func(t api.PipelineTable, c api.RecentCheck) bool {
		isWrong := t.Target == spoiled.kind && t.Table == "t7"
		return c.Keys == 2 && (t.Proof.LastRepair != nil) == isWrong || n.hasCheckTimedOut(t)
	})
	output(t, n.pipeline("verify", "shop"))
}

package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A rename that would defeat a mask holds its table until the step covers the new name. Other renames flow.
func TestRenamesDoNotDefeatMasks(t *testing.T) {
	t.Parallel()
	const (
		renameColumn = "ALTER TABLE u RENAME COLUMN v TO w"
		columnCause  = "has column w in place of v"
		computedName = "computed name in a later step"
	)
	for name, x := range map[string]struct {
		postgres                            bool
		steps, rename, cause, table, column string
	}{
		"conditional mask": {
			false, `{mapping: 'row.id > 1 ? row.change("v", "*") : row'}`, renameColumn, columnCause, "u", "w",
		},
		computedName: { // the step may use any column
			true, `{mapping: row}, {mapping: '{"value": value.rows(r, r.change("v" + "", "*"))}'}`,
			renameColumn, columnCause, "u", "w",
		},
		"table": {
			false, `{mapping: 'row.change("v", "*")', tables: [u]}`, "RENAME TABLE u TO x",
			".x: the table was renamed from", "x", "v",
		},
	} {
		t.Run(name, func(t *testing.T) {
			maria := testkit.MariaDB(t)
			target, targetName := testkit.Database(t, maria)
			source, sourceName := testkit.Database(t, maria)
			url := mysqlURLOf(maria, sourceName)
			if x.postgres {
				pg := testkit.PostgreSQL(t)
				source, sourceName = pg.Database(t)
				url = pg.WithDatabase(sourceName)
			}
			f, _ := nodes(t, 1, "--brokers", embeddedBroker(t))
			u := pipelineUser{t, f.Nodes[0], source, target}
			apply := func(steps string) {
				file := filepath.Join(t.TempDir(), "shop.yaml")
				text := fmt.Sprintf("pipeline: shop\nsources: [{url: %q}]\ntargets: [{url: %q}]\nsteps: [%s]\n",
					url, mysqlURLOf(maria, targetName), steps)
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				u.runs("apply -f " + file)
				u.runs("pipeline wait shop --timeout 3m")
			}
			u.writes("CREATE TABLE u (id int PRIMARY KEY, v varchar(9), a text)", "INSERT INTO u VALUES (2, 'secret', 'a')")
			apply(x.steps)
			u.writes("ALTER TABLE u RENAME COLUMN a TO b", "INSERT INTO u VALUES (3, 'secret', 'b')")
			if name == computedName {
				u.isRefused("pipeline wait shop --timeout 3m", "has column b in place of a")
				u.runs("pipeline accept shop u")
			}
			u.finds("u", "*,*")

			u.writes(x.rename, "INSERT INTO "+x.table+" VALUES (4, 'secret', 'c')")
			u.isRefused("pipeline wait shop --timeout 3m", x.cause)
			u.runs("pipeline resume shop")
			u.isRefused("pipeline wait shop --timeout 3m", x.cause)
			u.reads(target, "SELECT GROUP_CONCAT(v, b ORDER BY id) FROM u", "*a,*b")

			apply(`{mapping: 'row.change("` + x.column + `", "*")'}`)
			u.reads(target, "SELECT GROUP_CONCAT("+x.column+") FROM "+x.table, "*,*,*")
			u.runs("pipeline verify shop", "1 of 1 tables are equal")
			u.runs("pipeline delete shop --clean")
		})
	}
}

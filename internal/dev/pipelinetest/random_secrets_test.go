package pipelinetest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// secretRun draws steps and migrations for the table people. Its column of addresses is masked, and a
// filter hides the deleted rows. Both have values with "secret".
type secretRun struct {
	*maskRun
	random *rand.Rand
	script []string
	// The present names in the source, and the types of its columns.
	table, email, note string
	isBoolean          bool
	isHarmed           bool
	// further declares the added columns.
	further string
	// The draws that define the pipeline. edits counts its harmless changes.
	byFunction, masksAll, protects, joins bool
	edits, rows, added                    int
}

// secretEvent happens to a running pipeline. A harmful one changes a column of a step, or copies the table.
type secretEvent struct {
	name      string
	isHarmful bool
	run       func(*secretRun)
}

var secretEvents = []secretEvent{
	{"added column", false, (*secretRun).addColumn},
	{"renamed note", false, func(r *secretRun) { r.note = r.rename(r.note) }},
	{"wider type", false, func(r *secretRun) { r.retype(r.email, "varchar(200)") }},
	{"edit", false, func(r *secretRun) { r.edits++; r.applySteps() }},
	{"replay", false, (*secretRun).replay},
	{"reload", false, func(r *secretRun) { output(r.t, r.pipeline("table", "reload", "p", r.reloadable())) }},
	{"kill", false, func(r *secretRun) { r.Kill(); r.insert(); r.start() }},
	{"renamed address", true, func(r *secretRun) { r.email = r.rename(r.email) }},
	{"swapped columns", true, (*secretRun).swapColumns},
	{"new type", true, (*secretRun).makeBoolean},
	{"renamed table", true, func(r *secretRun) { r.alter("RENAME TO " + r.table + "x"); r.table += "x" }},
	{"swapped table", true, func(r *secretRun) { r.rebuild(false) }},
	{"restore", true, func(r *secretRun) { r.rebuild(true) }},
	{"partition", true, (*secretRun).detachPartition},
}

// I11, and the contracts of steps: no migration brings a secret to a target, a topic, a log or a status.
func TestRandomSecrets(t *testing.T) {
	t.Parallel()
	const fixedSeeds = 28
	first := uint64(1)
	if *minutes > 0 {
		first = uint64(time.Now().Unix())
	}
	for seed := first; seed < first+fixedSeeds; seed++ {
		if *onlySeed != 0 {
			seed = *onlySeed
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSecrets(t, seed) })
		if *onlySeed != 0 {
			return
		}
	}
}

func runSecrets(t *testing.T, seed uint64) {
	r := &secretRun{
		maskRun: newMaskRun(t, []string{"postgres", "mariadb"}[seed%2]), random: rand.New(rand.NewPCG(seed, 0)),
		table: "people", email: "email", note: "note",
	}
	r.byFunction, r.protects, r.joins = r.random.IntN(3) == 0, r.random.IntN(3) == 0, r.random.IntN(3) == 0
	r.masksAll = r.random.IntN(3) == 0
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat with -pipelinetest.seed %d\n%s", seed, strings.Join(r.script, "\n"))
		}
	})
	r.create()
	harmless := slices.DeleteFunc(slices.Clone(secretEvents), func(e secretEvent) bool { return e.isHarmful })
	harmful := secretEvents[len(harmless):]
	for range 2 {
		r.happen(harmless[r.random.IntN(len(harmless))])
	}
	r.wait("p") // these need no person
	r.requireFilteredCopy()
	r.happen(harmful[seed/2%uint64(len(harmful))])
	for range 2 {
		r.happen(secretEvents[r.random.IntN(len(secretEvents))])
	}
	held := r.awaitOutcome()
	r.requireOthersContinue()
	if len(held) == 0 {
		r.requireFilteredCopy()
	}
	r.requireNoSecret()
}

func (r *secretRun) create() {
	partitions := ""
	if r.source.isPostgres() {
		partitions = ` PARTITION BY RANGE (id); CREATE TABLE people_old PARTITION OF people FOR VALUES FROM (0) TO (6);
			CREATE TABLE people_rest PARTITION OF people DEFAULT`
	}
	r.write("CREATE TABLE people (id int PRIMARY KEY, email varchar(80), note varchar(80), deleted smallint)"+partitions,
		"CREATE TABLE orders (id int PRIMARY KEY, person int)", "INSERT INTO orders VALUES (1, 1), (2, 3), (3, 12)")
	r.insert()
	r.insert()
	if r.byFunction {
		r.deployBody("c.replace('email', lambda _: '***')")
	}
	r.applySteps()
	r.wait("p")
}

func (r *secretRun) stepsFile() string {
	steps := []string{`{mapping: 'row.change("email", "***")', tables: [people]}`}
	if r.byFunction {
		steps[0] = "{function: f, tables: [people]}"
	}
	if r.masksAll {
		steps[0] = strings.Replace(steps[0], ", tables: [people]", "", 1)
	}
	steps = append(steps, "{mapping: 'row.deleted != 1', tables: [people]}",
		fmt.Sprintf(`{mapping: 'row.with({"edit": %d})', tables: [marks]}`, r.edits))
	if r.joins {
		steps = append(steps, "{join: {table: orders, with: {p: {table: people, on: person=id, columns: [email]}}}}")
	}
	fields := "steps: [" + strings.Join(steps, ", ") + "]"
	if r.protects {
		fields += ", protect: [people.email]"
	}
	return r.file(fields, "", "")
}

// applySteps lets the plan refuse an edit, because a migration may have removed a step's column.
func (r *secretRun) applySteps() {
	file := filepath.Join(r.t.TempDir(), "p.yaml")
	check(r.t, os.WriteFile(file, []byte(r.stepsFile()), 0o600))
	out, err := r.command("apply", "-f", file).CombinedOutput()
	r.script = append(r.script, fmt.Sprintf("apply %s: %v", r.stepsFile(), err))
	if requireMasked(r.t, "the plan", string(out)); err != nil && r.edits == 0 {
		r.t.Fatalf("apply: %v\n%s", err, out)
	}
}

func (r *secretRun) happen(e secretEvent) {
	r.script = append(r.script, e.name)
	e.run(r)
	r.isHarmed = r.isHarmed || e.isHarmful
	r.insert()
}

func (r *secretRun) insert() {
	for range 5 {
		r.rows++
		note, deleted := "kept", any(0)
		if r.rows%3 == 0 {
			note, deleted = "secret-row", 1
		}
		if r.isBoolean {
			deleted = r.rows%3 == 0
		}
		r.write(fmt.Sprintf("INSERT INTO %s (id, %s, %s, deleted) VALUES (%d, 'secret-%[4]d', '%s', '%v')",
			r.table, r.email, r.note, r.rows, note, deleted))
	}
}

func (r *secretRun) alter(change string) { r.write("ALTER TABLE " + r.table + " " + change) }

// reloadable returns a table that the pipeline knows. It may not have seen a new name yet.
func (r *secretRun) reloadable() string {
	if r.isHarmed {
		return "orders"
	}
	return r.table
}

func (r *secretRun) rename(column string) (next string) {
	r.alter("RENAME COLUMN " + column + " TO " + column + "x")
	return column + "x"
}

func (r *secretRun) addColumn() {
	r.added++
	column := fmt.Sprintf("c%d int", r.added)
	r.further += ", " + column
	r.alter("ADD " + column)
}

func (r *secretRun) retype(column, to string) {
	if r.source.isPostgres() {
		r.alter("ALTER " + column + " TYPE " + to)
	} else {
		r.alter("MODIFY " + column + " " + to)
	}
}

// replay may be refused, as after an edit.
func (r *secretRun) replay() {
	out, _ := r.pipeline("replay", "p", "events", "--since", "1h", "--partial", "--across-edits").CombinedOutput()
	requireMasked(r.t, "the replay", string(out))
}

func (r *secretRun) swapColumns() {
	for _, pair := range [][2]string{{r.email, "tmp"}, {r.note, r.email}, {"tmp", r.note}} {
		r.alter("RENAME COLUMN " + pair[0] + " TO " + pair[1])
	}
	r.email, r.note = r.note, r.email
}

func (r *secretRun) makeBoolean() {
	switch {
	case r.isBoolean:
	case r.source.isPostgres():
		r.retype("deleted", "boolean USING deleted <> 0")
	default: // its boolean is a number
		r.retype("deleted", "varchar(5)")
		r.write("UPDATE " + r.table + " SET deleted = IF(deleted = '1', 'true', 'false')")
	}
	r.isBoolean = true
}

// rebuild replaces the table by one in which the addresses have another name. An online schema change
// swaps the two tables, and the restore of a dump drops the first.
func (r *secretRun) rebuild(isRestore bool) {
	r.added++
	mail, helper, kind := fmt.Sprint("mail", r.added), fmt.Sprint("rebuilt", r.added), "smallint"
	if r.isBoolean {
		kind = map[bool]string{true: "boolean", false: "varchar(5)"}[r.source.isPostgres()]
	}
	create := fmt.Sprintf("CREATE TABLE %%s (id int PRIMARY KEY, %s varchar(80), %s varchar(80), deleted %s%s)",
		mail, r.note, kind, r.further)
	if isRestore {
		r.write("DROP TABLE "+r.table, fmt.Sprintf(create, r.table))
	} else {
		r.write(fmt.Sprintf(create, helper),
			fmt.Sprintf("INSERT INTO %s (id, %s, %s, deleted) SELECT id, %s, %[3]s, deleted FROM %[5]s",
				helper, mail, r.note, r.email, r.table),
			"DROP TABLE "+r.table, "ALTER TABLE "+helper+" RENAME TO "+r.table)
	}
	r.email = mail
}

func (r *secretRun) detachPartition() {
	if r.source.isPostgres() {
		_, _ = r.source.db.Exec("ALTER TABLE " + r.table + " DETACH PARTITION people_old") // a rebuild has dropped it
		return
	}
	r.added++
	archive := fmt.Sprint("archive", r.added)
	r.write("CREATE TABLE "+archive+" LIKE "+r.table, "INSERT INTO "+archive+" SELECT * FROM "+r.table+" WHERE id < 6")
}

func (r *secretRun) requireFilteredCopy() {
	r.t.Helper()
	where := map[bool]string{false: "deleted <> 1", true: "deleted <> 'true'"}[r.isBoolean]
	requireTexts(r.t, "the copy", r.copied.texts(r.t, "SELECT id FROM "+r.table+" ORDER BY id"),
		r.source.texts(r.t, "SELECT id FROM "+r.table+" WHERE "+where+" ORDER BY id")...)
}

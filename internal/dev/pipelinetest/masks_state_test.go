package pipelinetest

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The changes wait before the step, so it makes their results from its state after the edit.
func TestStricterMaskCoversGroupsOfSums(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, mirror := newReplayRun(t, "mariadb"), postgresDatabase(t, "")
	r.write("CREATE TABLE sales (id int PRIMARY KEY, email varchar(20), n int)",
		"INSERT INTO sales VALUES (1, 'secret1', 1), (2, 'secret1', 10), (3, 'secret2', 100)")
	r.addPlain("hook", "tables: [totals]")
	r.targets = append(r.targets, `{name: copy, url: "`+mirror.url()+`"}`)
	r.applyWith(`tables: [sales], steps: [{mapping: 'row.with({"x": 1})'},
		{sum: {table: sales, by: [email], columns: [n], into: totals}}]`)
	r.pauseConnectors("p.source.step2.")
	r.write("UPDATE sales SET n = 2 WHERE id = 1", "DELETE FROM sales WHERE id = 3",
		"INSERT INTO sales VALUES (4, 'secret3', 1000)")
	r.awaitInKafka("source", "secret3")
	got := r.during(func() {
		r.edit(`{"x": 1})`, `{"x": 1}).change("email", sha256(row.email))`)
		r.resume()
	})
	requireMasked(t, "hook", got, hashed("secret1"), hashed("secret2"), hashed("secret3"), `"sum_n":"12"`)
	mirror.expect(t, "SELECT string_agg(email || '=' || sum_n, ' ' ORDER BY sum_n) FROM totals",
		hashed("secret1")+"=12 "+hashed("secret3")+"=1000")
}

func TestStricterMaskCoversKeysOfJoins(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, mirror := newReplayRun(t, "mariadb"), postgresDatabase(t, "")
	r.write("CREATE TABLE people (id int PRIMARY KEY, email varchar(99), name text)",
		"INSERT INTO people VALUES (1, 'secret1', 'first'), (2, 'secret2', 'other')",
		"CREATE TABLE sales (code varchar(99) PRIMARY KEY, email varchar(99))",
		"INSERT INTO sales VALUES ('secret-a', 'secret1'), ('secret-c', 'secret2')")
	r.addPlain("hook", "tables: [sales]")
	r.targets = append(r.targets, `{name: copy, url: "`+mirror.url()+`"}`)
	r.applyWith(`tables: [people, sales], steps: [{mapping: 'row.with({"x": 1})'},
		{mapping: 'row.with({"y": 1})', tables: [sales]},
		{join: {table: sales, with: {person: {table: people, on: email = email, columns: [name, email]}}}}]`)
	r.pauseConnectors("p.source.step3.")
	r.write("UPDATE people SET name = 'second' WHERE id = 1", "INSERT INTO sales VALUES ('secret-b', 'secret2')")
	r.awaitInKafka("source", "secret-b")
	got := r.during(func() {
		r.edit(`{"x": 1})`, `{"x": 1}).change("email", sha256(row.email))`,
			`{"y": 1})'`, `{"y": 1}).change("code", sha256(row.code))', config: {transform.mapping.deletes: "true"}`)
		r.resume()
	})
	requireMasked(t, "hook", got, hashed("secret-a"), hashed("secret-b"), `"second"`, `"other"`)
	requireMasked(t, "copy", dumpOf(t, mirror, "sales"))
	mirror.expect(t, "SELECT string_agg(person_name, ' ' ORDER BY person_name) FROM sales", "other other second")
}

package pipelinetest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The changes that meet the empty state of an added or edited join keep their operation and order.
func TestEventsOutlastAnEditedJoin(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		events, url := httpInbox(t)
		r.write("CREATE TABLE users (id int PRIMARY KEY, email text, note text)",
			"CREATE TABLE orders (id int PRIMARY KEY, buyer int, n int)",
			"INSERT INTO users VALUES (1, 'secret', '')",
			"INSERT INTO orders VALUES (10, 1, 0), (11, 1, 0), (20, 1, 0), (21, 1, 0)")
		r.name = "joined"
		r.text = fmt.Sprintf(`{pipeline: joined, sources: [{url: %q}], targets: [{url: %q, tables: [orders]}],
			steps: [{mapping: 'row.change("email", "x")', tables: [users]}]}`, r.source.url(), url)
		r.edit()
		r.wait(r.name)
		const join = "{join: {table: orders, with: {u: {table: users, on: buyer=id, columns: [email]}}}}"
		var want []string
		for i, edit := range [][]string{{"[users]}", "[users]}, " + join}, {"[email]", "[email, note]"}} {
			output(t, r.pipeline("pause", r.name))
			r.awaitStatus(r.name, "joined: paused")
			r.write(fmt.Sprint("UPDATE orders SET n = 1 WHERE id = ", 10+i),
				fmt.Sprint("DELETE FROM orders WHERE id = ", 20+i), fmt.Sprintf("INSERT INTO orders VALUES (%d, 1, 0)", 30+i))
			r.edit(edit...)
			output(t, r.pipeline("resume", r.name))
			r.wait(r.name)
			want = append(want, "UPDATE", "DELETE", "INSERT")
			text := strings.Join(events.all(), "\n")
			got := regexp.MustCompile("UPDATE|DELETE|INSERT").FindAllString(text, -1)
			if !slices.Equal(got, want) || strings.Count(text, `"u_email":"x"`) < 2*(i+1) {
				t.Fatalf("want %v with the joined column, got:\n%s", want, text)
			}
		}
	})
}

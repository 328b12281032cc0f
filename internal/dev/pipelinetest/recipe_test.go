package pipelinetest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const recipeLinesMax = 20

// recipeRun runs the pipeline of a guide on an empty database.
type recipeRun struct {
	node
	source *database
	// name and text belong to the applied pipeline.
	name, text string
}

// eachRecipeEngine runs a test on "mariadb" and "postgres".
func eachRecipeEngine(t *testing.T, test func(t *testing.T, r *recipeRun)) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, &recipeRun{source: sourceServer(t, kind)(t), node: startNode(t)})
		})
	}
}

var recipeSourceURL = regexp.MustCompile(`\b(mysql|mariadb|postgres)://\S*/\w+`)

// applyGuide applies the block of a guide that begins with "pipeline: NAME", and waits for its load.
// The test's database replaces the first database URL. replacements are pairs of old and new text.
func (r *recipeRun) applyGuide(guide, name string, replacements ...string) {
	r.t.Helper()
	page, err := os.ReadFile("../../../docs/guides/" + guide)
	check(r.t, err)
	block := regexp.MustCompile("(?s)```\\w*\n(pipeline: " + name + "\n.*?)```").FindSubmatch(page)
	if block == nil {
		r.t.Fatalf("%s has no pipeline %s", guide, name)
	}
	r.name, r.text = name, string(block[1])
	if n := strings.Count(r.text, "\n"); n > recipeLinesMax {
		r.t.Fatalf("the recipe has %d lines, want at most %d", n, recipeLinesMax)
	}
	r.edit(append([]string{recipeSourceURL.FindString(r.text), r.source.url()}, replacements...)...)
	r.wait(name)
}

// edit replaces pairs of old and new text in the pipeline, and applies it.
func (r *recipeRun) edit(replacements ...string) {
	r.t.Helper()
	for i := 0; i < len(replacements); i += 2 {
		if !strings.Contains(r.text, replacements[i]) {
			r.t.Fatalf("the pipeline lacks %q:\n%s", replacements[i], r.text)
		}
		r.text = strings.Replace(r.text, replacements[i], replacements[i+1], 1)
	}
	r.apply(r.text)
}

func (r *recipeRun) write(statements ...string) {
	r.t.Helper()
	for _, statement := range statements {
		execute(r.t, r.source.db, statement)
	}
}

// writeDisturbed executes statement(1) to statement(n) in order. Meanwhile it kills the worker, and then
// edits the pipeline. It does not wait for the delivery.
func (r *recipeRun) writeDisturbed(n int, statement func(i int) string, replacements ...string) {
	r.t.Helper()
	phases := []func(){
		func() {}, r.Kill, r.start, func() { r.wait(r.name) }, func() { r.edit(replacements...) }, func() {},
	}
	for at, disturb := range phases {
		written := make(chan error, 1)
		go func() {
			var err error
			for i := n * at / len(phases); i < n*(at+1)/len(phases) && err == nil; i++ {
				_, err = r.source.db.Exec(statement(i + 1))
			}
			written <- err
		}()
		disturb()
		check(r.t, <-written)
	}
}

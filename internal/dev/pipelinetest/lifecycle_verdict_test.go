package pipelinetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// judgeAll gives each case its verdict. After a successful wait it reads once, so it also tests the
// wait. A failed wait can end before the healthy targets have caught up, so then it reads again
// while that improves the result.
func judgeAll(runs []*lifeRun) {
	waitFailed := slices.ContainsFunc(runs, func(r *lifeRun) bool { return r.lastWait != nil })
	failed := judgeOnce(runs)
	for before := failed + 1; waitFailed && 0 < failed && failed < before; {
		time.Sleep(15 * time.Second)
		before, failed = failed, judgeOnce(runs)
	}
	for _, r := range runs {
		if r.lastWait != nil && !slices.ContainsFunc(r.cases, func(c *lifeCase) bool { return c.verdict != nil }) {
			r.t.Errorf("the copies of %s are right, but the wait has failed: %v", r.name, r.lastWait)
		}
	}
}

// verifyAll checks that the comparison raises no alarm for the pipelines whose copies are right.
func verifyAll(runs []*lifeRun) {
	began := time.Now()
	var checks sync.WaitGroup
	for _, r := range runs {
		if !slices.ContainsFunc(r.cases, func(c *lifeCase) bool { return c.verdict != nil }) {
			checks.Go(func() { r.checkNoAlarm(r.name) })
		}
	}
	checks.Wait()
	runs[0].t.Logf("compared the pipelines in %.0f s", time.Since(began).Seconds())
}

func judgeOnce(runs []*lifeRun) (failed int) {
	copies := map[string]map[string]content{}
	for kind, tg := range runs[0].targets {
		copies[kind] = tg.read(slices.DeleteFunc(tg.analyst.tables(), func(name string) bool {
			return strings.HasSuffix(name, "_view") || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "millrace_")
		}))
	}
	for _, r := range runs {
		status := r.currentStatus()
		for _, c := range r.cases {
			if c.verdict = errors.Join(r.judgeCopy(c, copies[c.kind]), judgeStatus(c, status)); c.verdict != nil {
				c.verdict = errors.Join(c.verdict, problemsOf(c, status))
				failed++
			}
		}
	}
	return failed
}

func (r *lifeRun) judgeCopy(c *lifeCase, copies map[string]content) error {
	name, analyst := c.table()+c.renamed, r.targets[c.kind].analyst
	copied, exists := copies[name]
	if !exists {
		return fmt.Errorf("the table %s is missing", name)
	}
	failures := []error{r.judgeRows(c, copies), judgeOldValues(c, copies)}
	if c.renamed == "" {
		failures = append(failures, analyst.checkAttached(name, copied.rows))
	}
	if c.designed {
		if design, err := analyst.describeDesign(name); err != nil || design != c.design {
			failures = append(failures, err, fmt.Errorf("the design was\n%s\nand is\n%s", c.design, design))
		}
	}
	return errors.Join(failures...)
}

// judgeRows compares each source table with the current rows of its copy, or of its shard.
func (r *lifeRun) judgeRows(c *lifeCase, copies map[string]content) error {
	var failures []error
	shardRows := 0
	for _, tbl := range r.sourceTables(c.lifeScenario) {
		original, err := r.source.query("SELECT * FROM " + tbl.name)
		check(r.t, err)
		copied := currentRows(copies[tbl.name])
		if r.spec.ShardColumn != "" {
			copied = shardOf(currentRows(copies[c.table()]), tbl.name)
			shardRows += len(copied.rows)
		}
		tbl.columns = slices.DeleteFunc(tbl.columns, func(col column) bool { return col.name == c.removed })
		if err := compare(tbl, original, copied, mappings{}); err != nil {
			failures = append(failures, fmt.Errorf("table %s: %w", tbl.name, err))
		}
	}
	if c.pastOf != "" { // Only SQL targets move the rows of a dropped shard aside.
		shardRows += len(shardOf(copies[c.table()], c.table()+c.pastOf).rows)
	}
	if all := len(currentRows(copies[c.table()]).rows); r.spec.ShardColumn != "" && all != shardRows {
		failures = append(failures, fmt.Errorf("%d rows belong to no source table", all-shardRows))
	}
	return errors.Join(failures...)
}

// currentRows leaves out deleted rows and past versions, as the guides tell readers of the shapes.
func currentRows(c content) content {
	c.rows = slices.DeleteFunc(slices.Clone(c.rows), func(r row) bool {
		validTo := r["_millrace_valid_to"]
		return r["_millrace_deleted_at"] != nil || validTo != nil && textOf(validTo) < "2299"
	})
	return c
}

func shardOf(merged content, table string) content {
	merged.rows = slices.DeleteFunc(slices.Clone(merged.rows), func(r row) bool {
		return !strings.HasSuffix(textOf(r["shard"]), "."+table)
	})
	return merged
}

// judgeOldValues checks the values that must survive, and those that must leave, in the copy and
// its set-aside tables.
func judgeOldValues(c *lifeCase, copies map[string]content) error {
	var failures []error
	var labels []string
	for name, copied := range copies {
		stem, _, aside := strings.Cut(name, "__old_") // A long stem is shortened.
		if name != c.table()+c.pastIn && (!aside || c.pastIn != "" || !strings.HasPrefix(c.table(), stem)) {
			continue
		}
		labels = append(labels, valuesOf(copied.rows, "label")...)
		if c.removed != "" && strings.Contains(fmt.Sprintf("%s", copied.rows), "secret") {
			failures = append(failures, fmt.Errorf("%s still has values of the removed column", name))
		}
	}
	for _, id := range c.past {
		if label := fmt.Sprintf("%s%s %d", c.table(), c.pastOf, id); !slices.Contains(labels, label) {
			failures = append(failures, fmt.Errorf("the past row %q is lost", label))
		}
	}
	return errors.Join(failures...)
}

// owns reports whether a table of the status, as schema.name, belongs to the case's scenario.
func (c *lifeCase) owns(table string) bool { return strings.Contains(table+"_", "."+c.table()+"_") }

func judgeStatus(c *lifeCase, status *api.PipelineStatus) error {
	for _, tbl := range status.Tables {
		if tbl.Target == c.kind && c.owns(tbl.Table) && tbl.State != api.TableStreaming {
			return fmt.Errorf("%s is %s: %s", tbl.Table, tbl.State, tbl.Cause)
		}
	}
	return nil
}

func problemsOf(c *lifeCase, status *api.PipelineStatus) (err error) {
	for _, p := range status.Problems {
		if (p.Part == c.kind || !slices.Contains(lifeTargets, p.Part)) && (p.Table == "" || c.owns(p.Table)) {
			err = errors.Join(err, fmt.Errorf("status: %s %s: %s; fix: %s", p.Part, p.Table, p.Message, p.Fix))
		}
	}
	return err
}

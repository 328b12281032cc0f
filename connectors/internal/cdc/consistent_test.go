package cdc_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// keepAltering alters table t until stop is called. Its key stays id, and its last column is a or
// b. It gets at most 15 rounds ahead of the last call of progress, because a source describes a table
// only when it has caught up with the table's statements.
func (c *capture) keepAltering() (progress, stop func()) {
	const key = "FOREIGN KEY (p) REFERENCES parent(id) ON DELETE CASCADE"
	c.exec("CREATE TABLE parent(id int PRIMARY KEY)",
		"CREATE TABLE t(id int PRIMARY KEY, p int, a int, CONSTRAINT f0 "+key+")", "CREATE INDEX i ON t(a)")
	ctx, cancel := context.WithCancel(c.t.Context())
	rounds := make(chan struct{}, 15)
	progress = func() {
		for len(rounds) < cap(rounds) {
			rounds <- struct{}{}
		}
	}
	progress()
	var altering sync.WaitGroup
	altering.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			select {
			case <-rounds:
			case <-ctx.Done():
				return
			}
			for _, change := range []string{
				fmt.Sprintf("DROP %s f%d, ADD CONSTRAINT f%d %s", c.either("CONSTRAINT", "FOREIGN KEY"), n, n+1, key),
				fmt.Sprintf("RENAME COLUMN %c TO %c", "ab"[n%2], "ba"[n%2]),
			} {
				if _, err := c.db.Exec("ALTER TABLE t " + change); err != nil {
					c.t.Error(err)
					return
				}
				// The pause is shorter than a lookup in some rounds, and longer in others.
				_, _ = c.db.Exec(c.either("SELECT pg_sleep(random()/50)", "DO sleep(rand()/50)"))
			}
		}
	})
	return progress, func() { cancel(); altering.Wait() }
}

// checkAltered checks a description of the table of keepAltering.
func (c *capture) checkAltered(t *record.Table, d *connectors.TableDefinition) {
	c.t.Helper()
	if len(t.Columns) != 3 || !slices.Equal(t.Key, []int{0}) {
		c.t.Fatalf("the key is %v of the columns %v", t.Key, d.Columns)
	}
	isIndex := func(i connectors.Index) bool { return i.Name == "i" && i.Columns[0] == t.Columns[2].Name }
	if len(d.Indexes) > 0 && !slices.ContainsFunc(d.Indexes, isIndex) { // a description from the log has none
		c.t.Fatalf("the columns are %v, and the indexes %v", d.Columns, d.Indexes)
	}
}

func TestSurveyDuringAlter(t *testing.T) {
	on(t, allServers, func(c *capture) {
		progress, stop := c.keepAltering()
		defer stop()
		for range 30 {
			progress()
			survey, err := c.newTask().(connectors.Surveyor).Survey(c.t.Context(), c.config)
			if connectors.IsRetriable(err) {
				continue
			}
			if c.check(err); len(survey.Tables) != 2 {
				c.t.Fatalf("the survey is %+v", survey)
			}
			c.checkAltered(survey.Tables[1].Table, survey.Tables[1].Definition)
		}
	})
}

func TestDescriptionsDuringAlter(t *testing.T) {
	on(t, allServers, func(c *capture) {
		progress, stop := c.keepAltering()
		defer stop()
		var last *connectors.TableDefinition
		count := 0
		c.atEnd = func() {
			if t := c.tables["t"]; t != nil && t.definition != last {
				c.checkAltered(t.table, t.definition)
				last = t.definition
				count++
				progress()
			}
		}
		for range 4 { // a start reads all tables at once
			c.stop()
			count = 0
			c.until("descriptions", func() bool { return count >= 8 })
		}
		stop()
		c.equal()
	})
}

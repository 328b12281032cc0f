package derive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// probeRows is the number of rows that show the columns of the results before a comparison.
	probeRows = 200
	// startsMax bounds the starts of one comparison.
	startsMax = 16
	// createdMax bounds the tables that steps create.
	createdMax = 1000
)

// errLearned ends a comparison whose description of the results has turned out to be incomplete.
var errLearned = errors.New("the steps keep returning new columns")

// result has the knowledge about a table of results.
type result struct {
	// feeders are the tables whose rows reach it.
	feeders []*table
	// columns is nil before the first row.
	columns []record.Column
	key     []string
	// rekeyed means that a row has another key than its row at the source.
	rekeyed bool
	// dropsDeletes is as in verify.Derived.
	dropsDeletes bool
	// version grows with each change that affects a comparison.
	version int
	// last is the shape of the last row.
	last *record.Table
}

// resultOf returns the table of results with a name, and adds a feeder.
func (r *Route) resultOf(name string, from *table) *result {
	x := r.results[name]
	if x == nil {
		x = &result{}
		if r.results[name] = x; r.tables[name] != nil {
			x.feeders = []*table{r.tables[name]}
		}
	}
	if !slices.Contains(x.feeders, from) {
		x.feeders, x.version = append(x.feeders, from), x.version+1
	}
	return x
}

// learn notes the columns of a row.
func (r *Route) learn(x *result, t *record.Table) {
	if x.last == t {
		return
	}
	if x.last = t; x.columns == nil {
		x.columns, x.key, x.version = []record.Column{}, r.keyOf(t), x.version+1
	}
	for _, c := range t.Columns {
		at := slices.IndexFunc(x.columns, func(known record.Column) bool { return known.Name == c.Name })
		switch {
		case slices.Contains(r.source.Source.Added, c.Name):
			continue
		case at < 0:
			x.columns = append(x.columns, c)
		case x.columns[at].Untyped:
			x.columns[at] = c
		default:
			continue
		}
		if !c.Untyped {
			x.version++
		}
	}
}

// Created returns the tables that steps have made of a table's rows in the comparisons so far.
func (r *Route) Created(from string) (list []connectors.SurveyedTable) {
	t := r.tables[from]
	for _, name := range slices.Sorted(maps.Keys(r.results)) {
		if x := r.results[name]; r.tables[name] == nil && slices.Contains(x.feeders, t) {
			shape := *x.last
			shape.Catalog = t.Table.Catalog
			list = append(list, connectors.SurveyedTable{Table: &shape, Topic: t.Topic, Rows: t.Rows})
		}
	}
	return list
}

// Comparison is the outcome of Route.Compare.
type Comparison struct {
	// Report is never nil.
	Report *verify.Report
	// Doubt says why a difference proves nothing, beside the table's Limits.
	Doubt string
	// Failing names a step that has failed on rows, which were not compared.
	Failing string
	// SourceKeys means that the report's keys are those of the source's rows.
	SourceKeys bool
	// Shape is that of the results. It is nil if no row has passed the steps.
	Shape *record.Table
}

// comparison is the state of Route.Compare.
type comparison struct {
	Comparison
	route  *Route
	from   *table
	result *result
}

// Compare compares the results of a table's rows with a copy. name is from, or one of
// Created(from). run makes one attempt. It gets nil if the source's table stands for the results.
func (r *Route) Compare(ctx context.Context, from, name string, run func(*verify.Derived) (*verify.Report, error),
) (_ Comparison, err error) {
	defer r.closeReader() // the next comparison must see the present columns
	c := &comparison{route: r, from: r.tables[from], result: r.resultOf(name, r.tables[from])}
	c.Report = &verify.Report{}
	runs := r.Examine(ctx, from).runs
	for range startsMax {
		var d *verify.Derived
		if runs || len(c.result.feeders) > 1 {
			if d, err = c.describe(ctx, name); err != nil {
				break
			}
		}
		version := c.result.version
		if c.Report, err = run(d); !errors.Is(err, errLearned) {
			err = c.explain(ctx, d, err)
		}
		if err == nil && c.result.version != version {
			err = errLearned
		}
		if !errors.Is(err, errLearned) {
			break
		}
		c.Report = &verify.Report{}
	}
	c.SourceKeys, c.Shape = c.keepsKeys(name), c.result.last
	if runs && c.result.columns == nil { // no row has shown which columns the copy should have
		c.Report.NotCompared = nil
	}
	c.checkFeeders(ctx)
	return c.Comparison, err
}

func (c *comparison) keepsKeys(name string) bool {
	return c.from.name == name && c.from.sum == nil && len(c.result.feeders) == 1 && !c.result.rekeyed
}

// checkFeeders sets Doubt if the pipeline may have made other rows than the comparison.
func (c *comparison) checkFeeders(ctx context.Context) {
	for _, from := range c.result.feeders {
		if from != c.from {
			c.Doubt = cmp.Or(c.Doubt, c.route.Examine(ctx, from.name).Doubt)
		}
		c.route.walk(from, len(c.route.steps), func(_ *table, steps []*step) {
			for _, s := range steps {
				if len(c.Report.Differences) > 0 && s.function != nil && !s.function.IsCurrent() {
					c.Doubt = "the function of " + s.Label + " is changing its version"
				}
			}
		})
	}
}

// explain looks for the origin of extra rows, and for the cause of a missing copy. err is that of
// the attempt. The caller starts again if explain has learned something.
func (c *comparison) explain(ctx context.Context, d *verify.Derived, err error) error {
	r := c.route
	if unfit, _ := errors.AsType[*verify.TableError](err); unfit != nil && unfit.Absent && r.scatters(ctx, c.from) {
		if c.explore(ctx, c.from, selection{}) == nil && c.result.columns == nil {
			return nil // all rows go to other tables
		}
	}
	if err != nil || c.Report.Extra == 0 {
		return err
	}
	for _, t := range r.sortedTables() {
		assumed := t == c.from && d != nil && d.ByKey && !r.keeps(ctx, t, len(r.steps), d.Key)
		if assumed || c.mayFeed(t) && !slices.Contains(c.result.feeders, t) && r.scatters(ctx, t) {
			if err := c.explore(ctx, t, selection{}); err != nil {
				c.Report = &verify.Report{}
				return err
			}
		}
	}
	switch drops, err := r.dropsDeletes(ctx, c.from); {
	case err != nil:
		c.Report = &verify.Report{}
		return err
	case drops && !c.result.dropsDeletes:
		c.result.dropsDeletes = true
		c.result.version++
	}
	return nil
}

// mayFeed reports whether a table's results count for the copy. Each shard has its own part of it.
func (c *comparison) mayFeed(t *table) bool { return t == c.from || !c.route.source.AddsShard() }

// explore reads a table only to learn about its results. With a limit, it reads little of all
// tables.
func (c *comparison) explore(ctx context.Context, t *table, sel selection) error {
	isSample := c.route.engine.KeysOnly && sel.limit == 0
	if isSample {
		sel.limit = probeRows
	}
	p, err := c.route.newPass(sel.limit > 0)
	if err != nil {
		return err
	}
	defer p.close()
	err = c.read(ctx, p, t, sel, func([]verify.DerivedRow) error { return nil })
	if isSample && p.read >= sel.limit { // I10: an extra row can be the result of any unread row
		c.Doubt = cmp.Or(c.Doubt, "a step may have given other rows these keys")
	}
	return err
}

// SampleRows estimates the rows that the next comparison of a schema.table reads only to learn the
// columns of its results.
func (r *Route) SampleRows(ctx context.Context, name string) int64 {
	if x := r.results[name]; x != nil && x.columns != nil || !r.Examine(ctx, name).runs {
		return 0
	}
	if rows := r.tables[name].Rows; rows >= 0 {
		return min(rows, probeRows)
	}
	return probeRows
}

// describe returns the results as far as they are known.
func (c *comparison) describe(ctx context.Context, name string) (*verify.Derived, error) {
	r, x := c.route, c.result
	if x.columns == nil {
		if err := c.explore(ctx, c.from, selection{limit: probeRows}); err != nil {
			return nil, err
		}
	}
	own := r.keyOf(c.from.Table)
	d := &verify.Derived{Columns: slices.Clone(x.columns), Key: x.key, DropsDeletes: x.dropsDeletes}
	if x.columns == nil {
		for _, name := range own {
			d.Columns, d.Key = append(d.Columns, record.Column{Name: name, Untyped: true}), own
		}
		d.Columns = append(d.Columns, c.untouchedColumns(ctx, name)...)
	}
	if d.ByKey = c.keepsKeys(name) && len(own) > 0 && r.source.DB != nil && !c.joinsLargePart(); d.ByKey {
		d.Key = own // in the order of the index
		if x.columns != nil {
			d.Shortcut = r.shortcut(c.from, d.Columns)
		}
	}
	version := x.version
	if _, ok := r.source.Task.(contract.KeyScanner); ok && c.keepsKeys(name) && len(r.Inputs(name)) == 1 {
		d.Lookup = func(keys contract.Keys) *verify.Derived { return c.withRead(new(*d), version, keys) }
	}
	return c.withRead(d, version, contract.Keys{}), nil
}

// untouchedColumns returns the columns outside the key that a copy must have although no row has
// passed the steps yet, because no step can change them.
func (c *comparison) untouchedColumns(ctx context.Context, name string) (columns []record.Column) {
	r, t := c.route, c.from
	if !c.keepsKeys(name) {
		return nil
	}
	key := r.keyOf(t.Table)
	for _, column := range t.Table.Columns {
		isOwn := !slices.Contains(r.source.Source.Added, column.Name) && r.source.Captures(t.Table, column.Name)
		if isOwn && !slices.Contains(key, column.Name) && r.keeps(ctx, t, len(r.steps), []string{column.Name}) {
			columns = append(columns, column)
		}
	}
	return columns
}

// withRead sets the Read of a description with a version. keys may limit it.
func (c *comparison) withRead(d *verify.Derived, version int, keys contract.Keys) *verify.Derived {
	r, x := c.route, c.result
	d.Read = func(ctx context.Context, where string, f verify.Format, each func(verify.DerivedRow)) (int, error) {
		p, err := r.newPass(false)
		if err != nil {
			return 0, err
		}
		defer p.close()
		p.replacesZeroDates = f.ReplacesZeroDates
		for _, t := range x.feeders {
			if err == nil && c.mayFeed(t) {
				err = c.read(ctx, p, t, selection{where: where, keys: keys}, func(rows []verify.DerivedRow) error {
					if x.version != version || d.ByKey && c.joinsLargePart() {
						return errLearned
					}
					c.pass(p, d, rows, each)
					return nil
				})
			}
		}
		c.Doubt = cmp.Or(c.Doubt, p.doubt)
		return p.read, err
	}
	return d
}

// pass hands rows to the comparison. Only with ByKey does a failed row tell which key it affects.
func (c *comparison) pass(p *pass, d *verify.Derived, rows []verify.DerivedRow, each func(verify.DerivedRow)) {
	for _, row := range rows {
		if row.Failed && !d.ByKey {
			p.doubt = c.Failing + " fails for some rows"
		} else {
			each(row)
		}
	}
}

// joinsLargePart reports whether the results of a few rows need a read of a large table.
func (c *comparison) joinsLargePart() (large bool) {
	c.route.walk(c.from, len(c.route.steps), func(_ *table, steps []*step) {
		for _, s := range steps {
			large = large || slices.ContainsFunc(s.parts, func(p *part) bool { return p.large })
		}
	})
	return large
}

// read learns from all results of a table's rows, and passes the copy's rows to each.
func (c *comparison) read(ctx context.Context, p *pass, t *table, sel selection, each func([]verify.DerivedRow) error,
) error {
	r := c.route
	key := r.keyOf(t.Table)
	checkKeys := t.sum == nil && !r.keeps(ctx, t, len(r.steps), key)
	if own := r.results[t.name]; own != nil && own.rekeyed {
		checkKeys = false
	}
	typed := r.takesGroups(ctx, t) // such steps give a row with another key another message key
	p.groups = typed && !checkKeys
	var rows []verify.DerivedRow
	var x *result // of the last row
	add := func(it *item, made *change.Change) {
		if it.failed != nil {
			rows = append(rows, verify.DerivedRow{Row: made.Row.Only(key), Failed: true})
			return
		}
		if x == nil || x.last != made.Table {
			x = r.resultOf(nameOf(made.Table), t)
		}
		r.learn(x, made.Table)
		isKnown := !checkKeys || x.rekeyed || typed && it.hasMessageKeyOfOrigin()
		if !isKnown && !p.hasKeyOf(made, it, key) {
			x.rekeyed, x.version = true, x.version+1
		}
		if x == c.result {
			rows = append(rows, verify.DerivedRow{Row: made.Row, Basis: it.basis})
		}
	}
	_, err := p.run(ctx, t, len(r.steps), sel, func(batch []item) error {
		rows = rows[:0]
		for i := range batch {
			it := &batch[i]
			m := &it.NodeMessage
			if it.failed != nil {
				c.Failing, m = it.failed.Label, cmp.Or(it.origin, m)
			}
			made, err := p.decodeAll(m)
			if err != nil {
				return err
			}
			if len(r.results) > len(r.tables)+createdMax {
				return fmt.Errorf("the steps write to more than %d further tables", createdMax)
			}
			for n := range made {
				add(it, &made[n])
			}
		}
		return each(rows)
	})
	return err
}

func (it *item) hasMessageKeyOfOrigin() bool {
	return it.Key != nil && bytes.Equal(it.Key, it.origin.Key)
}

// hasKeyOf reports whether a result has the same key as the source's row of an item.
func (p *pass) hasKeyOf(made *change.Change, it *item, key []string) bool {
	origin, _ := p.decode(it.origin) // nil counts as another key
	own := p.keyOf(made.Table)
	return origin != nil && slices.Equal(slices.Sorted(slices.Values(own)), slices.Sorted(slices.Values(key))) &&
		origin.Row.KeyText(key) == made.Row.KeyText(key)
}

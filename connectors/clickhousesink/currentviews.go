package clickhousesink

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// For analytics, each table has a view of its current rows. A view keeps the columns and types that
// it was created with, so the sink replaces it after each change of the table.

const (
	currentSuffix = "__current"
	// currentComment begins the comment of such a view. A hash of its query and types follows.
	currentComment = "Millrace keeps this view of the current rows. Version "
	// nullableComment begins it if the view's columns are Nullable.
	nullableComment = currentComment + "2-"
)

// mayBeNullable matches the types that are not Nullable, but can be.
var mayBeNullable = regexp.MustCompile(
	`^(LowCardinality\()?(U?Int\d|Float|Decimal|String|FixedString|Date|Bool|UUID|IPv|Enum)`)

// nullableSQL selects a column as Nullable. By default, outer joins and aggregates over no rows give
// other columns 0 or empty text instead of NULL. Conditions on the result still use the primary key.
func (c *column) nullableSQL() string {
	if !mayBeNullable.MatchString(c.text) {
		return quote(c.name)
	}
	return "toNullable(" + quote(c.name) + ") AS " + quote(c.name)
}

// currentViews keeps the view of each table's current rows.
type currentViews struct {
	tc       connectors.TaskContext
	cfg      *taskConfig
	db       *session
	follower *follow.Follower
	catalog  *tableCatalog

	former formerViews
}

// readComment returns the comment of a table's view, or "" if the name is free. ours is false if
// a user's table or view has the name.
func (cv *currentViews) readComment(ctx context.Context, table string) (comment string, ours bool, err error) {
	rows, err := cv.db.describe(ctx, systemTables, "comment", table+currentSuffix)
	if len(rows) == 0 {
		return "", true, err
	}
	return rows[0][0], strings.HasPrefix(rows[0][0], currentComment), nil
}

// checkName returns the comment of a table's view, or an error if its name is taken.
func (cv *currentViews) checkName(ctx context.Context, table string) (string, error) {
	comment, ours, err := cv.readComment(ctx, table)
	if !ours {
		return "", unsuitable(fmt.Errorf("the view of the current rows of %s needs the name %[1]s%s, which is taken: "+
			"rename that object, or give the table another name with a route", table, currentSuffix))
	}
	return comment, err
}

// update creates or replaces the view of a table, unless it fits the table's columns.
func (cv *currentViews) update(ctx context.Context, table string) error {
	if !cv.cfg.keepsCurrent() {
		return nil
	}
	tgt := &target{name: table}
	if err := cv.catalog.read(ctx, tgt); err != nil || len(tgt.columns) == 0 {
		return err
	}
	var names, nullables, types []string
	for i, c := range tgt.columns {
		internal := i == tgt.version || i == tgt.deleted || follow.IsOwn(c.name) || c.name == contract.RowColumn
		if !internal && !c.ephemeral {
			names, types = append(names, quote(c.name)), append(types, c.text)
			nullables = append(nullables, c.nullableSQL())
		}
	}
	for _, c := range cv.cfg.following.Shape.Table(&record.Table{}).Columns {
		if tgt.find(c.Name) < 0 {
			return nil // the table is about to get its shape
		}
	}
	if len(names) == 0 {
		return cv.drop(ctx, table)
	}
	have, err := cv.checkName(ctx, table)
	if err != nil {
		return err
	}
	comment, selected := nullableComment, nullables
	if isFormerView(have) && !slices.Equal(names, nullables) {
		comment, selected = currentComment, names
		cv.former.gone = false
	}
	query := "SELECT " + strings.Join(selected, ", ") + " FROM " + cv.cfg.currentRows(tgt)
	want := fmt.Sprintf("%s%016x", comment, xxhash.Sum64String(query+strings.Join(types, ",")))
	if have == want {
		return nil
	}
	view := table + currentSuffix
	if err := cv.db.run(ctx, "CREATE OR REPLACE VIEW "+quote(view)+" AS ("+query+") COMMENT "+literal(want)); err != nil {
		return fmt.Errorf("cannot create view %s: %w", view, err)
	}
	return nil
}

// drop drops the view of a table that loses its name.
func (cv *currentViews) drop(ctx context.Context, table string) error {
	if !cv.cfg.keepsCurrent() {
		return nil
	}
	if comment, ours, err := cv.readComment(ctx, table); comment == "" || !ours {
		return err
	}
	return cv.db.run(ctx, "DROP VIEW IF EXISTS "+quote(table+currentSuffix))
}

package cutover

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

var (
	withinMySQL     = Databases{&Pool{}, &Pool{}}
	withinPostgres  = Databases{&Pool{Postgres: true}, &Pool{Postgres: true}}
	mysqlToPostgres = Databases{&Pool{}, &Pool{Postgres: true}}
	postgresToMySQL = Databases{&Pool{Postgres: true}, &Pool{}}
)

// newCopy returns a table of the schema "shop" that has the same columns on both sides.
func newCopy(name string, columns ...catalogColumn) *cutoverTable {
	same := func(_ bool, name string) string { return name }
	t := &cutoverTable{quoted: name}
	t.source, t.target = catalogColumns{columns, same}, catalogColumns{slices.Clone(columns), same}
	t.Schema, t.Name = "shop", name
	t.Table, t.Definition = &record.Table{Database: "shop", Name: name}, &connectors.TableDefinition{}
	return t
}

func TestCopyListFinishesEachStepBeforeTheNext(t *testing.T) {
	var visited string
	visit := func(_ context.Context, table *cutoverTable) error {
		visited += table.Name
		return nil
	}
	fail := func(context.Context, *cutoverTable) error { return io.EOF }
	err := copyList{newCopy("a"), newCopy("b")}.each(t.Context(), visit, visit, fail, visit)
	if visited != "abab" || !errors.Is(err, io.EOF) {
		t.Errorf("visited %s, and got %v", visited, err)
	}
}

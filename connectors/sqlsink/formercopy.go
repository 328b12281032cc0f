package sqlsink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// formerCopy has the fields of a copy's row in the target that only release 0.3 relied on. The next
// save of the copy removes them.
type formerCopy struct {
	// Differs is the message of the copy's flaw.
	Differs string     `json:"differs"`
	Todo    formerTodo `json:"todo"`
	// Renaming is the journal of a statement that renames several columns. The statement has run if the
	// table's columns are no longer Before, in that order.
	Renaming *struct {
		Before []string      `json:"before"`
		Layout tables.Layout `json:"layout"`
		Todo   formerTodo    `json:"todo"`
	} `json:"renaming"`
}

type formerTodo struct {
	storedTodo
	DropKey bool `json:"drop_key"`
}

// readState decodes the row of a copy that any release has written.
func (c *copyStore) readState(ctx context.Context, row string) (*follow.State, error) {
	var stored storedCopy
	var former formerCopy
	if err := cmp.Or(json.Unmarshal([]byte(row), &stored), json.Unmarshal([]byte(row), &former)); err != nil {
		return nil, fmt.Errorf("a row of table %s is damaged; delete it: %w", c.statesTable(), err)
	}
	todo := former.Todo
	if r := former.Renaming; r != nil {
		hasRun, err := c.hasOtherColumns(ctx, stored.Target, r.Before)
		if err != nil {
			return nil, err
		}
		if hasRun {
			stored.Layout, todo = r.Layout, r.Todo
		}
	}
	stored.Todo, stored.Origin = todo.storedTodo, cmp.Or(stored.Origin, stored.Shard)
	stored.Todo.Rekey = stored.Todo.Rekey || todo.DropKey
	if stored.Flaw == nil && former.Differs != "" {
		flawed := stored.state()
		flawed.Differ(former.Differs)
		stored.Flaw = flawed.Flaw
	}
	return stored.state(), nil
}

// hasOtherColumns waits for running DDL, and then compares a table's columns with a list.
func (c *copyStore) hasOtherColumns(ctx context.Context, table string, names []string) (bool, error) {
	defer c.db.Unlock()
	if err := c.lockDDL(ctx); err != nil {
		return false, err
	}
	columns, err := c.db.Columns(ctx, table)
	named := func(c sqldb.Column, name string) bool { return c.Name == name }
	return !slices.EqualFunc(columns, names, named), c.failed("read columns of "+table, err)
}

package sink

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

var _ follow.Ledger = (*task)(nil)

// ownerProperty has the record of a table's owner as JSON.
const ownerProperty = "millrace.owner"

// withStored calls f for a table as the catalog has it, if it exists. An open table keeps its
// pending changes.
func (t *task) withStored(ctx context.Context, name string, f func(*lake.Table) error) error {
	tbl, err := lake.Open(ctx, t.cat, strings.Split(name, "."), lake.Options{Connector: t.tc.Connector})
	if lake.IsMissing(err) {
		return nil
	} else if err != nil {
		return failure(err)
	}
	defer tbl.Close()
	if t.tc.Moved != nil {
		t.tc.Moved()
	}
	return f(tbl)
}

// ReadOwners implements follow.Ledger.
func (t *task) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	owners := map[string]guard.Owner{}
	for _, name := range names {
		err := t.withStored(ctx, name, func(tbl *lake.Table) error {
			var o guard.Owner
			if text := tbl.Properties()[ownerProperty]; text != "" && json.Unmarshal([]byte(text), &o) != nil {
				return fmt.Errorf("the property %s of table %s is damaged; remove it", ownerProperty, name)
			}
			owners[name] = o
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return owners, nil
}

// WriteOwners implements follow.Ledger.
func (t *task) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	for name, o := range owners {
		text, _ := json.Marshal(o) // it has only text and booleans
		set := func(tbl *lake.Table) error { return failure(tbl.SetProperty(ctx, ownerProperty, string(text))) }
		if err := t.withStored(ctx, name, set); err != nil {
			return err
		}
	}
	return nil
}

// HasTable implements follow.Ledger.
func (t *task) HasTable(ctx context.Context, name string) (exists bool, err error) {
	err = t.withStored(ctx, name, func(*lake.Table) error { exists = true; return nil })
	return exists, err
}

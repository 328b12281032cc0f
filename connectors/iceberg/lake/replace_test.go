package lake

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

var errInterrupted = errors.New("interrupted")

// interruptedDrop is a catalog whose drop ends after it has removed one file or folder.
type interruptedDrop struct {
	catalog.Catalog
	removes string
}

func (c interruptedDrop) DropTable(context.Context, table.Identifier) error {
	return errors.Join(errInterrupted, os.RemoveAll(strings.TrimPrefix(c.removes, "file://")))
}

func TestInterruptedRenameLosesNoRows(t *testing.T) {
	for name, removed := range map[string]func(*table.Table) string{
		"newest metadata": (*table.Table).MetadataLocation,
		"data":            func(tbl *table.Table) string { return tbl.Location() + "/data" },
		"nothing":         func(*table.Table) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			props := map[string]string{"type": "hadoop", "warehouse": "file://" + t.TempDir()}
			s, to := newShopIn(t, icetest.Catalog{Props: props}, "", "2"), table.Identifier{"shop", "renamed"}
			tbl := s.open(t, 1, Positions)
			must(t, tbl.Upsert(t.Context(), row(1, "a", "b")))
			must(t, tbl.Commit(t.Context(), map[connectors.TopicPartition]int64{tp: 1}))
			rename := func(cat catalog.Catalog, from, to table.Identifier) error {
				old, err := Open(t.Context(), cat, from, tbl.opts)
				if err != nil {
					return err
				}
				defer old.Close()
				return old.Rename(t.Context(), to)
			}
			if err := rename(interruptedDrop{s.cat, removed(s.load(t))}, orders, to); !errors.Is(err, errInterrupted) {
				t.Fatalf("the first attempt returned %v", err)
			}
			if err := rename(s.cat, orders, to); err != nil && !IsMissing(err) {
				if !strings.Contains(err.Error(), "drop table shop.orders") {
					t.Fatalf("the error has no advice: %v", err)
				}
				must(t, s.cat.DropTable(t.Context(), orders))
			}
			must(t, rename(s.cat, to, orders))
			s.check(t, map[int64]string{1: "a b"})
		})
	}
}

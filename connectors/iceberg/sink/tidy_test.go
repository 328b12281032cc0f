package sink

import (
	"fmt"
	"testing"
	"time"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestIdleTableExpires(t *testing.T) {
	t.Parallel()
	k, tab := open(t, icetest.NewREST(t), SnapshotAge, "1"), source("id int")
	for id := range int64(3) {
		mustWrite(t, k, id, created(tab, record.Int(id)))
	}
	testkit.Eventually(t, time.Minute, "only the last snapshot stays", func() error {
		k.maintainer.rounds.next = time.Time{}
		if err := k.Flush(t.Context()); err != nil {
			return err
		}
		tbl, err := k.cat.LoadTable(t.Context(), table.Identifier{"shop", "orders"})
		if err == nil && len(tbl.Metadata().Snapshots()) != 1 {
			err = fmt.Errorf("the table has %d snapshots", len(tbl.Metadata().Snapshots()))
		}
		return err
	})
}

func FuzzChoice(f *testing.F) {
	for _, text := range []string{"Decimal(10, 2)", "long[]", "decimal(39,0)", "[]"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if typ := parseChoice(text); typ != nil && elementOf(typ) == nil && !typ.Equals(parseChoice(typ.String())) {
			t.Errorf("%q gives %s", text, typ)
		}
	})
}

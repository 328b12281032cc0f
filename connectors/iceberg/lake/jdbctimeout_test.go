package lake

import (
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

// The server ends a transaction that has locked a table's row and then stays silent.
func TestFrozenCommit(t *testing.T) {
	t.Parallel()
	for kind, timeoutSQL := range map[string]string{
		"mysql":    "SELECT @@wait_timeout",
		"postgres": "SELECT setting::int/1000 FROM pg_settings WHERE name='idle_in_transaction_session_timeout'",
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s, ctx := newShopIn(t, icetest.Catalogs[kind](t), "", "3"), t.Context()
			frozen, err := s.connect(t).Catalog.(*jdbcCatalog).db.BeginTx(ctx, nil)
			must(t, err)
			var seconds int
			must(t, frozen.QueryRowContext(ctx, timeoutSQL).Scan(&seconds))
			if seconds >= 10 {
				t.Fatalf("the transaction may idle for %d s", seconds)
			}
			_, err = frozen.ExecContext(ctx, "UPDATE iceberg_tables SET metadata_location='frozen'")
			must(t, err)
			set := table.NewSetPropertiesUpdate(iceberg.Properties{"owner": "new"})
			_, _, err = s.cat.CommitTable(ctx, orders, nil, []table.Update{set})
			must(t, err)
			if err := frozen.Commit(); err == nil || !Passes(err) {
				t.Errorf("the late commit returns %v", err)
			}
		})
	}
}

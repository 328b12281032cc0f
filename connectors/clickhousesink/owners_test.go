package clickhousesink

import (
	"maps"
	"testing"

	"github.com/millrace/millrace/internal/pipeline/guard"
)

func TestOwnersAndMarksShareATable(t *testing.T) {
	db, ctx := emptySession(t), t.Context()
	versions := &versionTable{db: db, name: "versions"}
	ledger, marks := &ownerLedger{db: db, versions: versions}, &markStore{db: db, versions: versions}
	for i, pipeline := range []string{"first", "second"} {
		want := map[string]guard.Owner{"t": {Pipeline: pipeline}}
		must(t, ledger.WriteOwners(ctx, want))
		must(t, marks.WriteMark(ctx, int64(i+1)))
		if got, err := ledger.ListOwners(ctx, pipeline); !maps.Equal(got, want) || err != nil {
			t.Errorf("owners %v, want %v: %v", got, want, err)
		}
		if mark, err := marks.ReadMark(ctx); mark != int64(i+1) || err != nil {
			t.Errorf("mark %d, want %d: %v", mark, i+1, err)
		}
	}
}

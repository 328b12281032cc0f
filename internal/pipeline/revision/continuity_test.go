package revision_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestReloadKeepsRecordSourcesWithKeys(t *testing.T) {
	t.Parallel()
	const event = `{"database":"d","table":"t","type":"INSERT","pkNames":["id"],"mysqlType":{"id":"int"},` +
		`"isDdl":false,"sqlType":{"id":4},"data":[{"id":"1"}]}`
	path := filepath.Join(t.TempDir(), "t.jsonl")
	if err := os.WriteFile(path, []byte(event+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for fields, want := range map[string]bool{
		"table: t": false, "key: [type]": true, "key: [_millrace_row]": false, "config: {record.format: changes}": true,
	} {
		old := fixture.Healing(t, fixture.EventFile("postgres://cdc@127.0.0.1:1/shop'", "file://"+path+"', "+fields,
			"/a'", "/a', name: k}, {name: dw, url: 'mysql://b/b'"))
		c := &revision.Change{
			Blueprint: expansion.NewBlueprint(fixture.Define(t, old.Spec)), Old: old, Next: new(*old), Action: api.PlanReload,
		}
		revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Renew(t.Context(), c)
		if kept := !c.IsNew(c.Next.End("source")); kept != want {
			t.Errorf("%s: the source is kept: %v", fields, kept)
		}
	}
}

package searchsink

import (
	"net/http"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The sink continues on the documents and versions that release 0.2 wrote for the offsets 0
// to 2. Never change them: they stand for the data of users.
func TestStoredByVersion2(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, tab := s.Prefix(t), orders()
		for path, source := range map[string]string{
			"versions/_doc/a8172584771c5d63f214667d9a70dbd6": `{"base":1798500426908982,"connector":"c",` +
				`"partition":0,"topic":"t","void":0}`,
			"orders/_doc/1?version_type=external&version=1798500426908984": `{"id":1,"v":"b"}`,
			"orders/_doc/2?version_type=external&version=1798500426908983": `{"id":2,"v":"a"}`,
		} {
			mustCall(t, s, http.MethodPut, "/"+prefix+path, source)
		}
		// A repeated record is older than its document, and a new record is newer.
		mustPut(t, open(t, s, prefix), at(0, record.OpCreate, tab, record.Int(1), text("a")),
			at(3, record.OpUpdate, tab, record.Int(2), text("c")))
		checkContents(t, s, prefix+"orders", map[string]string{"1": `{"id":1,"v":"b"}`, "2": `{"id":2,"v":"c"}`})
	})
}

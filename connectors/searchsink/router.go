package searchsink

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// router finds the index and the key of a record's document.
type router struct {
	events tables.Reader
	keys   tables.Keys
	names  tables.Namer
	owners *tables.Owners
	// ownKeys has the topics whose rows contain their keys.
	ownKeys map[string]bool
}

func newRouter(tc connectors.TaskContext, v configdef.Values) *router {
	return &router{
		events:  tables.NewReader("elasticsearch", tc.Config, v.Bool(keyDeletes)),
		keys:    tables.Keys{Plain: "_id"}, // documentOf leaves a key column of this name out of the document
		names:   tables.Namer{Format: v.String(keyIndex), Routes: tables.RoutesOf(v)},
		owners:  tables.NewOwners(tc, keyIndex, v.String(keyIndex)),
		ownKeys: map[string]bool{},
	}
}

func (ro *router) indexName(src *record.Table, topic string) (string, error) {
	name := strings.ToLower(ro.names.Name(src, topic))
	if err := checkIndex(name); err != nil {
		return name, tables.Errorf(name, "index %q: %w", name, configdef.WithAdvice(err, configdef.Advice{
			Connector: "; set " + keyIndex + ", or add a route for the table",
			Pipeline:  "; add a route for the table",
		}))
	}
	return name, nil
}

// withKey returns the change with the key of its document. It ignores the plain key of a tombstone if the topic's rows
// have their own keys: that value may be another column's, and so the id of another document.
func (ro *router) withKey(r *record.Record, c *record.ChangeEvent) *record.ChangeEvent {
	switch {
	case c == nil && ro.ownKeys[r.Topic]:
		return nil
	case c != nil && c.Table.Database != "" && len(c.Table.RecordKey()) > 0:
		ro.ownKeys[r.Topic] = true
	}
	return ro.keys.Event(r, c)
}

// checkIndex refuses names that the servers refuse, some of them together with the whole bulk request.
func checkIndex(name string) error {
	switch {
	case name == "" || len(name) > 255 || name == "." || name == "..":
		return errors.New("the name must have 1 to 255 bytes")
	case strings.ContainsAny(name, "\\/*?\"<>| ,#:") || strings.ToLower(name) != name:
		return errors.New(`the name must be in lower case, and must not contain \ / * ? " < > | , # : or blanks`)
	case strings.ContainsAny(name[:1], "-_+"):
		return errors.New("the name must not begin with -, _ or +")
	}
	return nil
}

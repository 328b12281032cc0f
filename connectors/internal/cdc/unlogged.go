package cdc

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The values of UnloggedKey.
const (
	unloggedStop   = "stop"
	UnloggedReport = "report"
)

// UnloggedKey declares what a source without table events does when rows vanish without deletes.
var UnloggedKey = configdef.Key{
	Name: "unlogged.deletes.mode", Type: configdef.String, Default: unloggedStop, Group: GroupEvents,
	OneOf: []string{unloggedStop, UnloggedReport}, Rows: configdef.RowsStay,
	Doc: "What to do without table events when rows vanish without deletes, as with a dropped partition. stop: the " +
		"task fails, unless it skips truncations. report: the status names the table, and its copies keep the rows.",
}

// StopsAtUnlogged reports whether a source must fail with UnloggedError. It has no other way to tell
// its sinks, whose copies would keep the rows for good.
func (o *Options) StopsAtUnlogged(v configdef.Values) bool {
	return v.String(UnloggedKey.Name) == unloggedStop && !o.TableEvents && !o.SkipTruncate
}

// UnloggedError returns the error of such a source. cause completes the sentence "table t …".
func UnloggedError(table, cause string) error {
	return connectors.WithCode(configdef.Errorf("table %s %s, and the log has no deletes for that: set %s, with which "+
		"the source reloads the table, or set %s if the copies may keep the rows", table, cause,
		configdef.Ref(connectors.TableEventsKey+"=true"), configdef.Ref(UnloggedKey.Name+"="+UnloggedReport)),
		connectors.CodeStaleRows, "")
}

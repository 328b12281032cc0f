package snapshot

import (
	"strings"

	"github.com/millrace/millrace/connectors"
)

// noteEmpty remembers a table in which the initial snapshot has found no row, if no sink will hear of it.
func (n *Snapshot[K, P, T]) noteEmpty(id K) {
	const shown = 10
	if n.announcer == nil && n.at.Active && len(n.empty) < shown {
		n.empty = append(n.empty, id.String())
	}
}

// reportEmpty is no finding: an empty table is a problem only for those who copy a whole database.
func (n *Snapshot[K, P, T]) reportEmpty(out map[string]string) {
	if len(n.empty) > 0 {
		out["snapshot_empty_tables"] = strings.Join(n.empty, ",") + " (sinks create a table with its first row, or " +
			"at once with " + connectors.TableEventsKey + "=true)"
	}
}

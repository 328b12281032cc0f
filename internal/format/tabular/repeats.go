package tabular

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// repeatFinder finds the first key that occurs twice in one file of a plan's sample.
type repeatFinder struct {
	places map[fileKey]string
	// found has at most one finding. It names no value, because a step may mask the key.
	found []connectors.Finding
}

type fileKey struct{ file, key string }

func (f *repeatFinder) observe(table *table, e *record.ChangeEvent, from *record.Record) {
	if f.found != nil || table.Events || len(table.Key) == 0 || e.After == nil || fileOf(from) == nil {
		return
	}
	if f.places == nil {
		f.places = map[fileKey]string{}
	}
	key := fileKey{string(fileOf(from)), idOf(table.shape, e.After)}
	if first, repeats := f.places[key]; repeats {
		f.found = []connectors.Finding{{
			Code: connectors.CodeNoKey, Table: table.id(),
			Message: fmt.Sprintf("The key (%s) of table %s is not unique: %s has the same key as %s. The copies keep "+
				"only the last such row.", strings.Join(table.Key, ", "), table.id(), placeOf(from), first),
			Fix: "If these are different rows, choose another key, or add a column to it.",
		}}
	}
	f.places[key] = placeOf(from)
}

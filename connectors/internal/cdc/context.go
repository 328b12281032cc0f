package cdc

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// The keys for the context of transactions.
var (
	ContextTableKey = configdef.Key{
		Name: connectors.ContextTableKey, Type: configdef.String, Default: "", Group: GroupEvents,
		Rows: configdef.RowsStay, Check: checkContextTable,
		Doc: "Table for the context of transactions, as schema.table. A row that a transaction inserts or updates " +
			"there becomes the header millrace.context of its changes. The filters need not capture the table. It has " +
			"no effect without stream.topic.",
	}
	ContextExcludeKey = configdef.Key{
		Name: connectors.ContextExcludeKey, Type: configdef.List, Default: "", Group: GroupEvents,
		Rows: configdef.RowsStay, Importance: configdef.Low,
		Doc: "Columns or members that are left out of the context of transactions. Their case does not matter.",
	}
)

func checkContextTable(name string) error {
	if space, table, _ := strings.Cut(name, "."); name != "" && (space == "" || table == "") {
		return errors.New("write the name as schema.table")
	}
	return nil
}

// ContextTable names the table whose rows are contexts. The zero value means that there is none.
type ContextTable struct{ Space, Name string }

// ContextTableOf reads ContextTableKey.
func ContextTableOf(v configdef.Values) (t ContextTable) {
	if HasStreamTopic(v) {
		t.Space, t.Name, _ = strings.Cut(v.String(connectors.ContextTableKey), ".")
	}
	return t
}

// Is reports whether a table is the context table.
func (t ContextTable) Is(space, name string) bool {
	return t.Name != "" && t == ContextTable{space, name}
}

// Unusable returns the finding of a table that gives no contexts. cause completes "the table …".
func (t ContextTable) Unusable(cause, fix string) []connectors.Finding {
	return []connectors.Finding{{
		Code: connectors.CodeNoContext, Fix: fix,
		Message: fmt.Sprintf("The context table %s.%s %s, so changes get no context", t.Space, t.Name, cause),
	}}
}

// Missing is Unusable for a table that the catalog does not show.
func (t ContextTable) Missing() []connectors.Finding {
	return t.Unusable("does not exist, or the user may not read it",
		"create the table and let the user read it, or correct context.table; the case of names matters")
}

// AddContext appends an event about the context of a transaction.
func (b *Batch) AddContext(e *connectors.ContextEvent) {
	b.Records = append(b.Records, record.Record{Partition: record.AnyPartition, Value: e})
	b.Size += EventBytes + len(e.Text)
}

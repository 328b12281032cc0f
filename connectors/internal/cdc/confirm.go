package cdc

import (
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ConfirmRowsKey declares contract.ConfirmRowsKey.
var ConfirmRowsKey = configdef.Key{
	Name: contract.ConfirmRowsKey, Type: configdef.Long, Default: "0", Group: GroupEvents,
	Importance: configdef.Low, Rows: configdef.RowsStay,
	Doc: "Number of rows above which a reload that the connector starts by itself waits for a confirmation. " +
		"0 means never. A pipeline's confirm_calls sets this key.",
}

// ConfirmTablesKey declares contract.ConfirmTablesKey.
var ConfirmTablesKey = configdef.Key{
	Name: contract.ConfirmTablesKey, Type: configdef.List, Default: "", Check: CheckRegexes, Group: GroupEvents,
	Importance: configdef.Low, Rows: configdef.RowsStay, Example: "shop.orders",
	Doc: "Regular expressions on schema.table for the tables to which " + contract.ConfirmRowsKey + " applies.",
}

// LimitReloads sets the values of ConfirmRowsKey and ConfirmTablesKey, which the spec has checked.
func (o *Options) LimitReloads(rows int64, tables []string) {
	o.ConfirmRows = max(0, rows)
	o.confirmed, _ = CompileList(tables)
}

// ConfirmsReload reports whether ConfirmRows applies to a table.
func (o *Options) ConfirmsReload(table string) bool { return Matches(o.confirmed, table) }

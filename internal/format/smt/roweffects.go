package smt

import "github.com/millrace/millrace/connectors/configdef"

var rowEffects = configdef.RowEffects{
	Change: []string{
		"type", "predicate", "negate", "spec", "replace.null.with.default", "delete.tombstone.handling.mode",
		"delete.handling.mode", "drop.tombstones", "add.fields", "add.fields.prefix", "add.headers",
		"add.headers.prefix", "route.by.field", "drop.fields.header.name", "drop.fields.from.key",
		"drop.fields.keep.schema.compatible", "delimiter", "fields", "headers", "operation", "topic.field",
		"partition.field", "offset.field", "timestamp.field", "static.field", "static.value", "regex",
		"replacement", "topic.format", "timestamp.format", "topic.regex", "topic.replacement",
		"key.enforce.uniqueness", "key.field.name", "key.field.regex", "key.field.replacement",
		"schema.name.adjustment.mode", "tables", "field", "target.type", "format", "unix.precision", "pattern",
		"expression", "deletes", "schema.name", "schema.version", "name", "field.syntax.version", "header",
		"value.literal", "exclude", "include", "blacklist", "whitelist", "renames",
	},
	Stay: []string{"plugin.version", "logical.table.cache.size", costMax, accepted, "origins", "when"},
}

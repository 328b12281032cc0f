package cdc

import "github.com/millrace/millrace/connectors/configdef"

// RowEffects declares which of the keys that sources share invalidate copied rows. The lists of
// tables do not, because a source loads a table that they add.
var RowEffects = configdef.RowEffects{
	Change: []string{
		KeyHost, "database.port", KeyPrefix, KeyColInclude, KeyColExclude, KeyOverrides,
		"snapshot.select.statement.overrides.", "table.events.enabled", KeyKeyless, KeyShard, KeySkipped,
		KeyDecimal, KeyTime, KeyBinary, "column.truncate.to.${n}.chars", "column.mask.with.${n}.chars",
		"column.mask.hash.${algorithm}.with.salt.${salt}", KeyKeyColumns, KeyDelimiter, KeyTopicRegex,
		KeyTopicReplace,
	},
	Stay: []string{
		"database.user", "database.password", "connect.timeout.ms", KeyTableInclude, KeyTableExclude,
		"signal.data.collection", KeyThreads, KeyChunkRows, KeyRate, KeyHeartbeat, KeyTombstones,
		"include.schema.changes", KeyBatchRows, KeyQueueBytes, KeyKeyUpdates, KeyTxnMetadata, KeyUnchanged,
		KeyHeaders, KeyBeatQuery, KeyBeatPrefix, KeyTxnTopic, KeySchemaInclude, KeySchemaExclude,
	},
	Unless: map[string]configdef.Harmless{
		KeySnapshotMode: configdef.From("initial", "when_needed", "always"),
		KeyNewTables:    configdef.From("parallel"),
		KeyAlter:        configdef.From("reload"),
	},
}

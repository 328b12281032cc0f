package cdc

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The names of the keys that Options reads.
const (
	KeyHost         = "database.hostname"
	KeyPrefix       = "topic.prefix"
	KeySnapshotMode = "snapshot.mode"
	KeyThreads      = "snapshot.max.threads"
	KeyChunkRows    = "incremental.snapshot.chunk.size"
	KeyNewTables    = "snapshot.new.tables"
	KeyOverrides    = "snapshot.select.statement.overrides"
	KeyHeartbeat    = "heartbeat.interval.ms"
	KeyTombstones   = "tombstones.on.delete"
	KeySkipped      = "skipped.operations"
	KeyBatchRows    = "max.batch.size"
	KeyQueueBytes   = "max.queue.size.in.bytes"
	KeyDecimal      = "decimal.handling.mode"
	KeyTime         = "time.precision.mode"
	KeyBinary       = "binary.handling.mode"
	KeyRate         = "snapshot.max.rows.per.second"
	KeyKeyless      = "keyless.mode"
	KeyShard        = "shard.column"
	KeyAlter        = "alter.mode"
)

// The keys that say the same in each spec.
var (
	PasswordKey = configdef.Key{
		Name: "database.password", Type: configdef.Password, Default: "", Begin: true, Example: "${env:SHOP_PASSWORD}",
		Importance: configdef.High, Group: GroupConnection, Doc: "Password of the user.",
	}
	ConnectTimeoutKey = configdef.Key{
		Name: "connect.timeout.ms", Type: configdef.Int, Default: "30000", HasMin: true, Min: 100, Importance: configdef.Low,
		Group: GroupConnection, Doc: "Longest time to wait for a connection, in ms.",
	}
	PrefixKey = configdef.Key{
		Name: KeyPrefix, Type: configdef.String, Required: true, Example: "shop", Check: CheckPrefix,
		Importance: configdef.High, Group: GroupEvents,
		Doc: "First part of all topic names, and the key of the stored offsets. Do not change it after the connector has run.",
	}
	OverrideKey = configdef.Key{
		Name: KeyOverrides + ".", Type: configdef.String, Prefix: true, Group: GroupSnapshot,
		Doc: "SELECT statement for one table of snapshot.select.statement.overrides.",
	}
	ThreadsKey = configdef.Key{
		Name: KeyThreads, Type: configdef.Int, Default: "2", HasMin: true, Min: 1, HasMax: true, Max: 64,
		Group: GroupSnapshot,
		Doc:   "Number of tables, and of parts of one table, that the snapshot reads in parallel.",
	}
	ChunkRowsKey = configdef.Key{
		Name: KeyChunkRows, Type: configdef.Int, Default: "8192", HasMin: true, Min: 1, HasMax: true, Max: 1000000,
		Group: GroupSnapshot,
		Doc:   "Number of rows that the snapshot reads with one query. It reads fewer if rows are large.",
	}
	TombstonesKey = configdef.Key{
		Name: KeyTombstones, Type: configdef.Boolean, Default: "false", Group: GroupEvents,
		Doc: "Whether the connector writes a tombstone (same key, null value) after each delete, for compacted topics.",
	}
	TableEventsKey = configdef.Key{
		Name: connectors.TableEventsKey, Type: configdef.Boolean, Default: "false", Group: GroupEvents,
		Doc: "Whether the connector announces created, altered, reloaded and dropped tables in their topics. The sql " +
			"sink then follows these changes without a row change. Other consumers see messages without a value.",
	}
	RateKey = configdef.Key{
		Name: KeyRate, Type: configdef.Int, Default: "0", HasMin: true, Min: 0, Group: GroupSnapshot,
		Doc: "Largest number of rows per second that all snapshots of the connector read together. 0: no limit. " +
			"The limit does not slow the read of a table without a key, which holds up the stream.",
	}
	KeylessKey = configdef.Key{
		Name: KeyKeyless, Type: configdef.String, Default: "exact", OneOf: []string{"exact", "reload"}, Group: GroupEvents,
		Doc: "How tables without a key are written. exact: updates and deletes have the whole old row. reload: rows " +
			"get a number in the key column " + RowColumn + ", and updates and deletes reload the table. " +
			"reload needs table.events.enabled.",
	}
	AlterKey = configdef.Key{
		Name: KeyAlter, Type: configdef.String, Default: "describe", OneOf: []string{"describe", "reload"},
		Group: GroupEvents,
		Doc: "How copies follow a column that is dropped, changes its type, or is added with a default. describe: the " +
			"sinks change their rows. reload: the connector also reloads the table, for targets that cannot change " +
			"rows, such as files. reload needs table.events.enabled.",
	}
	GapKey = configdef.Key{
		Name: contract.GapModeKey, Type: configdef.String, Default: "reload", Group: GroupSnapshot, Hidden: true,
		OneOf: []string{"reload", contract.GapCompare}, Rows: configdef.RowsStay,
		Doc: "What snapshot.mode=when_needed does after a lost part of the log. reload: it reads all tables. compare: " +
			"it waits until the comparison of its pipeline has repaired the copies. Pipelines set this key.",
	}
	ShardKey = configdef.Key{
		Name: KeyShard, Type: configdef.String, Default: "", Group: GroupEvents, Example: "shard",
		Doc: "Name of a key column that the connector adds to all tables, so that sinks can merge shards. Its value " +
			"is the table's topic. It needs table.events.enabled.",
	}
	SkippedKey = configdef.Key{
		Name: KeySkipped, Type: configdef.List, Default: "", OneOf: []string{"c", "u", "d", "t", "none"},
		Group: GroupEvents,
		Doc: "Operations to leave out: c (create), u (update), d (delete), t (truncate), or none. Empty means none, " +
			"but t with table events, which tell a truncation as a reload.",
	}
)

// CheckPrefix is the check of topic.prefix.
func CheckPrefix(v string) error {
	if v != TopicName(v) {
		return errors.New("only letters, digits, dot, underscore and hyphen are allowed")
	}
	return nil
}

// Ignored declares keys of existing configs that have nothing to act on here, each with the reason, so that such
// configs are not refused and the docs say so. A name that ends with a dot is a prefix.
func Ignored(reasons map[string]string) []configdef.Key {
	var out []configdef.Key
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		family := strings.HasSuffix(name, ".")
		out = append(out, configdef.Key{
			Name: name, Type: configdef.String, Prefix: family, NoDefault: !family, Hidden: true, Importance: configdef.Low,
			Group: GroupIgnored, Rows: configdef.RowsStay,
			Doc: "Accepted without effect: " + reasons[name] + ".",
		})
	}
	return out
}

// CheckTogether looks at what keys mean for each other: those of the connector's own certificate, of SELECTs for
// tables, and of ShapeKeys.
func CheckTogether(v configdef.Values, cert, key string) []configdef.Problem {
	var out []configdef.Problem
	if v.OK(cert) && v.OK(key) && (v.String(cert) == "") != (v.String(key) == "") {
		out = append(out, configdef.Problem{
			Key: key, Value: v.String(key),
			Message: cert + " and " + key + " must be set together.",
		})
	}
	if v.OK(KeyOverrides) {
		selects := v.Prefixed(KeyOverrides + ".")
		for _, name := range v.List(KeyOverrides) {
			if selects[name] == "" {
				message := fmt.Sprintf("Table %s has no SELECT; set it in %s.%s.", name, KeyOverrides, name)
				out = append(out, configdef.Problem{Key: KeyOverrides, Value: name, Message: message})
			}
		}
	}
	if v.String(KeyShard) != "" && v.String(KeyTopicRegex) != "" {
		out = append(out, configdef.Problem{
			Key: KeyShard, Value: v.String(KeyShard),
			Message: "shard.column cannot be combined with topic.regex; merge the topics with a router instead.",
		})
	}
	return slices.Concat(out, CheckShape(v),
		NeedsEvents(v, KeylessKey, ShardKey, AlterKey, ReloadRequestsKey, CompleteKey, AlterColumnsKey))
}

// NeedsEvents returns a problem for each of the keys that differs from its default although table events are off.
func NeedsEvents(v configdef.Values, keys ...configdef.Key) (out []configdef.Problem) {
	for _, k := range keys {
		var value string
		switch k.Type {
		case configdef.Boolean:
			value = strconv.FormatBool(v.Bool(k.Name))
		case configdef.List:
			value = strings.Join(v.List(k.Name), ",")
		default:
			value = v.String(k.Name)
		}
		if v.OK(k.Name) && value != k.Default && !v.Bool(connectors.TableEventsKey) {
			out = append(out, configdef.Problem{
				Key: k.Name, Value: value,
				Message: fmt.Sprintf("%s=%s needs %s=true.", k.Name, value, connectors.TableEventsKey),
			})
		}
	}
	return out
}

// Options is what the configs of sources that follow a database's log say alike, parsed. Immutable.
type Options struct {
	Prefix               string
	SnapshotMode         string
	Threads, ChunkRows   int
	Heartbeat            time.Duration // how long an offset may stay behind
	Beats                bool          // heartbeats are records too
	BeatTopic, BeatQuery string
	Shape                Shaping
	TxnTopic             string // empty: no transaction metadata
	Envelope             *record.Envelope
	Tombstones           bool
	TableEvents          bool
	Extension            Extension
	RowsPerSecond        int
	SkipCreate           bool
	SkipUpdate           bool
	SkipDelete           bool
	SkipTruncate         bool
	BatchRows            int
	QueueBytes           int
	NewTables            bool
	Overrides            map[string]string // SELECTs by table
	Reloads              ReloadRequests
	ComparesGaps         bool
	// Complete is CompleteKey. With KeepsNumbers, updates and deletes find their numbered rows in the
	// state.
	Complete, KeepsNumbers bool
	// MarksOmissions asks for each contract.Omission.
	MarksOmissions bool
	// altersAll and altered belong to ReloadsAltered.
	altersAll bool
	altered   []*regexp.Regexp
	// ConfirmRows is the value of ConfirmRowsKey, and confirmed that of ConfirmTablesKey.
	ConfirmRows int64
	confirmed   []*regexp.Regexp
}

// ParseOptions reads the keys of Options and ShapeKeys. connector and version are what events say of their writer.
func ParseOptions(v configdef.Values, connector, version string) Options {
	o := Options{
		Prefix: v.String(KeyPrefix), SnapshotMode: v.String(KeySnapshotMode), Threads: int(v.Int(KeyThreads)),
		ChunkRows: int(v.Int(KeyChunkRows)),
		Heartbeat: v.Duration(KeyHeartbeat), BeatQuery: v.String(KeyBeatQuery), Shape: ParseShape(v),
		Tombstones: v.Bool(KeyTombstones),
		BatchRows:  int(v.Int(KeyBatchRows)), QueueBytes: int(v.Int(KeyQueueBytes)),
		NewTables: v.String(KeyNewTables) == "parallel",
		Overrides: map[string]string{}, TableEvents: v.Bool(connectors.TableEventsKey),
		Extension:     Extension{Shard: v.String(KeyShard), Numbers: v.String(KeyKeyless) == "reload"},
		RowsPerSecond: int(v.Int(KeyRate)),
	}
	o.Shape.UniqueAsKey, o.altersAll = o.TableEvents, v.String(KeyAlter) == "reload"
	o.altered, _ = CompileList(v.List(AlterColumnsKey.Name)) // the spec has checked it
	o.LimitReloads(v.Int(ConfirmRowsKey.Name), v.List(ConfirmTablesKey.Name))
	o.MarksOmissions = HasStreamTopic(v) && v.Given()[contract.WholeTablesKey] != ""
	o.Complete = v.Bool(CompleteKey.Name)
	o.KeepsNumbers, o.Extension.Numbers = o.Complete && !o.Extension.Numbers, o.Complete || o.Extension.Numbers
	o.Reloads, _ = ParseReloadRequests(v.String(connectors.ReloadRequestsKey)) // the spec has checked it
	o.ComparesGaps = v.String(contract.GapModeKey) == contract.GapCompare && o.SnapshotMode == "when_needed" &&
		o.TableEvents && HasStreamTopic(v)
	switch o.SnapshotMode {
	case "schema_only", "never":
		o.SnapshotMode = "no_data"
	case "schema_only_recovery":
		o.SnapshotMode = "recovery"
	}
	if o.Beats = o.Heartbeat > 0; !o.Beats {
		o.Heartbeat = 10 * time.Second
	}
	o.BeatTopic = TopicName(v.String(KeyBeatPrefix) + o.Shape.Delimiter + o.Prefix)
	if v.Bool(KeyTxnMetadata) {
		o.TxnTopic = TopicName(o.Prefix + o.Shape.Delimiter + v.String(KeyTxnTopic))
	}
	if o.QueueBytes == 0 {
		o.QueueBytes = 8 << 20
	}
	o.Envelope = &record.Envelope{
		Connector: connector, Name: o.Prefix, Version: version,
		Decimal: v.String(KeyDecimal), TimePrecision: v.String(KeyTime), Binary: v.String(KeyBinary),
	}
	selects := v.Prefixed(KeyOverrides + ".")
	for _, name := range v.List(KeyOverrides) {
		o.Overrides[name] = strings.TrimSuffix(strings.TrimSpace(selects[name]), ";")
	}
	o.SkipTruncate = o.TableEvents && len(v.List(KeySkipped)) == 0
	for _, op := range v.List(KeySkipped) {
		switch strings.ToLower(op) {
		case "c":
			o.SkipCreate = true
		case "u":
			o.SkipUpdate = true
		case "d":
			o.SkipDelete = true
		case "t":
			o.SkipTruncate = true
		}
	}
	return o
}

// Partition is the source partition of the connector's offsets.
func (o *Options) Partition() map[string]any { return map[string]any{"server": o.Prefix} }

// ReadsNew reports whether the rows of tables that join are read.
func (o *Options) ReadsNew() bool { return o.NewTables && o.SnapshotMode != "no_data" }

// ReadsPart reports whether a snapshot of a table may leave out rows that its copies should keep.
func (o *Options) ReadsPart(table string) bool {
	return o.Overrides[table] != "" || o.SkipCreate || o.SkipUpdate || o.SkipDelete
}

// ReadsAnew reports whether a lost log is answered by a new snapshot.
func (o *Options) ReadsAnew() bool {
	return o.SnapshotMode == "when_needed" || o.SnapshotMode == "always"
}

// EnvelopeOf completes what the config says on events by what a task is.
func (o *Options) EnvelopeOf(connector string, task int) *record.Envelope {
	e := *o.Envelope
	e.Connector = connector
	if o.Shape.Headers {
		e.Headers = []record.Header{
			record.TextHeader("__debezium.context.connectorLogicalName", o.Prefix),
			record.TextHeader("__debezium.context.taskId", strconv.Itoa(task)),
			record.TextHeader("__debezium.context.connectorName", connector),
		}
	}
	return &e
}

// Tables tells others where the captured tables are. The connector adds Head.
func (o *Options) Tables(f *Filter, db connectors.Database) *connectors.Tables {
	return &connectors.Tables{
		Database: db,
		Topic: func(space, table string) (string, bool) {
			return o.Shape.Topic(o.Prefix, space, table), f.Table(space, table)
		},
		OldTopic: func(space, table string) string { return o.Shape.OldTopic(o.Prefix, space, table) },
		Captures: func(space, table, column string) bool {
			return f.Column(space, table, column) && !o.Shape.Changes(space+"."+table, column)
		},
	}
}

// TablesMax bounds a list of tables: nobody picks from more.
const TablesMax = "10000"

// WithPrefix returns a config that has a topic prefix: tables are listed before anybody has thought of one.
func WithPrefix(config map[string]string) map[string]string {
	if config[KeyPrefix] != "" {
		return config
	}
	out := maps.Clone(config)
	out[KeyPrefix] = "prefix"
	return out
}

// List describes tables, given as rows of schema, name and number of rows.
func (o *Options) List(f *Filter, rows [][]string) []connectors.Listed {
	out := make([]connectors.Listed, len(rows))
	for i, r := range rows {
		n, err := strconv.ParseInt(r[2], 10, 64)
		if err != nil {
			n = -1
		}
		out[i] = connectors.Listed{
			Schema: r[0], Name: r[1], Rows: n, Captured: f.Table(r[0], r[1]), Topic: o.Shape.Topic(o.Prefix, r[0], r[1]),
		}
	}
	return out
}

// SpecOf is the spec of the class that a config names, else the usual one: classes that stand in for another connector
// have other defaults.
func SpecOf(config map[string]string, usual *configdef.Spec) *configdef.Spec {
	if p, ok := connectors.Lookup(config["connector.class"]); ok {
		return p.Spec
	}
	return usual
}

// NoConnection says why a server cannot be reached.
func NoConnection(host, addr string, err error) []configdef.Problem {
	msg := fmt.Sprintf("Cannot connect to %s: %v.", addr, err)
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		msg = fmt.Sprintf("Unknown host %q; check the name.", host)
	} else if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		msg = fmt.Sprintf("Cannot connect to %s (%s); check the host and the port, and that the server runs.",
			addr, strings.TrimPrefix(dial.Err.Error(), "connect: "))
	}
	return []configdef.Problem{{Key: KeyHost, Value: host, Message: msg}}
}

package oraclecdc

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// The keys: Debezium's where they mean the same.
const (
	keyHost          = "database.hostname"
	keyPort          = "database.port"
	keyUser          = "database.user"
	keyPassword      = "database.password"
	keyService       = "database.dbname"
	keyPDB           = "database.pdb.name"
	keySSL           = "database.ssl"
	keyPrefix        = "topic.prefix"
	keySchemaInclude = cdc.KeySchemaInclude
	keySchemaExclude = cdc.KeySchemaExclude
	keyTableInclude  = cdc.KeyTableInclude
	keyTableExclude  = cdc.KeyTableExclude
	keyColExclude    = cdc.KeyColExclude
	keySnapshotMode  = "snapshot.mode"
	keyFetch         = "snapshot.fetch.size"
	keyTombstones    = "tombstones.on.delete"
	keyBatchRows     = "max.batch.size"
	keySleep         = "log.mining.sleep.time.default.ms"
	keyStrategy      = "log.mining.strategy"
	keyMemory        = "log.mining.buffer.memory.mb"
	keyBufferDir     = "log.mining.buffer.dir"
	keyColInclude    = cdc.KeyColInclude
	keySkipped       = "skipped.operations"
	keyDecimal       = "decimal.handling.mode"
	keyTimePrecision = "time.precision.mode"
	keyBinary        = "binary.handling.mode"
)

const groupMining = "LogMiner"

var rowEffects = configdef.RowEffects{
	Change: []string{keyService, keyPDB, "lob.enabled"},
	Stay: []string{
		keySSL, keyFetch, keySleep, "database.connection.adapter", keyStrategy, keyMemory, keyBufferDir,
	},
}

// spec leaves out the keys of cdc.ShapeKeys that this source has nothing for.
var spec = func() *configdef.Spec {
	keys := slices.Concat([]configdef.Key{
		{Name: keyHost, Type: configdef.String, Required: true, Example: "oracle.example", Importance: configdef.High, Group: cdc.GroupConnection, Doc: "Host name or address of the Oracle server."},
		{Name: keyPort, Type: configdef.Int, Default: "1521", HasMin: true, Min: 1, HasMax: true, Max: 65535, Importance: configdef.High, Group: cdc.GroupConnection, Doc: "Port of its listener."},
		{Name: keyUser, Type: configdef.String, Required: true, Example: "c##cdc", Importance: configdef.High, Group: cdc.GroupConnection, Doc: "User. In a container database it must be a common user, such as c##cdc. docs/guides/oracle.md lists its grants."},
		{Name: keyPassword, Type: configdef.Password, Default: "", Begin: true, Example: "${env:SHOP_PASSWORD}", Importance: configdef.High, Group: cdc.GroupConnection, Doc: "Password of the user."},
		{Name: keyService, Type: configdef.String, Required: true, Importance: configdef.High, Group: cdc.GroupConnection, Example: "ORCLCDB", Doc: "Service name of the database, or of the root of a container database."},
		{Name: keyPDB, Type: configdef.String, Default: "", Importance: configdef.High, Group: cdc.GroupConnection, Example: "ORCLPDB1", Doc: "Pluggable database of the captured tables. Empty: the database has none."},
		{Name: keySSL, Type: configdef.Boolean, Default: "false", Group: cdc.GroupConnection, Doc: "Whether to use TLS (TCPS), and to verify the server's certificate with the system's certificate authorities."},
		{
			Name: keyPrefix, Type: configdef.String, Required: true, Example: "shop", Importance: configdef.High, Group: cdc.GroupEvents, Doc: "First part of all topic names, which are prefix.SCHEMA.TABLE, and the key of the stored offsets. Do not change it after the connector has run.",
			Check: func(v string) error {
				if v != cdc.TopicName(v) {
					return errors.New("only letters, digits, dot, underscore and hyphen are allowed")
				}
				return nil
			},
		},
	}, cdc.FilterKeys("Oracle's own"), []configdef.Key{
		{Name: keySnapshotMode, Type: configdef.String, Default: "initial", OneOf: []string{"initial", "initial_only", "no_data", "when_needed"}, Importance: configdef.High, Group: cdc.GroupSnapshot, Doc: "initial: reads all rows once, then the log. initial_only: stops after reading. no_data: reads only the log, from now on. when_needed: like initial, but reads all rows again if the server no longer has the log at the stored offset."},
		{Name: keyFetch, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1, HasMax: true, Max: 1000000, Importance: configdef.Low, Group: cdc.GroupSnapshot, Doc: "Number of rows that one query of the snapshot reads, in the order of the primary key. If a table's key has other types than numbers and text, one query reads the whole table, and a restart of the task repeats it."},
		{Name: keyTombstones, Type: configdef.Boolean, Default: "false", Group: cdc.GroupEvents, Doc: "Whether the connector writes a tombstone (same key, null value) after each delete, for compacted topics."},
		{
			Name: keySkipped, Type: configdef.List, Default: "none", OneOf: []string{"c", "u", "d", "t", "none"},
			Group: cdc.GroupEvents,
			Doc: "Operations to leave out: c (create), u (update), d (delete), t (truncate, at which the " +
				"connector otherwise stops), or none.",
		},
		{Name: keyDecimal, Type: configdef.String, Default: "precise", OneOf: []string{"precise", "double", "string"}, Group: cdc.GroupColumns, Doc: "How debezium-json writes NUMBER. precise: bytes of the unscaled number. double: can lose digits. string: all digits. canal-json always writes all digits."},
		{Name: keyTimePrecision, Type: configdef.String, Default: "adaptive", OneOf: []string{"adaptive", "adaptive_time_microseconds", "connect", "microseconds", "nanoseconds", "isostring"}, Group: cdc.GroupColumns, Doc: "How debezium-json writes dates and times."},
		{Name: keyBinary, Type: configdef.String, Default: "bytes", OneOf: []string{"bytes", "base64", "base64-url-safe", "hex"}, Group: cdc.GroupColumns, Doc: "How debezium-json writes RAW."},
		{Name: keyBatchRows, Type: configdef.Int, Default: "2048", HasMin: true, Min: 1, HasMax: true, Max: 100000, Importance: configdef.Low, Group: cdc.GroupEvents, Doc: "Largest number of rows in one batch."},
		{Name: keySleep, Type: configdef.Int, Default: "1000", HasMin: true, Min: 10, HasMax: true, Max: 60000, Group: groupMining, Doc: "Interval in ms between two reads of the log. It determines the latency of changes; each read costs the server some work."},
		{
			Name: "database.connection.adapter", Type: configdef.String, Default: "logminer", OneOf: []string{"logminer"},
			Importance: configdef.Low, Group: groupMining, Doc: "How to read the log: LogMiner, which every server has.",
		},
		{Name: "lob.enabled", Type: configdef.Boolean, Default: "false", Check: noLOBs, Importance: configdef.Low, Group: groupMining, Doc: "Whether to capture columns of large objects. Only false is supported."},
		{Name: keyStrategy, Type: configdef.String, Default: "online_catalog", OneOf: []string{"online_catalog"}, Importance: configdef.Low, Group: groupMining, Doc: "How LogMiner gets the table definitions: from the current catalogue, which costs the server least."},
		{Name: keyMemory, Type: configdef.Int, Default: "64", HasMin: true, Min: 1, HasMax: true, Max: 65536, Group: groupMining, Doc: "Memory in MB for open transactions. The connector keeps the rest on disk until they commit."},
		{Name: keyBufferDir, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupMining, Doc: "Directory for the part on disk. Empty: the system's directory for temporary files (TMPDIR)."},
	})
	without := []string{cdc.KeyTxnMetadata, cdc.KeyTxnTopic, cdc.KeyBeatQuery, cdc.KeyBeatPrefix}
	keys = append(keys, slices.DeleteFunc(cdc.ShapeKeys("schema.table"), func(k configdef.Key) bool { return slices.Contains(without, k.Name) })...)
	keys = append(keys, cdc.ContextTableKey, cdc.ContextExcludeKey)
	declared := configdef.New(append(keys, ignored()...)...).Declare(cdc.RowEffects, rowEffects)
	return declared.Cross(func(v configdef.Values) []configdef.Problem {
		return append(cdc.CheckExclusive(v, cdc.FilterPairs...), cdc.CheckShape(v)...)
	})
}()

func noLOBs(text string) error {
	if text == "true" {
		return errors.New("the source cannot capture columns of large objects")
	}
	return nil
}

// ignored are keys of Debezium's that need nothing here, so that its configs are not refused.
func ignored() (out []configdef.Key) {
	add := func(why string, names ...string) {
		for _, name := range names {
			out = append(out, configdef.Key{
				Name: name, Type: configdef.String, NoDefault: !strings.HasSuffix(name, "."), Prefix: strings.HasSuffix(name, "."), Hidden: true, Importance: configdef.Low, Group: cdc.GroupIgnored,
				Doc: "Accepted without effect: " + why + ".", Rows: configdef.RowsStay,
			})
		}
	}
	add("Millrace uses no JDBC driver", "database.jdbc.")
	add("Millrace reads table definitions from the catalogue", "schema.history.internal.", "schema.history.internal",
		"include.schema.changes", "include.schema.comments")
	add("LogMiner reads all new log at once", "log.mining.batch.size.min", "log.mining.batch.size.max",
		"log.mining.batch.size.default", "log.mining.batch.size.increment", "log.mining.log.count.min",
		"log.mining.window.max.ms")
	add("each read of the log has its own session", "log.mining.session.max.ms", "log.mining.restart.connection")
	add("the interval between two reads is constant", "log.mining.sleep.time.min.ms", "log.mining.sleep.time.max.ms",
		"log.mining.sleep.time.increment.ms")
	add("the server filters by table", "log.mining.query.filter.mode")
	add("Millrace keeps transactions in memory and on disk", "log.mining.buffer.type",
		"log.mining.buffer.drop.on.stop")
	add("Millrace never writes to the server", "log.mining.flush.table.name", "log.mining.read.only",
		"log.mining.scn.gap.detection.gap.size.min", "log.mining.scn.gap.detection.time.interval.max.ms")
	add("the snapshot takes no lock", "snapshot.locking.mode", "snapshot.database.errors.max.retries")
	add("the snapshot reads one table after the other", "snapshot.max.threads")
	add("the offset advances every 10 seconds", "heartbeat.interval.ms")
	add("all queues are bounded", "max.queue.size", "max.queue.size.in.bytes", "poll.interval.ms")
	return out
}

// settings are a parsed config. Immutable.
type settings struct {
	host, user, password, service, pdb string
	port                               int
	ssl                                bool
	prefix, snapshotMode               string
	fetch, batchRows                   int
	tombstones                         bool
	sleep                              time.Duration
	memory                             int
	dir                                string
	shape                              cdc.Shaping
	context                            cdc.ContextTable
	envelope                           *record.Envelope

	schemaIn, schemaOut, tableIn, tableOut, colIn, colOut []*regexp.Regexp
	skip                                                  map[record.Op]bool
}

func parseSettings(config map[string]string) (*settings, []configdef.Problem) {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return nil, problems
	}
	s := &settings{
		host: v.String(keyHost), port: int(v.Int(keyPort)), user: v.String(keyUser), password: v.String(keyPassword), service: v.String(keyService), pdb: strings.ToUpper(v.String(keyPDB)), ssl: v.Bool(keySSL),
		prefix: v.String(keyPrefix), snapshotMode: v.String(keySnapshotMode), fetch: int(v.Int(keyFetch)), batchRows: int(v.Int(keyBatchRows)), tombstones: v.Bool(keyTombstones),
		sleep: v.Duration(keySleep), memory: int(v.Int(keyMemory)) << 20, dir: v.String(keyBufferDir), shape: cdc.ParseShape(v),
		envelope: &record.Envelope{Connector: "oracle", Name: v.String(keyPrefix), Version: version, Decimal: v.String(keyDecimal), TimePrecision: v.String(keyTimePrecision), Binary: v.String(keyBinary)},
	}
	s.context = cdc.ContextTableOf(v)
	skipped := v.List(keySkipped)
	s.skip = map[record.Op]bool{record.OpCreate: slices.Contains(skipped, "c"), record.OpUpdate: slices.Contains(skipped, "u"), record.OpDelete: slices.Contains(skipped, "d")}
	hasDebeziumDefault := config["connector.class"] == debeziumClass && config[keySkipped] == ""
	s.skip[record.OpTruncate] = hasDebeziumDefault || slices.Contains(skipped, "t")
	for key, to := range map[string]*[]*regexp.Regexp{keySchemaInclude: &s.schemaIn, keySchemaExclude: &s.schemaOut, keyTableInclude: &s.tableIn, keyTableExclude: &s.tableOut, keyColInclude: &s.colIn, keyColExclude: &s.colOut} {
		*to, _ = cdc.CompileList(v.List(key)) // the spec's check compiled them already
	}
	return s, nil
}

func (s *settings) partition() map[string]any { return map[string]any{"server": s.prefix} }

// captures reports whether a table is captured, as far as its name says.
func (s *settings) captures(owner, name string) bool {
	id := owner + "." + name
	switch {
	case len(s.schemaIn) > 0 && !cdc.Matches(s.schemaIn, owner), cdc.Matches(s.schemaOut, owner):
		return false
	case len(s.tableIn) > 0 && !cdc.Matches(s.tableIn, id):
		return false
	}
	return !cdc.Matches(s.tableOut, id)
}

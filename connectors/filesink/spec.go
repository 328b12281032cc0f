package filesink

import (
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/bucket"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The keys. Those that Confluent's and Aiven's sinks for S3 have too mean the same there.
const (
	Path           = "file.path"
	Format         = "file.format"
	Layout         = "file.path.format"
	Compression    = "file.compression.type"
	RotateBytes    = "rotate.bytes"
	RotateRecords  = "flush.size"
	RotateInterval = "rotate.interval.ms"
	TimeField      = "timestamp.field"
	TimeZone       = "timezone"
	AddFields      = "add.fields"
	AddPrefix      = "add.fields.prefix"
	ZeroDates      = "zero.dates"
	Memory         = "file.buffer.bytes"
	Formulas       = "csv.formulas"
)

// The formats.
const (
	formatJSON    = "jsonl"
	formatCSV     = "csv"
	formatParquet = "parquet"
	formatAvro    = "avro"
)

// What add.fields can add.
const (
	addOp        = "op"
	addTime      = "source.ts_ms"
	addDatabase  = "db"
	addTable     = "table"
	addTopic     = "topic"
	addVersion   = "version"
	addPartition = "partition"
	addOffset    = "offset"
)

const (
	defaultLayout = "${topic}/${partition}"
	// gatherFor is the age of a file that nobody sees before it is finished.
	gatherFor = 5 * time.Minute
	rowGroup  = 32 << 20
)

var rowEffects = configdef.RowEffects{
	Change: []string{Path, Format, Layout, TimeField, TimeZone, AddFields, AddPrefix, Formulas},
	Stay:   []string{Compression, RotateBytes, RotateRecords, RotateInterval, Memory},
}

var routesKey = tables.RoutesKey("File")

// spec is the class's own keys.
var spec = newSpec()

func newSpec() *configdef.Spec {
	const file, rotate, columns = "File", "Rotation", "Columns"
	keys := []configdef.Key{
		{
			Name: Path, Type: configdef.String, Required: true, Importance: configdef.High, Group: file, Width: configdef.WidthLong, Example: "s3://lake/raw",
			Doc: "Target of the files: a directory on the worker that runs the task, or s3://bucket/prefix. The directory must be on a shared file system if tasks may move between machines.",
		},
		{
			Name: Format, Type: configdef.String, Default: formatJSON, OneOf: []string{formatJSON, formatCSV, formatParquet, formatAvro}, Importance: configdef.High, Group: file,
			Doc: "Format of the files. jsonl: each line is a record's value as it is in the topic. csv, parquet and avro: each column of a row becomes a typed column. Rows come from change events (Canal JSON, Debezium) and from plain records (structs, JSON objects).",
		},
		{
			Name: Layout, Type: configdef.String, Default: defaultLayout, Check: checkLayout, Importance: configdef.Medium, Group: file, Width: configdef.WidthLong, Example: "${table}/day=${yyyy}-${MM}-${dd}",
			Doc: "Directory of a record's file below file.path. ${topic}, ${partition}, ${table}, ${database} and ${field.<column>} are replaced by those of the record; ${yyyy}, ${MM}, ${dd}, ${HH} and ${mm} by its time. If the path has a table, a database or a column, jsonl files hold rows instead of unchanged values.",
		},
		{
			Name: Compression, Type: configdef.String, NoDefault: true, OneOf: []string{"none", "gzip", "snappy", "zstd"}, Importance: configdef.Medium, Group: file, DependsOn: []string{Format},
			Doc: "Compression: of the whole file for jsonl and csv (gzip, zstd), within the file for parquet and avro. Not set: zstd for parquet, none for the others.",
		},
		{
			Name: RotateBytes, Type: configdef.Long, Default: "134217728", HasMin: true, Min: 1, Importance: configdef.Medium, Group: rotate,
			Doc: "Size in bytes at which the sink finishes a file and starts the next one.",
		},
		{
			Name: RotateRecords, Type: configdef.Long, Default: "0", HasMin: true, Importance: configdef.Medium, Group: rotate,
			Doc: "Number of records at which the sink finishes a file; 0: no limit. The sink does not split a batch, so a file can have a few more.",
		},
		{
			Name: RotateInterval, Type: configdef.Long, NoDefault: true, HasMin: true, Importance: configdef.Medium, Group: rotate,
			Doc: "Age in milliseconds at which the sink finishes a file, even without new records; 0: no limit. Not set: 0 for uncompressed jsonl in a directory, whose lines are readable at once; 300000 for all others, whose records are readable only in a finished file.",
		},
		{
			Name:       TimeField,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Low,
			Group:      file,
			DependsOn:  []string{Layout},
			Doc:        "Column with the time for file.path.format: a date or a timestamp, also as text such as ISO 8601, or a number of milliseconds. If it is not set or null in a row: the time of the change, or for plain records the record's timestamp.",
		},
		{
			Name:       TimeZone,
			Type:       configdef.String,
			NoDefault:  true,
			Check:      checkZone,
			Importance: configdef.Low,
			Group:      file,
			DependsOn:  []string{Layout},
			Example:    "Asia/Shanghai",
			Doc: "Time zone of the times in file.path.format. Dates and times without a zone stay " +
				"unchanged; those include MongoDB's times, which are in UTC. " +
				"Not set: in a pipeline the zone of the source, otherwise UTC.",
		},
		{
			Name:       AddFields,
			Type:       configdef.List,
			Default:    "op,source.ts_ms,offset",
			OneOf:      []string{addOp, addTime, addDatabase, addTable, addTopic, addPartition, addOffset, addVersion},
			Importance: configdef.Medium,
			Group:      columns,
			Doc:        "Columns that the sink adds before a row's own columns. op is r, c, u, d or t, as in Debezium. The row with the highest offset is the current state of its key. version rises like offset, but also across a new topic and altered offsets. Without op, the sink leaves out deletes and truncations and counts them in the status (deletes.left.out). It also leaves out tombstones of plain rows whose key is not an object.",
		},
		{
			Name:       AddPrefix,
			Type:       configdef.String,
			Default:    "__",
			Importance: configdef.Low,
			Group:      columns,
			DependsOn:  []string{AddFields},
			Doc:        "Prefix of the names of added columns.",
		},
		tables.ZeroDatesKey(columns, ", also for PostgreSQL's infinity, but not in a key"),
		{
			Name: tables.Rounding, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: columns,
			Doc: "Whether the sink may round a number that its decimal does not hold. NaN, and an array that no list " +
				"holds, then become null. Otherwise the record fails.",
		},
		{
			Name:       Formulas,
			Type:       configdef.String,
			Default:    "keep",
			OneOf:      []string{"keep", "escape"},
			Importance: configdef.Low,
			Group:      columns,
			DependsOn:  []string{Format},
			Doc:        "How the sink writes texts that a spreadsheet would run as a formula, such as =1+2 and @SUM(A1), to csv files. keep: unchanged, for programs. escape: with an apostrophe before them, for people who open the files.",
		},
		{
			Name: Memory, Type: configdef.Long, Default: "134217728", HasMin: true, Min: 1 << 20, Importance: configdef.Low, Group: rotate,
			Doc: "Memory in bytes for all unfinished files together. When it is full, the sink finishes the largest files early.",
		},
	}
	purpose := tables.PurposeKey("arrays are lists, and numbers without a precision are decimals. It needs Parquet.")
	keys = append(keys, routesKey, tables.ShardKey(), purpose, configdef.Key{
		Name: tables.TruncateEnabled, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: columns,
		Doc: "Whether the sink writes rows that mark table events. Their op is b and e at the beginning and end of a " +
			"load, and s for a schema change. The source needs " + connectors.TableEventsKey + "=true.",
	})
	return configdef.New(append(keys, bucket.Keys()...)...).
		Declare(tables.RowEffects, bucket.RowEffects, rowEffects).Cross(crossCheck)
}

func checkLayout(text string) error {
	_, err := parseLayout(text)
	return err
}

func checkZone(text string) error {
	_, err := time.LoadLocation(text)
	return err
}

func crossCheck(v configdef.Values) []configdef.Problem {
	out := bucket.Check(v)
	if !v.OK(Format) || !v.OK(Layout) || !v.OK(Compression) {
		return out
	}
	if f := v.String(Format); v.String(Compression) == "snappy" && (f == formatJSON || f == formatCSV) {
		out = append(out, configdef.Problem{Key: Compression, Value: "snappy", Message: fmt.Sprintf("Files of format %s support gzip and zstd compression, not snappy.", f)})
	}
	if v.OK(tables.Purpose) && tables.ForAnalytics(v) && v.String(Format) != formatParquet {
		out = append(out, configdef.Problem{
			Key: Format, Value: v.String(Format), Message: "Files for analytics need the format parquet.",
		})
	}
	const converter = "value.converter"
	if c := v.Given()[converter]; wantsRows(v) && (c == "bytes" || c == "string" || strings.HasSuffix(c, ".ByteArrayConverter") || strings.HasSuffix(c, ".StringConverter")) {
		out = append(out, configdef.Invalid(converter, c,
			"files with columns need rows. Leave the key out for Canal JSON, or set the converter that wrote the topic."))
	}
	return out
}

// wantsRows reports whether the files are of rows, not of values as they are.
func wantsRows(v configdef.Values) bool {
	l, _ := parseLayout(v.String(Layout))
	l.field = v.String(TimeField)
	return v.String(Format) != formatJSON || l.ofRows() || v.Given()[routesKey.Name] != ""
}

// settings are what the config says.
type settings struct {
	shown      string // where
	format     string
	packed     string // of what is compressed as a whole; empty: nothing
	ending     string
	pack       packer
	layout     layout
	layoutText string // what a record's directory depends on; empty: the default
	bytes      int64
	records    int64
	interval   time.Duration
	memory     int
	added      []string
	extras     []column // of added
	replacer   tables.Replacer
	analytics  bool
	// rows: all records are rows. columns: a file has those of one shape.
	rows, columns bool
	newCoder      func([]column) (coder, error)
}

func settingsOf(v configdef.Values) (settings, error) {
	s := settings{
		shown: v.String(Path), format: v.String(Format), bytes: v.Int(RotateBytes), records: v.Int(RotateRecords), interval: v.Duration(RotateInterval), memory: int(v.Int(Memory)),
		added: v.List(AddFields), replacer: tables.ReplacerOf(v), rows: wantsRows(v), pack: plain,
	}
	s.analytics = tables.ForAnalytics(v)
	s.columns, s.extras = s.format != formatJSON, extrasOf(s.added, v.String(AddPrefix))
	var err error
	if s.layout, err = parseLayout(v.String(Layout)); err != nil {
		return s, configdef.Errorf("%s: %w", configdef.Ref(Layout), err)
	}
	zone := cmp.Or(v.String(TimeZone), "UTC")
	s.layout.zone, err = time.LoadLocation(zone)
	if err != nil {
		return s, fmt.Errorf("%s: %w", TimeZone, err)
	}
	if s.layout.field = v.String(TimeField); v.String(Layout) != defaultLayout {
		s.layoutText = v.String(Layout)
		if s.layout.timed() && (zone != "UTC" || s.layout.field != "") {
			s.layoutText += " " + zone + " " + s.layout.field
			if zone != "UTC" && s.layout.field != "" {
				s.layoutText += " instants" // once dates were moved to the zone, too: such a state speaks of other directories (I3)
			}
		}
	}
	if !v.IsSet(TimeZone) && s.layout.timed() && v.Given()[contract.PipelineKey] != "" {
		s.layout.sourceZones = map[string]*time.Location{}
		s.layoutText += " source's zone"
	}
	if routes := tables.RoutesOf(v); len(routes) > 0 {
		s.layout.routes = &tables.Namer{Routes: routes, Part: escape}
		s.layoutText += " " + v.String(routesKey.Name)
	}
	codec := v.String(Compression)
	s.ending = "." + s.format
	switch s.format {
	case formatParquet:
		s.newCoder = func(c []column) (coder, error) { return newColumnar(c, parquetCodecs[codec]), nil }
	case formatAvro:
		s.newCoder = func(c []column) (coder, error) { return newContainer(c, avroCodecs[codec]) }
	default:
		if codec == "gzip" || codec == "zstd" {
			s.packed, s.pack = codec, packers[codec]
			s.ending += map[string]string{"gzip": ".gz", "zstd": ".zst"}[codec]
		}
		csv, escape := s.format == formatCSV, v.String(Formulas) == "escape"
		s.newCoder = func(c []column) (coder, error) {
			return &lines{columns: c, csv: csv, escape: escape, pack: s.pack}, nil
		}
	}
	if !v.IsSet(RotateInterval) && (s.format != formatJSON || s.packed != "" || strings.HasPrefix(s.shown, bucket.Scheme)) {
		s.interval = gatherFor
	}
	return s, nil
}

// packer compresses what is written to it.
type packer struct {
	open   func(io.Writer) (io.WriteCloser, error)
	memory int // that one takes, as measured
}

type unpacked struct{ io.Writer }

func (unpacked) Close() error { return nil }

var plain = packer{open: func(w io.Writer) (io.WriteCloser, error) { return unpacked{w}, nil }}

var packers = map[string]packer{
	"gzip": {func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }, 800 << 10},
	"zstd": {func(w io.Writer) (io.WriteCloser, error) {
		// One goroutine and a small window: there may be hundreds of files.
		return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	}, 2600 << 10},
}

func init() {
	connectors.Register(connectors.Plugin{
		Class: "file", Kind: connectors.KindSink, Version: "2.0.0",
		Doc:  "Writes topics to files on disk or in S3, each record exactly once: JSON lines, CSV, Parquet or Avro, partitioned and compressed.",
		Spec: spec, ValueConverter: "bytes", KeyConverter: "bytes", Adapt: adapt, Validate: validate,
		NewSink: func() connectors.SinkTask { return &task{} },
	})
}

// adapt has rows made of the values where the files want them.
func adapt(p *connectors.Plugin, config map[string]string) {
	if v, problems := spec.Parse(config); len(problems) == 0 && wantsRows(v) {
		p.KeyConverter, p.ValueConverter, p.Rows = "", "", true
	}
}

// validate looks at the bucket.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 || !strings.HasPrefix(v.String(Path), bucket.Scheme) {
		return problems
	}
	b, err := bucket.Open(v, v.String(Path))
	if err == nil {
		defer b.Close()
		err = b.Look(ctx)
	}
	if err == nil {
		return nil
	}
	return bucket.Problem(v, Path, err)
}

package config

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/smt"
)

// The framework's keys. Where Kafka Connect has a key for it, it is Connect's.
const (
	Name            = "name"
	ConnectorClass  = "connector.class"
	TasksMax        = "tasks.max"
	KeyConverter    = "key.converter"
	ValueConverter  = "value.converter"
	HeaderConverter = "header.converter"

	ErrorsRetryTimeout  = "errors.retry.timeout"
	ErrorsRetryDelayMax = "errors.retry.delay.max.ms"
	ErrorsTolerance     = "errors.tolerance"
	ErrorsLogEnable     = "errors.log.enable"
	ErrorsLogMessages   = "errors.log.include.messages"
	DeadTopic           = "errors.deadletterqueue.topic.name"
	DeadReplication     = "errors.deadletterqueue.topic.replication.factor"
	DeadContext         = "errors.deadletterqueue.context.headers.enable"
	RestartMaxAttempts  = "restart.max.attempts"
	RestartMaxCrashes   = "restart.max.crashes"
	RestartMoveAfter    = "restart.move.after"
	RestartBackoff      = "restart.backoff.ms"
	RestartBackoffMax   = "restart.backoff.max.ms"
	StallAfter          = "task.stall.after.ms"
	HangTimeout         = "task.hang.timeout.ms"
	PlacementLabels     = "placement.labels"
	TasksWeight         = "tasks.weight"
	Linger              = "linger.ms"
	TasksMaxEnforce     = "tasks.max.enforce"
	BatchMaxRecords     = "batch.max.records"
	MaxBytesInFlight    = "max.bytes.in.flight"
	MaxRecordsPerSecond = "max.records.per.second"
	CompressionType     = "producer.override.compression.type"
	GroupOverride       = "consumer.override.group.id"
	OffsetReset         = "consumer.override.auto.offset.reset"
	Topics              = "topics"
	TopicsRegex         = "topics.regex"
	CreationGroups      = "topic.creation.groups"
	CreationPartitions  = "topic.creation.default.partitions"
	CreationReplication = "topic.creation.default.replication.factor"
	ExactlyOnce         = "exactly.once.support"
	Boundary            = "transaction.boundary"
	BoundaryInterval    = "transaction.boundary.interval.ms"
	OffsetsTopic        = "offsets.storage.topic"
	Ledger              = "ledger"
	LedgerTopic         = "ledger.topic"
	AuditInterval       = "ledger.audit.interval.ms"
	AuditRate           = "ledger.audit.bytes.per.second"
	Unfinished          = "migrate.unfinished"
)

var rowEffects = configdef.RowEffects{
	Change: []string{
		Name, ConnectorClass, KeyConverter, "key.converter.", ValueConverter, "value.converter.", HeaderConverter,
		"header.converter.", "transforms", "transforms.", "predicates", "predicates.", "stream.topic", OffsetsTopic,
		GroupOverride, Topics, TopicsRegex,
	},
	Stay: []string{
		TasksMax, ActionReload, TasksMaxEnforce, "connector.plugin.version", Unfinished, PlacementLabels,
		TasksWeight, RestartMaxAttempts, RestartMaxCrashes, RestartMoveAfter, RestartBackoff, RestartBackoffMax,
		StallAfter, HangTimeout, ErrorsRetryTimeout, ErrorsRetryDelayMax, ErrorsLogEnable, ErrorsLogMessages,
		DeadTopic, DeadReplication, DeadContext, Linger, BatchMaxRecords, MaxBytesInFlight, MaxRecordsPerSecond,
		ExactlyOnce, Boundary, BoundaryInterval, CreationGroups, CreationReplication, CreationPartitions,
		"topic.creation.", CompressionType, Ledger, LedgerTopic, AuditInterval, AuditRate, "paused.tables",
	},
	Unless: map[string]configdef.Harmless{
		ErrorsTolerance: configdef.From("none"),
		OffsetReset:     configdef.From("earliest"),
	},
}

func controlFree(v string) error {
	if strings.TrimSpace(v) == "" {
		return errors.New("String may not be empty")
	}
	for _, r := range v {
		if r < 0x20 || r == 0x7f {
			return fmt.Errorf("String may not contain control sequences but had the following ASCII chars: %d", r)
		}
	}
	return nil
}

func common() []configdef.Key {
	return []configdef.Key{
		{
			Name: Name, Type: configdef.String, Required: true, Check: controlFree, Importance: configdef.High, Group: "Common", Width: configdef.WidthMedium, Display: "Connector name",
			Doc: "Name of the connector, unique in the cluster.",
		},
		{
			Name: ConnectorClass, Type: configdef.String, Required: true, Importance: configdef.High, Group: "Common", Width: configdef.WidthLong, Display: "Connector class",
			Doc: "Class of the connector: its own name, or the Java class of the Kafka Connect connector that it replaces.",
		},
		{
			Name: TasksMax, Type: configdef.Int, Default: "1", HasMin: true, Min: 1, Importance: configdef.High, Group: "Common", Width: configdef.WidthShort, Display: "Tasks max",
			Doc: "Largest number of tasks for this connector.",
		},
		{
			Name: KeyConverter, Type: configdef.Class, Default: "", Importance: configdef.Low, Group: "Common", Display: "Key converter class",
			Doc: "Converter from keys to bytes of messages: canal-json, debezium-json, json, string, bytes, boolean, short, integer, long, float, double, avro or protobuf, or the Java class of Kafka Connect's or Confluent's converter. Empty: the connector's default. Keys with the prefix key.converter. configure the converter.",
		},
		{
			Name: "key.converter.", Type: configdef.String, Prefix: true, Group: "Common",
			Doc: "Settings of the key converter. docs/reference/converters.md lists them.",
		},
		{
			Name: ValueConverter, Type: configdef.Class, Default: "", Importance: configdef.Low, Group: "Common", Display: "Value converter class",
			Doc: "Converter from values to bytes of messages; see key.converter.",
		},
		{Name: "value.converter.", Type: configdef.String, Prefix: true, Group: "Common", Doc: "Settings of the value converter. docs/reference/converters.md lists them."},
		{
			Name: HeaderConverter, Type: configdef.Class, Default: "", Importance: configdef.Low, Group: "Common", Display: "Header converter class",
			Doc: "Converter from header values to bytes: simple, string, json, bytes, boolean, short, integer, long, float or double, or the Java class of Kafka Connect's converter. Empty: simple. Values that are already bytes stay unchanged. Functions always get the bytes.",
		},
		{Name: "header.converter.", Type: configdef.String, Prefix: true, Importance: configdef.Low, Group: "Common", Doc: "Settings of the header converter json: schemas.enable (default true for the class name JsonConverter, else false), decimal.format and replace.null.with.default."},
		{
			Name: ActionReload, Type: configdef.String, Default: "restart", OneOf: []string{"none", "restart"},
			Importance: configdef.Low, Group: "Common", Hidden: true,
			Doc: "Whether the connector restarts when a secret of a plugin's config provider expires and has a new value.",
		},
		{
			Name: TasksMaxEnforce, Type: configdef.Boolean, Default: "true", Importance: configdef.Low, Group: "Common",
			Hidden: true, Doc: "Whether a connector fails if it plans more tasks than tasks.max.",
		},
		{
			Name: "connector.plugin.version", Type: configdef.String, Default: "", Importance: configdef.Low,
			Group: "Common", Hidden: true,
			Doc: "Accepted for existing configs. There is only one version.",
		},
		{
			Name: Unfinished, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Common", Hidden: true,
			Doc: "Set by millrace migrate during a move: its direction, and the connector's state afterwards.",
		},
		{
			Name: PlacementLabels, Type: configdef.List, Default: "", Check: labels, Importance: configdef.Low, Group: "Common", Example: "zone=a,disk=ssd",
			Doc: "Labels that a worker must have to run this connector, as name=value, separated by commas.",
		},
		{
			Name: TasksWeight, Type: configdef.Int, Default: "1", HasMin: true, Min: 1, HasMax: true, Max: 1000, Importance: configdef.Low, Group: "Common",
			Doc: "Load of each task relative to tasks of other connectors. The cluster balances workers by the sum of their weights.",
		},
		{
			Name: RestartMaxAttempts, Type: configdef.Int, Default: "0", HasMin: true, Importance: configdef.Medium, Group: "Error Handling",
			Doc: "Number of failures in a row after which a task no longer restarts automatically and stays FAILED. 0: no limit. After a failure that a restart cannot fix, such as a wrong password, a task never restarts automatically.",
		},
		{
			Name: RestartMaxCrashes, Type: configdef.Int, Default: "5", HasMin: true, Importance: configdef.Medium, Group: "Error Handling",
			Doc: "Like restart.max.attempts, but for tasks that hang or panic; 0: no limit.",
		},
		{
			Name: RestartMoveAfter, Type: configdef.Int, Default: "3", HasMin: true, Importance: configdef.Low, Group: "Error Handling",
			Doc: "Number of failures in a row after which the task moves to another worker that has not tried it yet and whose own tasks are healthy; 0: never.",
		},
		{
			Name: RestartBackoff, Type: configdef.Long, Default: "500", HasMin: true, Min: 10, Importance: configdef.Low, Group: "Error Handling",
			Doc: "Wait before the first automatic restart, in milliseconds; it doubles with each failure.",
		},
		{
			Name: RestartBackoffMax, Type: configdef.Long, Default: "15000", HasMin: true, Min: 10, Importance: configdef.Low, Group: "Error Handling",
			Doc: "Longest wait between restarts, in milliseconds. While Kafka is down, it is at most 3 seconds, unless the attempts are limited. When a task has run this long without a failure, its failure count returns to zero.",
		},
		{
			Name: StallAfter, Type: configdef.Long, Default: "10000", HasMin: true, Importance: configdef.Medium, Group: "Error Handling",
			Doc: "Time in milliseconds without progress after which the status shows a task as stalled, with the cause, if it has work to do; 0: never.",
		},
		{
			Name: HangTimeout, Type: configdef.Long, Default: "300000", HasMin: true, Importance: configdef.Medium, Group: "Error Handling",
			Doc: "Time limit for a single call of the connector (open, poll, put, flush, close), in milliseconds. After that, the task counts as hung, and restarts. 0: no limit. Kafka Connect's consumers leave their group after the same time.",
		},
		{
			Name: ErrorsRetryTimeout, Type: configdef.Long, Default: "0", HasMin: true, Min: -1, Importance: configdef.Medium, Group: "Error Handling", Display: "Retry Timeout for Errors",
			Doc: "Time in milliseconds for which a task retries a failed operation before it restarts, such as a call of a sink or records of a function. It retries only failures that can be temporary. 0: no retry. -1: no limit.",
		},
		{
			Name: ErrorsRetryDelayMax, Type: configdef.Long, Default: "60000", HasMin: true, Importance: configdef.Medium, Group: "Error Handling", Display: "Maximum Delay Between Retries for Errors",
			Doc: "Longest wait between these retries, in milliseconds. The first wait is 300 ms and doubles; waits at the limit are random.",
		},
		{
			Name: ErrorsTolerance, Type: configdef.String, Default: "none", OneOf: []string{"none", "all"}, Importance: configdef.Medium, Group: "Error Handling", Display: "Error Tolerance",
			Doc: "What happens to a record that cannot be processed. none: the task fails with the reason. all: the task skips the record, counts it, and writes it to the dead letter queue if there is one.",
		},
		{
			Name: ErrorsLogEnable, Type: configdef.Boolean, Default: "false", Importance: configdef.Medium, Group: "Error Handling", Display: "Log Errors",
			Doc: "Whether to write each tolerated failure to the node's log.",
		},
		{
			Name: ErrorsLogMessages, Type: configdef.Boolean, Default: "false", Importance: configdef.Medium, Group: "Error Handling", Display: "Log Error Details",
			Doc: "Whether these log lines contain the record's topic, partition and offset. They never contain keys and values.",
		},
		{
			Name: DeadTopic, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: "Error Handling", Display: "Dead Letter Queue Topic Name",
			Doc: "Topic for records that cannot be processed, with errors.tolerance=all. Empty: the task only counts them.",
		},
		{
			Name: DeadReplication, Type: configdef.Int, Default: "-1", HasMin: true, Min: -1, HasMax: true, Max: 32767, Importance: configdef.Medium, Group: "Error Handling", Display: "Dead Letter Queue Topic Replication Factor",
			Doc: "Replication factor for creating that topic; -1: the node's topic-replicas, or up to 3.",
		},
		{
			Name: DeadContext, Type: configdef.Boolean, Default: "true", Importance: configdef.Medium, Group: "Error Handling", Display: "Enable Error Context Headers",
			Doc: "Whether dead letters have headers with the reason and the record's origin (__connect.errors.*), which millrace dlq needs to show and replay them. Kafka Connect's default is false.",
		},
		{
			Name: Linger, Type: configdef.Long, Default: "0", HasMin: true, HasMax: true, Max: 60000, Importance: configdef.Low, Group: "Batching",
			Doc: "How long a source's transaction, or a sink's call, waits for more records after the first one, in milliseconds. With 0, it takes only the records that are ready, and waits at most 100 ms for a backlog that is already in the source's steps. Busy sources still write large transactions, because they collect records while the previous transaction commits.",
		},
		{
			Name: BatchMaxRecords, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1, Importance: configdef.Low, Group: "Batching",
			Doc: "Largest number of records in one transaction, or in one call of a sink.",
		},
		{
			Name: MaxBytesInFlight, Type: configdef.Long, Default: "8388608", HasMin: true, Min: 65536, Importance: configdef.Low, Group: "Batching",
			Doc: "Limit in bytes of the records that a task processes at the same time. For a source: records that are not committed yet. For a sink or transform: records of one read or call. A larger single record, or a larger batch of the broker, is still processed.",
		},
		{
			Name: MaxRecordsPerSecond, Type: configdef.Int, Default: "0", HasMin: true, Importance: configdef.Low, Group: "Batching",
			Doc: "Largest number of records per second of one task, or of a pipeline's target; 0: no limit.",
		},
	}
}

func labels(v string) error {
	for item := range strings.SplitSeq(v, ",") {
		if item = strings.TrimSpace(item); item != "" && (!strings.Contains(item, "=") || strings.HasPrefix(item, "=")) {
			return fmt.Errorf("%q is not in the form name=value", item)
		}
	}
	return nil
}

func creation() []configdef.Key {
	return []configdef.Key{
		{Name: CreationGroups, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Topic Creation", Doc: "Names of topic groups with their own topic.creation.<group>.* settings. The first group that matches a topic applies."},
		{Name: CreationReplication, Type: configdef.Int, Default: "-1", HasMin: true, Min: -1, HasMax: true, Max: 32767, Importance: configdef.Low, Group: "Topic Creation", Doc: "Replication factor of new topics; -1: the node's topic-replicas, or up to 3."},
		{Name: CreationPartitions, Type: configdef.Int, Default: "-1", HasMin: true, Min: -1, Importance: configdef.Low, Group: "Topic Creation", Doc: "Partitions of new topics; -1: the brokers' default."},
		{Name: "topic.creation.", Type: configdef.String, Prefix: true, Importance: configdef.Low, Group: "Topic Creation", Doc: "Settings of a topic group: topic.creation.<group>.include, .exclude, .partitions, .replication.factor, and any topic setting, such as topic.creation.default.cleanup.policy."},
		{Name: CompressionType, Type: configdef.String, Default: "lz4", OneOf: []string{"none", "gzip", "snappy", "lz4", "zstd"}, Importance: configdef.Low, Group: "Batching", Doc: "Compression of the messages."},
	}
}

func input() []configdef.Key {
	return []configdef.Key{
		{Name: Topics, Type: configdef.List, Default: "", Importance: configdef.High, Group: "Common", Width: configdef.WidthLong, Doc: "Topics to read, separated by commas. The connector also reads topics that are created later."},
		{Name: TopicsRegex, Type: configdef.String, Default: "", Check: regex, Importance: configdef.High, Group: "Common", Width: configdef.WidthLong, Doc: "Topics to read, as a regular expression that matches the whole name."},
		{Name: GroupOverride, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Common", Doc: "Consumer group that holds the offsets. Empty: connect-<name>."},
		{Name: OffsetReset, Type: configdef.String, Default: "earliest", OneOf: []string{"earliest", "latest"}, Importance: configdef.Low, Group: "Common", Doc: "Where to start in a partition without a stored offset. In partitions and topics that are created while a task runs, it starts at the first record."},
	}
}

func regex(v string) error {
	if _, err := regexp.Compile(v); err != nil {
		return fmt.Errorf("Invalid regex: %w", err)
	}
	return nil
}

func book() []configdef.Key {
	return []configdef.Key{
		{
			Name: Ledger, Type: configdef.Boolean, Default: "true", Importance: configdef.Medium, Group: "Ledger",
			Doc: "Whether each transaction adds an entry to the ledger: its position in the source, and for each topic partition the number of records and the sum of their hashes. GET /millrace/v1/connectors/{name}/audit and millrace verify compare topics with the ledger. Without transactions (exactly.once.support=disabled) there is no ledger.",
		},
		{Name: LedgerTopic, Type: configdef.String, Default: "millrace-ledger", Importance: configdef.Low, Group: "Ledger", Doc: "Topic of the ledger. Millrace creates it with a retention of 7 days; older records cannot be compared."},
		{
			Name: AuditInterval, Type: configdef.Long, Default: "60000", HasMin: true, Importance: configdef.Low, Group: "Ledger",
			Doc: "Interval of the automatic comparison of topics with the ledger, in milliseconds; 0: never.",
		},
		{Name: AuditRate, Type: configdef.Long, Default: "4194304", HasMin: true, Min: 1024, Importance: configdef.Low, Group: "Ledger", Doc: "Largest read rate for this comparison, in bytes per second."},
	}
}

// The values of Boundary.
const (
	BoundaryPoll      = "poll"
	BoundaryConnector = "connector"
	BoundaryTimed     = "interval"
)

func sourceOnly() []configdef.Key {
	return []configdef.Key{
		{
			Name: ExactlyOnce, Type: configdef.String, Default: "requested", OneOf: []string{"requested", "required", "disabled"}, Importance: configdef.Medium, Group: "Exactly Once Support",
			Doc: "requested and required have the same effect: records and offset commit in one transaction. disabled: the task writes records first, then the offset. Consumers then see records a few milliseconds earlier, but can see some twice after a crash.",
		},
		{
			Name: Boundary, Type: configdef.String, Default: BoundaryPoll, OneOf: []string{BoundaryPoll, BoundaryConnector, BoundaryTimed}, Importance: configdef.Medium, Group: "Exactly Once Support",
			Doc: "Where Kafka's transactions end. poll: by size and linger.ms. interval: by size and transaction.boundary.interval.ms. connector: at the ends of the source's own transactions, so that readers of committed records see either all records of a database transaction in a partition, or none. The connector must read each transaction within 15 minutes. Only the connectors for MySQL, MariaDB and PostgreSQL support connector.",
		},
		{
			Name: BoundaryInterval, Type: configdef.Long, Default: "60000", HasMin: true, HasMax: true, Max: 600_000, Importance: configdef.Low, Group: "Exactly Once Support",
			Doc: "How long a transaction waits for more records with transaction.boundary=interval, in ms. linger.ms then has no effect.",
		},
		{
			Name: connectors.StreamTopicKey, Type: configdef.String, Default: "", Importance: configdef.Medium,
			Group: "Common",
			Doc: "One topic for the records and events of all tables, in commit order. Sinks that read it apply whole " +
				"transactions, and have a state for each table. Empty: each table has its own topic.",
		},
		{Name: OffsetsTopic, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "offsets.topic", Doc: "Topic for this connector's source offsets. Empty: the cluster's."},
	}
}

// specs are made once: a connector's config is parsed often.
var specs struct {
	sync.Mutex // guards: byKind, whole
	byKind     map[connectors.Kind]*configdef.Spec
	whole      map[*connectors.Plugin]*configdef.Spec
}

// Connector returns the framework's keys for connectors of a kind.
func Connector(kind connectors.Kind) *configdef.Spec {
	specs.Lock()
	defer specs.Unlock()
	return connector(kind)
}

func connector(kind connectors.Kind) *configdef.Spec {
	if specs.byKind[kind] == nil {
		if specs.byKind == nil {
			specs.byKind, specs.whole = map[connectors.Kind]*configdef.Spec{}, map[*connectors.Plugin]*configdef.Spec{}
		}
		specs.byKind[kind] = declared(kind)
	}
	return specs.byKind[kind]
}

func declared(kind connectors.Kind) *configdef.Spec {
	keys := slices.Concat(common(), streamKeys(kind))
	if kind == connectors.KindSink {
		keys = append(keys, trimCharKey())
	}
	if kind != connectors.KindTransform { // a function does what these do, and more
		keys = slices.Concat(keys, smt.Keys())
	}
	switch kind {
	case connectors.KindSource:
		keys = slices.Concat(keys, sourceOnly(), creation(), book())
		return configdef.New(append(keys, overrides(kind, keys)...)...).Declare(rowEffects).Cross(checkLogin(kind))
	case connectors.KindTransform:
		keys = slices.Concat(keys, input(), creation(), book())
	default:
		keys = append(slices.Concat(keys, input()), configdef.Key{
			Name: connectors.PausedTablesKey, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Common",
			Doc: "Tables of a stream topic that the sink does not write, as schema.table or source:schema.table. " +
				`Write a comma in a name as \x2c. A table catches up from Kafka when you remove it from this list.`,
		})
		for i := range keys {
			if keys[i].Name == Linger {
				keys[i].Max = 24 * 60 * 60 * 1000 // people may want one message a day
			}
		}
	}
	return configdef.New(append(keys, overrides(kind, keys)...)...).Declare(rowEffects).
		Cross(oneInput).Cross(checkLogin(kind))
}

func oneInput(v configdef.Values) []configdef.Problem {
	topics, rx := v.List(Topics), v.String(TopicsRegex)
	msg := ""
	switch {
	case !v.OK(Topics) || !v.OK(TopicsRegex): // said already
	case len(topics) == 0 && rx == "":
		msg = "Must configure one of topics or topics.regex"
	case len(topics) > 0 && rx != "":
		msg = "topics and topics.regex are mutually exclusive options, but both are set."
	}
	dead := deadInput(v.String(DeadTopic), topics, rx)
	if msg == "" {
		return dead
	}
	return append([]configdef.Problem{{Key: Topics, Value: strings.Join(topics, ","), Message: msg}, {Key: TopicsRegex, Value: rx, Message: msg}}, dead...)
}

// deadInput refuses a dead letter queue that the connector would read itself.
func deadInput(dead string, topics []string, rx string) (problems []configdef.Problem) {
	if slices.Contains(topics, dead) {
		problems = append(problems, configdef.Problem{Key: Topics, Value: strings.Join(topics, ","), Message: fmt.Sprintf(
			"The DLQ topic '%s' may not be included in the list of topics ('topics=[%s]') consumed by the connector", dead, strings.Join(topics, ", "))})
	}
	if re, err := regexp.Compile("^(?:" + rx + ")$"); err == nil && dead != "" && rx != "" && re.MatchString(dead) {
		problems = append(problems, configdef.Problem{Key: TopicsRegex, Value: rx, Message: fmt.Sprintf(
			"The DLQ topic '%s' may not be matched by the regex for the topics ('topics.regex=%s') consumed by the connector", dead, rx)})
	}
	return problems
}

// KeepsLedger reports whether a connector's tasks keep a ledger: without transactions there is none.
func KeepsLedger(p *connectors.Plugin, v configdef.Values) bool {
	switch p.Kind {
	case connectors.KindSource:
		return v.Bool(Ledger) && v.String(ExactlyOnce) != "disabled"
	case connectors.KindTransform:
		return v.Bool(Ledger)
	case connectors.KindSink:
	}
	return false
}

// Full is a connector's whole spec: the framework's keys first, then its own.
func Full(p *connectors.Plugin) *configdef.Spec {
	specs.Lock()
	defer specs.Unlock()
	framework := connector(p.Kind)
	if specs.whole[p] == nil {
		if specs.whole[p] = framework.With(p.Spec); HasRecords(p) {
			specs.whole[p] = specs.whole[p].With(RecordKeys)
		}
	}
	return specs.whole[p]
}

// Check finds everything that can be known to be wrong with a connector's config: keys, values, unknown keys, and, when all of that is right,
// what the connector itself finds (is the server there, the login right). The connector's look ends with ctx.
func Check(ctx context.Context, p *connectors.Plugin, given map[string]string) []configdef.Problem {
	problems, _ := Inspect(ctx, p, given)
	return problems
}

// Inspect is Check, and returns what the connector says of its keys if it says more than their specs do.
func Inspect(ctx context.Context, p *connectors.Plugin, given map[string]string) ([]configdef.Problem,
	[]connectors.KeyState,
) {
	if p.Converts {
		return checkOutside(ctx, p, given)
	}
	spec := Full(p)
	_, resolved, problems := Parse(spec, given)
	if p.Kind != connectors.KindTransform {
		problems = append(problems, NewRedactor(given).static(smt.Check(resolved, p.Kind == connectors.KindSource))...)
	}
	problems = append(problems, spec.Unknown(given)...)
	problems = append(problems, checkIgnored(spec, resolved)...)
	problems = append(problems, checkBoundary(p, resolved)...)
	problems = append(problems, checkOutput(p, resolved)...)
	problems = append(problems, notSecrets(given)...)
	if len(problems) == 0 && p.Validate != nil {
		problems = NewRedactor(given).dynamic(p.Validate(ctx, resolved))
	}
	return hideValues(spec, problems, given), nil
}

// hideValues takes secrets out of what problems quote.
func hideValues(spec *configdef.Spec, problems []configdef.Problem, given map[string]string) []configdef.Problem {
	for i := range problems {
		if k, ok := spec.Lookup(problems[i].Key); ok && k.Type == configdef.Password && problems[i].Value != "" {
			problems[i].Value = "[hidden]"
		}
	}
	return HideLogins(problems, given)
}

// checkOutside is Check for a plugin that converts itself: the framework's keys are checked here, all others by
// the plugin.
func checkOutside(ctx context.Context, p *connectors.Plugin, given map[string]string) ([]configdef.Problem,
	[]connectors.KeyState,
) {
	_, resolved, problems := Parse(Connector(p.Kind), given)
	problems = append(problems, notSecrets(given)...)
	known := map[string]bool{} // the plugin knows most of the framework's keys, too
	for _, x := range problems {
		known[x.Key] = true
	}
	var found []configdef.Problem
	var states []connectors.KeyState
	if p.Inspect != nil {
		found, states = p.Inspect(ctx, resolved)
	} else {
		found = p.Validate(ctx, resolved)
	}
	for _, x := range NewRedactor(given).dynamic(found) {
		if !known[x.Key] {
			problems = append(problems, x)
		}
	}
	return hideValues(Full(p), problems, given), states
}

// notSecrets finds values that were copied from where secrets are hidden: a connector would log in with them.
func notSecrets(given map[string]string) (out []configdef.Problem) {
	for _, k := range HiddenKeys(given) {
		out = append(out, configdef.Invalid(k, given[k],
			hidden+" is the placeholder of a hidden secret; set the secret, or a reference such as ${env:NAME}"))
	}
	return out
}

// checkOutput refuses a transform that reads what it writes: it would do so for ever.
func checkOutput(p *connectors.Plugin, given map[string]string) []configdef.Problem {
	const key = "transform.output.topic"
	out := given[key]
	if p.Kind != connectors.KindTransform || out == "" {
		return nil
	}
	re, err := regexp.Compile("^(?:" + given[TopicsRegex] + ")$")
	from := Topics
	switch {
	case err == nil && given[TopicsRegex] != "" && re.MatchString(out):
		from = TopicsRegex
	case !slices.ContainsFunc(strings.Split(given[Topics], ","), func(t string) bool { return strings.TrimSpace(t) == out }):
		return nil
	}
	return []configdef.Problem{configdef.Invalid(key, out, from+
		" also contains this topic, so the transform would read its own output without end; set another output topic.")}
}

// checkBoundary refuses transactions of the source's where there are none.
func checkBoundary(p *connectors.Plugin, given map[string]string) []configdef.Problem {
	bad := func(format string, args ...any) []configdef.Problem {
		return []configdef.Problem{{Key: Boundary, Value: given[Boundary], Message: fmt.Sprintf(format, args...)}}
	}
	switch {
	case given[connectors.StreamTopicKey] != "" && given[ExactlyOnce] == "disabled":
		return []configdef.Problem{{
			Key: ExactlyOnce, Value: given[ExactlyOnce],
			Message: "A stream topic needs transactions; remove this key.",
		}}
	case p.Kind != connectors.KindSource || given[Boundary] != BoundaryConnector:
		return nil
	case !p.Transactions:
		return bad("The connector does not support connector-defined transaction boundaries with the given configuration. Please reconfigure it to use a different transaction boundary definition.")
	case given[ExactlyOnce] == "disabled":
		return bad("Without transactions (%s=disabled) %s is not available; remove one of the two keys.", ExactlyOnce, Boundary)
	}
	return nil
}

// ValidateLimit bounds a connector's own look at what it connects to: validate answers within 2 s.
const ValidateLimit = 1800 * time.Millisecond

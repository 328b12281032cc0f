package httpsink

import (
	"context"
	"fmt"
	"net/http"

	"golang.org/x/net/http/httpguts"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// The class's own keys; those that it shares with the source are in webclient. Where Confluent's HTTP sink has a key for it, it is theirs.
const (
	Method          = "request.method"
	BatchFormat     = "batch.format"
	RecordFormat    = "record.format"
	NullValues      = "behavior.on.null.values"
	BatchSize       = "batch.max.size"
	BatchBytes      = "batch.max.bytes"
	InFlight        = "max.in.flight.requests"
	OrderBy         = "order.by"
	AtLimit         = "max.retries.then"
	IdempotencyName = "idempotency.header"
	Secret          = "signature.secret"
	SignatureName   = "signature.header"
	TimestampName   = "signature.timestamp.header"
)

const (
	groupBatch     = "Batches"
	groupSignature = "Signature"
)

// The formats.
const (
	formatArray  = "array"
	formatLines  = "lines"
	formatSingle = "single"
	formatCloud  = "cloudevents"

	recordEnvelope = "envelope"
	recordValue    = "value"
)

var rowEffects = configdef.RowEffects{
	Change: []string{Method, BatchFormat, RecordFormat, NullValues, AtLimit},
	Stay:   []string{BatchSize, BatchBytes, InFlight, OrderBy, IdempotencyName, Secret, SignatureName, TimestampName},
}

var spec = configdef.New(
	configdef.Key{
		Name: Method, Type: configdef.String, Default: http.MethodPost, OneOf: []string{http.MethodPost, http.MethodPut, http.MethodPatch}, Importance: configdef.Medium, Group: webclient.GroupEndpoint, Width: configdef.WidthShort,
		Doc: "HTTP method of the requests.",
	},
	configdef.Key{
		Name: BatchFormat, Type: configdef.String, Default: formatArray, OneOf: []string{formatArray, formatLines, formatSingle, formatCloud}, Importance: configdef.High, Group: groupBatch,
		Doc: "Form of a request's body. array: a JSON array of records. lines: one record per line (application/x-ndjson). single: exactly one record. cloudevents: a JSON array of CloudEvents 1.0 (application/cloudevents-batch+json) with the record's value as data.",
	},
	configdef.Key{
		Name: RecordFormat, Type: configdef.String, Default: recordEnvelope, OneOf: []string{recordEnvelope, recordValue}, Importance: configdef.High, Group: groupBatch, DependsOn: []string{BatchFormat},
		Doc: "Form of a record in the body. envelope: an object with id, topic, partition, offset, timestamp, key, headers and value. value: only the record's value. A receiver needs the id to drop duplicates. CloudEvents have their own form.",
	},
	configdef.Key{
		Name: NullValues, Type: configdef.String, Default: "send", OneOf: []string{"send", "ignore", "fail"}, Importance: configdef.Low, Group: groupBatch,
		Doc: "What the sink does with records without a value, such as tombstones. send: sends null. ignore: skips them. fail: treats them as errors (see errors.tolerance).",
	},
	configdef.Key{Name: BatchSize, Type: configdef.Int, Default: "500", HasMin: true, Min: 1, Importance: configdef.High, Group: groupBatch, Doc: "Largest number of records in one request. All records of a request come from one topic partition. To fill requests, set linger.ms."},
	configdef.Key{Name: BatchBytes, Type: configdef.Int, Default: "1048576", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupBatch, Doc: "Largest body of a request, in bytes. A single record may be larger."},
	configdef.Key{
		Name: InFlight, Type: configdef.Int, Default: "1", HasMin: true, Min: 1, HasMax: true,
		Max: webclient.InFlightMax, Importance: configdef.Medium, Group: groupBatch,
		Doc: "Number of requests that one task may have in flight. Records of one key are never in two of them, so their order is kept. With more than 1, records of different keys can arrive in another order.",
	},
	configdef.Key{
		Name: OrderBy, Type: configdef.List, Default: "", Importance: configdef.Low, Group: groupBatch,
		Doc: "Columns that define the order, in addition to the key. Changes of one table with equal values in them " +
			"are never in two requests at a time. A delete that lacks these values waits for all earlier records.",
	},
	configdef.Key{
		Name: AtLimit, Type: configdef.String, Default: "restart", OneOf: []string{"restart", "blame"}, Importance: configdef.Medium, Group: webclient.GroupRetry, DependsOn: []string{webclient.MaxRetries},
		Doc: "What happens when the last retry of a request (max.retries) fails. restart: errors.retry.timeout and the " +
			"task's restarts decide, which suits an unavailable endpoint. blame: the sink assumes that a record is " +
			"the cause, for example because a function crashes on it. It halves the request until it finds the bad " +
			"records, and applies errors.tolerance to them. It blames no record while the endpoint refuses " +
			"connections. Do not use blame behind a proxy or load balancer that answers for an unavailable endpoint: " +
			"the sink would blame all records. In a pipeline without this key, the sink finds the failing row, " +
			"suspends it or its table as on_error says, and retries it.",
	},
	configdef.Key{
		Name: IdempotencyName, Type: configdef.String, Default: "Idempotency-Key", Check: headerName, Importance: configdef.Medium, Group: groupSignature,
		Doc: "Header with an idempotency key. If the sink sends a request with the same records again, the key is the same. It consists of connector, topic, partition, first and last offset, and a hash of all offsets. Empty: no such header.",
	},
	configdef.Key{
		Name: Secret, Type: configdef.Password, Default: "", Importance: configdef.Medium, Group: groupSignature,
		Doc: "Secret for signing requests. Empty: requests are not signed.",
	},
	configdef.Key{
		Name: SignatureName, Type: configdef.String, Default: "X-Millrace-Signature", Check: headerName, Importance: configdef.Low, Group: groupSignature, DependsOn: []string{Secret},
		Doc: "Header with the signature: sha256= and the hexadecimal HMAC-SHA256 of the timestamp, a dot and the body.",
	},
	configdef.Key{
		Name: TimestampName, Type: configdef.String, Default: "X-Millrace-Timestamp", Check: headerName, Importance: configdef.Low, Group: groupSignature, DependsOn: []string{Secret},
		Doc: "Header with the time of sending in seconds. The signature covers it, so that a receiver can reject old requests. Empty: no such header, and the signature covers only the body.",
	},
).Declare(rowEffects).With(webclient.Spec(webclient.Defaults{
	Redirects: "never", ResponseMax: "1048576", Example: "https://functions.example.com/${topic}",
	Doc: " ${topic} is replaced by the record's topic.",
})).Cross(together)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "http", Kind: connectors.KindSink, Version: "1.0.0",
		Doc:  "Sends records in batches to an HTTP endpoint, such as a function or a webhook: in order per key, at least once, with ids to drop duplicates.",
		Spec: spec, KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate, NewSink: func() connectors.SinkTask { return &task{} },
	})
}

func headerName(text string) error {
	if text != "" && !httpguts.ValidHeaderFieldName(text) {
		return fmt.Errorf("the value is not a valid header name")
	}
	return nil
}

func together(v configdef.Values) []configdef.Problem {
	if v.String(Secret) != "" && v.String(SignatureName) == "" {
		return []configdef.Problem{configdef.Problem{Key: SignatureName}.WithMessage("%s needs %s.",
			configdef.Ref("signature.secret"), configdef.Ref("signature.header"))}
	}
	return nil
}

// rowConverters give rows, whose bytes are gone.
var rowConverters = []string{"canal-json", "debezium-json"}

func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	for _, c := range rowConverters {
		if config["value.converter"] == c {
			problems = append(problems, configdef.Invalid("value.converter", c, rowsText+"."))
		}
	}
	return append(problems, webclient.Check(ctx, v)...)
}

const rowsText = "the http sink sends unchanged messages, but this converter makes rows of them: remove the key, or set it to bytes. If transforms must read the content, set it to json"

package httpsink

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// pipelineWaitMax replaces the default of retry.after.max.ms in a pipeline.
	pipelineWaitMax = time.Hour
	// troubleTime is how long the status shows a retry, so that frequent short ones do not flicker.
	troubleTime = 3 * time.Second
)

type task struct {
	tc     connectors.TaskContext
	client *webclient.Client

	url, method, format, record, nulls        string
	size, bytes, inFlight                     int
	blame, hasLimitRule                       bool
	idempotency, secret, signature, timestamp string

	keys   keyReader
	sender *sender
	inventory
	webclient.Probing

	mu       sync.Mutex // guards: the rest
	requests int64
	accepted int64
	repeated int64
	trouble  string
	failedAt time.Time
	warned   time.Time

	// traceparentOf is nil while tracing is off.
	traceparentOf func(*record.Record) string
}

// place is a record's in its topic.
type place struct {
	tp     connectors.TopicPartition
	offset int64
	nth    int32
}

func placeOf(r *record.Record) place {
	return place{connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}, r.Offset, r.Nth}
}

var _ connectors.SinkTask = (*task)(nil)

// Open implements connectors.SinkTask. It sends no record: an endpoint that is away shows with the first records.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	var err error
	if t.client, err = webclient.New(v); err != nil {
		return err
	}
	if err := t.client.Login(ctx); err != nil {
		if t.client.Passing(nil, err) {
			return connectors.Retriable(err)
		}
		return err
	}
	t.keys, err = newKeyReader(v.List(OrderBy))
	if err != nil {
		return err
	}
	if tc.Config[contract.PipelineKey] != "" && !v.IsSet(webclient.RetryAfterMax) {
		t.client.WaitMax = pipelineWaitMax
	}
	t.tc, t.known = tc, map[place]*item{}
	t.url, t.method, t.format, t.record, t.nulls = v.String(webclient.URL), v.String(Method), v.String(BatchFormat), v.String(RecordFormat), v.String(NullValues)
	t.size, t.bytes, t.inFlight = int(v.Int(BatchSize)), int(v.Int(BatchBytes)), int(v.Int(InFlight))
	t.blame, t.hasLimitRule = v.String(AtLimit) == "blame", v.IsSet(AtLimit)
	if t.format == formatSingle {
		t.size = 1
	}
	t.idempotency, t.secret, t.signature, t.timestamp = v.String(IdempotencyName), v.String(Secret), v.String(SignatureName), v.String(TimestampName)
	t.sender = startSender(ctx, t, dispatch.Caps{InFlight: t.inFlight, PerSecond: v.Float(webclient.Rate)})
	return nil
}

func (t *task) moved() {
	if t.tc.Moved != nil {
		t.tc.Moved()
	}
}

func wayOut(status int) configdef.Phrase {
	switch status {
	case 401:
		return configdef.Phrasef(" (check %s and the related keys)", configdef.Ref(webclient.AuthType))
	case 403:
		return configdef.Phrasef(" (the login is valid but lacks permission)")
	case 404, 410:
		return configdef.Phrasef(" (check the path in %s)", configdef.Ref(webclient.URL))
	case 405:
		return configdef.Phrasef(" (check %s)", configdef.Ref(Method))
	case 407:
		return configdef.Phrasef(" (check %s and %s)", configdef.Ref(webclient.ProxyUser),
			configdef.Ref(webclient.ProxyPassword))
	}
	return configdef.Phrase{}
}

// warnEvery bounds how often the log has that a request is sent again; status always shows it.
const warnEvery = 30 * time.Second

// noteAccepted counts accepted items, and tells that the task moves.
func (t *task) noteAccepted(n int) {
	t.moved()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.accepted += int64(n)
}

// noteRetry shows the cause of a repeated request in the status.
func (t *task) noteRetry(why error) {
	t.mu.Lock()
	t.repeated++
	news := time.Since(t.warned) > warnEvery
	if news {
		t.warned = time.Now()
	}
	t.trouble, t.failedAt = why.Error(), time.Now()
	t.mu.Unlock()
	if news {
		t.tc.Logger.Warn("a request to the endpoint failed; the sink sends it again", "err", why)
	}
	t.report()
}

// Trouble returns why requests are being repeated, or "".
func (t *task) Trouble() string {
	isRetrying := t.sender.isRetrying()
	t.mu.Lock()
	isOver := t.trouble != "" && !isRetrying && time.Since(t.failedAt) > troubleTime
	if isOver {
		t.trouble = ""
	}
	trouble := t.trouble
	t.mu.Unlock()
	if isOver {
		t.report()
	}
	return trouble
}

func (t *task) report() {
	if t.tc.Report == nil {
		return
	}
	t.mu.Lock()
	d := map[string]string{
		"endpoint": webclient.Endpoint(t.url), "requests": count(t.requests), "accepted": count(t.accepted), "repeated": count(t.repeated),
	}
	if t.trouble != "" {
		d["trouble"] = t.trouble
	}
	t.mu.Unlock()
	t.tc.Report(d)
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.sender != nil {
		t.sender.close()
	}
	if t.client != nil {
		t.client.Close()
	}
	return nil
}

// now is the time in a signature.
func now() string { return count(time.Now().Unix()) }

func count(n int64) string { return strconv.FormatInt(n, 10) }

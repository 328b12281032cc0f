// Package transform is the worker's side of functions: it launches or calls one, sends it batches and makes sense of its answers.
//
// A function that crashes, hangs or answers nonsense costs the batch a new start and a retry; a batch that does it again and again is
// split, down to the record that does it, which then fails with the reason (I5). The task itself fails only when the function can't
// be started.
//
// A Function belongs to one goroutine. Its process and connection end with Close.
package transform

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/proto/transform/codec"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/plugin"
	"github.com/millrace/millrace/worker/runner"
)

// Options of a Function.
type Options struct {
	// Renames are the values of function.renames.accepted.
	Renames []string
	// Command launches the function; or Addresses say where it runs. Instances take the addresses in turn, and the next one where one does not answer.
	Command   []string
	Addresses []string
	// TLS, if set, is spoken to Addresses.
	TLS *tlsfile.Source
	Dir string
	Env map[string]string
	// Files, if set, brings the files of a version; Command runs in their directory, until release is called.
	Files func(context.Context) (dir string, release func(), err error)
	// Launch, if set, starts each process of Command in place of StartProcess. Files is then unused.
	Launch func(context.Context) (Process, error)
	// Named: Usage knows the function's name and version from whoever deployed it.
	Named bool
	// Config is the function's own.
	Config                     map[string]string
	StartTimeout, BatchTimeout time.Duration
	MaxRecords, MaxCrashes     int
	// ChangeTimeout limits the handler's time for one change. Zero means BatchTimeout.
	ChangeTimeout time.Duration
	// SetFindings, if set, replaces the task's findings about a subject.
	SetFindings func(subject string, findings ...connectors.Finding)
	// Once: a call that breaks is not tried again; Apply returns pipe.ErrBroken.
	Once bool
	// Limits are those of each instance.
	Limits plugin.Limits
	// Private are files of the node that a command can't read.
	Private   []string
	Connector string
	Task      int
	Logger    *slog.Logger
	// Usage, if set, meters the function.
	Usage *runner.Usage
	// Converters decode and encode the changes of rows. Output is the topic that names their schemas.
	Converters convert.Config
	Output     string
	// Event is the value of function.event.
	Event string
	// Destination is the value of function.destination.
	Destination bool

	columns *columnStore // nil outside a task
}

// maxMessage bounds what one batch may be on the wire.
const maxMessage = 64 << 20

// batchBytes is how much input goes into one call, unless a single record is larger.
const batchBytes = 4 << 20

const (
	// window is how much of an answer may be on its way, without waiting for word that part of it has come.
	window = 8 << 20
	// buffer is how much is read or written at a time.
	buffer = 256 << 10
)

// Function is an open function.
type Function struct {
	opts   Options
	name   string
	proc   Process
	conn   *grpc.ClientConn
	stream transformv1.Transform_ApplyClient
	cancel context.CancelFunc
	id     uint64
	max    int
	batch  []transformv1.Record // memory of the call's records
	// release lets go of the version's files.
	release func()
	// deniedAt is when a new process was last denied a file, too.
	deniedAt time.Time
	// changes is set if the function handles changes of rows.
	changes *changeRunner
	// packer is set if it reads packed changes. It belongs to stream.
	packer  *packer
	columns columnNotes
	// rowTime is the time for each row in the last call that could tell, or 0. ungrouper may be nil.
	rowTime   time.Duration
	ungrouper *change.Codec
	// state is that of the current call. scratch holds it outside a task.
	state   *keyed.View
	scratch *keyed.Store
}

// Open starts the function, or connects to it, and gives it its config. A command that can't be started now may be startable later,
// so the error is retriable unless the function refuses its config.
func Open(ctx context.Context, o Options) (*Function, error) {
	if o.Usage == nil {
		o.Usage = &runner.Usage{}
	}
	f := &Function{opts: o, max: o.MaxRecords, release: func() {}, columns: columnNotes{store: o.columns}}
	if o.Files != nil && o.Launch == nil {
		dir, release, err := o.Files(ctx)
		if err != nil {
			return nil, connectors.Retriable(err)
		}
		f.opts.Dir, f.release = dir, release
	}
	if err := f.start(ctx); err != nil {
		f.drop()
		f.release()
		return nil, err
	}
	return f, nil
}

// errRefused: the function says no to its config or protocol; trying again is no use.
var errRefused = errors.New("the function rejects its config")

func (f *Function) start(ctx context.Context) error {
	if len(f.opts.Command) > 0 {
		p, err := f.opts.launch(ctx)
		if err != nil {
			command := config.ShownCommand(f.opts.Command)
			return connectors.Retriable(fmt.Errorf("cannot start function %q: %w", command, err))
		}
		f.proc = p
		return f.configure(ctx, p.Addr())
	}
	var errs []error
	first := turn.Add(1)
	for i := range f.opts.Addresses {
		addr := f.opts.Addresses[(first+uint64(i))%uint64(len(f.opts.Addresses))]
		err := f.configure(ctx, addr)
		if err == nil || errors.Is(err, errRefused) || ctx.Err() != nil {
			return err
		}
		errs = append(errs, err)
		f.drop()
	}
	return errors.Join(errs...)
}

// turn is whose turn it is of several addresses.
var turn atomic.Uint64

// configure connects to a function that runs, and gives it its config.
func (f *Function) configure(ctx context.Context, addr string) error {
	conn, err := f.dial(addr)
	if err != nil {
		return fmt.Errorf("function at %s: %w", addr, err)
	}
	f.conn = conn
	client := transformv1.NewTransformClient(conn)
	bounded, cancel := context.WithTimeout(ctx, f.opts.StartTimeout)
	defer cancel()
	d, err := client.Describe(bounded, &transformv1.DescribeRequest{}, grpc.WaitForReady(len(f.opts.Addresses) < 2)) // where there is another address, it is asked next
	if err != nil {
		return connectors.Retriable(fmt.Errorf("the function at %s does not describe itself: %w", addr, err))
	}
	f.name = d.Name
	if !f.opts.Named {
		f.opts.Usage.Is(d.Name, d.Version)
	}
	if n := int(d.MaxBatchRecords); n > 0 {
		f.max = min(f.opts.MaxRecords, n)
	}
	if err := f.checkConfig(d); err != nil {
		return err
	}
	if err := f.prepareChanges(ctx, d.Changes); err != nil {
		return err
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	f.cancel = stop
	f.stream, err = client.Apply(run)
	if err != nil {
		return connectors.Retriable(fmt.Errorf("cannot open function %s: %w", f.name, err))
	}
	err = f.stream.Send(&transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Configure{Configure: &transformv1.Configure{
		Config: f.opts.Config, Connector: f.opts.Connector, Task: int32(f.opts.Task), Changes: true,
		Destination: f.opts.Destination,
	}}})
	var answer *transformv1.ApplyResponse
	if err == nil {
		answer, err = f.receive(ctx, f.opts.StartTimeout, spec.StartTimeout)
	}
	if err != nil {
		return connectors.Retriable(fmt.Errorf("cannot configure function %s: %w", f.name, f.explain(err)))
	}
	c := answer.GetConfigured()
	switch {
	case c == nil:
		return fmt.Errorf("function %s did not answer its configuration", f.name)
	case c.Error != "":
		return fmt.Errorf("%w: %s", errRefused, c.Error)
	}
	f.opts.Logger.Info("function started", "function", f.name, "version", d.Version)
	return nil
}

// checkConfig compares the pipeline's function.config.* with what the function declares.
func (f *Function) checkConfig(d *transformv1.DescribeResponse) error {
	if len(d.Config) == 0 {
		return nil // it declares nothing, so nothing can be said
	}
	var bad []string
	known := map[string]bool{}
	for _, k := range d.Config {
		known[k.Name] = true
		if _, given := f.opts.Config[k.Name]; k.Required && !given {
			bad = append(bad, fmt.Sprintf("Missing required configuration %q which has no default value.", spec.ConfigPrefix+k.Name))
		}
	}
	for k := range f.opts.Config {
		if !known[k] {
			bad = append(bad, fmt.Sprintf("Unknown configuration key %q: function %s has no such setting.", spec.ConfigPrefix+k, d.Name))
		}
	}
	if len(bad) > 0 {
		return fmt.Errorf("%w: %s", errRefused, strings.Join(bad, " "))
	}
	return nil
}

func (f *Function) dial(addr string) (*grpc.ClientConn, error) {
	if tunnel, ok := f.proc.(Dialer); ok {
		return dialThrough(tunnel)
	}
	if f.opts.TLS == nil || f.proc != nil {
		return dial(addr)
	}
	return dialWith(addr, credentials.NewTLS(f.opts.TLS.Client()))
}

func dial(addr string) (*grpc.ClientConn, error) {
	return dialWith(addr, insecure.NewCredentials())
}

func dialWith(addr string, c credentials.TransportCredentials, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(addr, append(more, grpc.WithTransportCredentials(c),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithReadBufferSize(buffer), grpc.WithWriteBufferSize(buffer),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage),
			grpc.ForceCodecV2(codec.New())))...)
}

// describes asks whether a function answers on addr.
func describes(ctx context.Context, addr string) error {
	conn, err := dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = transformv1.NewTransformClient(conn).Describe(ctx, &transformv1.DescribeRequest{})
	return err
}

// receive waits for an answer, no longer than limit, which is the value of key.
func (f *Function) receive(ctx context.Context, limit time.Duration, key string) (*transformv1.ApplyResponse, error) {
	type result struct {
		r   *transformv1.ApplyResponse
		err error
	}
	got := make(chan result, 1)
	stream := f.stream
	go func() {
		r, err := stream.Recv()
		got <- result{r, err}
	}()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	var ended <-chan struct{}
	if f.proc != nil {
		ended = f.proc.Done()
	}
	select {
	case g := <-got:
		return g.r, g.err
	case <-ended:
		return nil, fmt.Errorf("the function crashed: %w", f.proc.Failure())
	case <-timer.C:
		return nil, fmt.Errorf("%w: no response after %v (%s)", errHung, limit, key)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

var errHung = errors.New("the function hangs")

// explain adds how the process ended to an error of its connection.
func (f *Function) explain(err error) error {
	if f.proc == nil || errors.Is(err, errHung) {
		return err
	}
	select {
	case <-f.proc.Done():
		return fmt.Errorf("the function crashed: %w", f.proc.Failure())
	case <-time.After(300 * time.Millisecond):
		return err
	}
}

// drop ends the function's process and connection at once.
func (f *Function) drop() {
	if f.cancel != nil {
		f.cancel()
	}
	if f.conn != nil {
		_ = f.conn.Close()
	}
	if f.proc != nil {
		f.proc.Stop(0)
	}
	f.cancel, f.conn, f.proc, f.stream = nil, nil, nil, nil
}

// Close ends the function, gently first.
func (f *Function) Close() error {
	if f.stream != nil {
		_ = f.stream.CloseSend()
	}
	if f.proc != nil {
		f.proc.Stop(2 * time.Second)
	}
	f.drop()
	f.release()
	f.columns.close()
	if f.scratch != nil {
		f.scratch.Close()
	}
	return nil
}

// Apply implements pipe.Function.
func (f *Function) Apply(ctx context.Context, records []kafka.Fetched) (out []pipe.Outcome, err error) {
	if f.changes == nil || f.opts.Destination {
		out, err = f.applyGroups(ctx, records, f.applyBatches)
	} else {
		out, err = f.columns.around(ctx, func() ([]pipe.Outcome, error) {
			return f.applyGroups(ctx, records, f.applyBatches)
		})
	}
	nameFailures(f.opts.Converters, records, out)
	return out, err
}

func (f *Function) applyBatches(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	var out []pipe.Outcome
	for len(records) > 0 {
		n := 0
		for size, rows := 0, 0; n < len(records); n++ {
			if rows += countRows(records[n]); n > 0 && (rows > f.max || size >= batchBytes) {
				break
			}
			size += records[n].Size()
		}
		part, err := f.stubborn(ctx, records[:n])
		if err != nil {
			return nil, err
		}
		records = records[n:]
		if out == nil && len(records) == 0 {
			return part, nil
		}
		out = append(slices.Grow(out, len(part)+len(records)), part...)
	}
	return out, nil
}

// stubborn gets a batch through: with new starts, and at last by splitting it to find the record that can't be.
func (f *Function) stubborn(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	var last error
	if f.stream != nil && f.conn.GetState() != connectivity.Ready {
		f.opts.Logger.Warn("a function stopped between two batches", "function", f.name)
		f.drop() // the records are not to blame, and have all their tries
	}
	for try := range f.opts.MaxCrashes {
		if f.stream == nil {
			if err := f.restart(ctx, try); err != nil {
				return nil, err
			}
		}
		var err error
		if f.state, err = f.stateView(ctx); err != nil {
			return nil, err
		}
		began := time.Now()
		out, err := f.call(ctx, records)
		if err == nil && f.deniedFile(out) {
			if err := f.restart(ctx, 0); err != nil {
				return nil, err
			}
			out, err = f.callAfterDenial(ctx, records)
		}
		if err == nil {
			f.keepState(out)
			call := called(records, out, time.Since(began))
			f.opts.Usage.Called(call)
			f.noteSpeed(call)
			return out, nil
		}
		if ctx.Err() != nil {
			f.stream = nil // its answer is still awaited, so nobody else may ask there
			return nil, ctx.Err()
		}
		f.opts.Usage.Broken(time.Since(began))
		last = f.explain(err)
		f.opts.Logger.Warn("function failed on a batch", "function", f.name, "records", len(records), "attempt", try+1, "err", last)
		f.drop()
		if f.opts.Once {
			return nil, fmt.Errorf("%w: %w", pipe.ErrBroken, last)
		}
		if len(records) > 1 && try > 0 {
			break // not a chance mishap: look for the record
		}
	}
	if len(records) == 1 {
		return []pipe.Outcome{{
			Action: pipe.Fail,
			Reason: fmt.Sprintf("function %s failed %d times on this record: %v", f.name, f.opts.MaxCrashes, last),
		}}, nil
	}
	half := len(records) / 2
	left, err := f.stubborn(ctx, records[:half])
	if err != nil {
		return nil, err
	}
	right, err := f.stubborn(ctx, records[half:])
	return append(left, right...), err
}

func (f *Function) restart(ctx context.Context, try int) error {
	if try > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Duration(try) * 100 * time.Millisecond):
		}
	}
	f.drop()
	f.opts.Usage.Restarted()
	if err := f.start(ctx); err != nil {
		f.drop()
		return err
	}
	return nil
}

// called measures a call.
func called(in []kafka.Fetched, out []pipe.Outcome, busy time.Duration) runner.Call {
	c := runner.Call{In: countRows(in...), BytesIn: kafka.Size(in), Busy: busy}
	for i, o := range out {
		switch o.Action {
		case pipe.Keep:
			c.Out += countRows(in[i])
			c.BytesOut += in[i].Size()
		case pipe.Replace:
			for _, m := range o.Records {
				if c.Out++; m.Key == nil && change.IsGroup(&in[i]) {
					c.Out += change.CountRows(m.Value, m.Draft) - 1
				}
				c.BytesOut += m.Size()
			}
		case pipe.Fail:
			if !isSample(&in[i]) { // a function may well reject invented values
				c.Failed++
			}
		case pipe.Drop:
		}
	}
	return c
}

func (f *Function) call(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	f.id++
	if f.changes != nil {
		return f.callChanges(ctx, records)
	}
	kafka.EncodeAll(records) // the function may have handled changes before its restart
	b := &transformv1.Batch{Id: f.id, Records: make([]*transformv1.Record, len(records))}
	if len(f.batch) < len(records) {
		f.batch = make([]transformv1.Record, len(records))
	}
	for i := range records {
		m, r := &records[i], &f.batch[i]
		r.Key, r.Value, r.Topic, r.Partition, r.Offset, r.TimestampMs = m.Key, m.Value, m.Topic, m.Partition, m.Offset, m.TimestampMS
		r.Headers, r.Id = nil, recordID(m)
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, &transformv1.Header{Key: h.Key, Value: h.Value})
		}
		b.Records[i] = r
	}
	err := f.stream.Send(&transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Batch{Batch: b}}) // it is written when this returns
	for i := range records {
		r := &f.batch[i]
		r.Key, r.Value, r.Headers = nil, nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot send a batch to function %s: %w", f.name, err)
	}
	answer, err := f.receive(ctx, f.opts.BatchTimeout, spec.BatchTimeout)
	if err != nil {
		return nil, fmt.Errorf("cannot read the response of function %s: %w", f.name, err)
	}
	r := answer.GetResult()
	switch {
	case r == nil:
		return nil, fmt.Errorf("function %s answered a batch with a message of the wrong type", f.name)
	case r.Id != f.id:
		return nil, fmt.Errorf("function %s answered batch %d instead of batch %d", f.name, r.Id, f.id)
	case len(r.Results) != len(records):
		return nil, fmt.Errorf("function %s returned %d results for %d records", f.name, len(r.Results), len(records))
	}
	for i, result := range r.Results {
		for _, x := range result.GetRecords() {
			x.Value = mapping.WithoutLostTypes(records[i].Value, x.Value)
		}
	}
	return f.outcomes(r.Results)
}

func (f *Function) outcomes(results []*transformv1.Result) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(results))
	for i, r := range results {
		o := &out[i]
		switch r.GetAction() {
		case transformv1.Action_ACTION_KEEP:
			o.Action = pipe.Keep
		case transformv1.Action_ACTION_DROP:
			o.Action = pipe.Drop
		case transformv1.Action_ACTION_FAIL:
			o.Action, o.Reason, o.Retriable, o.Trace = pipe.Fail, r.Reason, r.Retriable, shortTrace(r.Trace)
			if o.Reason == "" {
				o.Reason = "the function gave no reason"
			}
		case transformv1.Action_ACTION_REPLACE:
			if len(r.Records) == 0 {
				return nil, fmt.Errorf("function %s replaced record %d of the batch with an empty list; to remove a record, drop it",
					f.name, i)
			}
			o.Action = pipe.Replace
			for _, x := range r.Records {
				m := kafka.Message{Topic: x.Topic, Key: x.Key, Value: x.Value, TimestampMS: x.TimestampMs}
				for _, h := range x.Headers {
					m.Headers = append(m.Headers, kafka.Header{Key: h.Key, Value: h.Value})
				}
				o.Records = append(o.Records, m)
			}
		default:
			return nil, fmt.Errorf("function %s returned the unknown action %v for record %d of the batch", f.name, r.GetAction(), i)
		}
	}
	return out, nil
}

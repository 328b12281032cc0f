// Package transform is the worker's side of functions: it launches or calls one, sends it batches and makes sense of its answers.
//
// A function that crashes, hangs or answers nonsense is restarted, and its open calls are repeated
// apart from each other. The record that causes it then fails with the reason (I5). The task itself
// fails only when the function cannot be started.
//
// A Function is safe for concurrent use if its Profile has a Concurrency above 1. Its process and
// connection end with Close.
package transform

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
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
	// Launch, if set, starts each process of Command in place of startProcess. Files is then unused.
	Launch func(context.Context) (Process, error)
	// Named: Usage knows the function's name and version from whoever deployed it.
	Named bool
	// learned collects the effects of a function that no comparison needs. It is nil outside a pipeline.
	learned *change.EffectLog
	// version is the deployed version. It is empty for a plain command or address.
	version string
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
	enums      enumSpelling
	reports    *reportWriter
	failures   *failureKeeper
	// target is the value of function.reports.target.
	target string
	// OnReport, if set, gets each row that a handler reports, as a JSON object.
	OnReport func(row []byte)
	// OldRows is the value of transform.old.rows.
	OldRows string
	// Event is the value of function.event.
	Event string
	// Format is the value of function.format, and Database that of stream.database.
	Format, Database string
	// Destination is the value of function.destination, and SkipsTruncations that of
	// stream.truncations.unhandled.
	Destination, SkipsTruncations bool
	// Transactions is the value of function.transactions. AnyKind accepts a handler of either kind, for
	// development. Consecutive records with equal transaction ids then count as a transaction.
	Transactions, AnyKind bool

	columns *columnStore // nil outside a task
	// quietTime, if set, replaces the constant of that name in tests.
	quietTime time.Duration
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

// Function is an open instance of a function.
type Function struct {
	opts     Options
	sessions sessions
	// turns bounds the open calls; see allTurns.
	turns *semaphore.Weighted
	// applying is held for reading by Apply, so that Close can wait for it.
	applying sync.RWMutex
	// release lets go of the version's files.
	release func()
	// deniedAt is when a new process was last denied a file, too, or nil.
	deniedAt atomic.Pointer[time.Time]
	columns  columnNotes
	keys     keyReader
	// changeTime is the handler's time, as the function reports it.
	changeTime recentMean
	// rowTime is the time for each row in the last call that could tell, in nanoseconds, or 0.
	rowTime atomic.Int64
	// scratch holds the state outside a task.
	scratch *keyed.Store
}

// Open starts the function, or connects to it, and gives it its config. A command that can't be started now may be startable later,
// so the error is retriable unless the function refuses its config.
func Open(ctx context.Context, o Options) (*Function, error) {
	if o.Usage == nil {
		o.Usage = &runner.Usage{}
	}
	f := &Function{
		opts: o, turns: semaphore.NewWeighted(allTurns), release: func() {}, columns: columnNotes{store: o.columns},
		keys: keyReader{converters: o.Converters},
	}
	if o.Files != nil && o.Launch == nil {
		dir, release, err := o.Files(ctx)
		if err != nil {
			return nil, connectors.Retriable(err)
		}
		f.opts.Dir, f.release = dir, release
	}
	s, err := startSession(ctx, &f.opts)
	if err != nil {
		f.release()
		return nil, err
	}
	f.sessions.opts = &f.opts
	f.sessions.current.Store(s)
	s.watchService(ctx)
	return f, nil
}

// Close ends the function, gently first. Open calls fail.
func (f *Function) Close() error {
	f.sessions.close()
	f.applying.Lock()
	defer f.applying.Unlock()
	f.release()
	f.columns.close()
	f.opts.reports.close()
	if f.scratch != nil {
		f.scratch.Close()
	}
	return nil
}

// Apply implements pipe.Function.
func (f *Function) Apply(ctx context.Context, records []kafka.Fetched) (out []pipe.Outcome, err error) {
	f.applying.RLock()
	defer f.applying.RUnlock()
	if f.sessions.latest().takesTransactions() {
		return f.applyTransactions(ctx, records)
	}
	inStream := len(records) > 0 && records[0].Unwrapped // a handler of records has notes only there
	if f.sessions.latest().changes == nil && !inStream || f.opts.Destination {
		out, err = f.applyGroups(ctx, records, f.applyBatches)
	} else {
		out, err = f.columns.around(ctx, func() ([]pipe.Outcome, error) {
			return f.applyGroups(ctx, records, f.applyBatches)
		})
	}
	f.keys.nameFailures(records, out)
	return out, err
}

func (f *Function) applyBatches(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	var out []pipe.Outcome
	for len(records) > 0 {
		n, rowsMax := 0, f.sessions.latest().recordsMax
		for size, rows := 0, 0; n < len(records); n++ {
			if rows += countRows(records[n]); n > 0 && (rows > rowsMax || size >= batchBytes) {
				break
			}
			size += records[n].Size()
		}
		part, err := f.applyBatch(ctx, records[:n], fullWidth)
		if err != nil {
			return nil, err
		}
		f.keepFailures(ctx, records[:n], part)
		records = records[n:]
		if out == nil && len(records) == 0 {
			return part, nil
		}
		out = append(slices.Grow(out, len(part)+len(records)), part...)
	}
	return out, nil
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

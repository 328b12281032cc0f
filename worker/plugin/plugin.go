// Package plugin launches and watches the processes of functions.
//
// A Process owns its operating system process, in a group of its own, and two goroutines: one reads what it prints, one waits for
// its end. Stop ends all of it, children included. If the worker dies, the kernel kills the process.
package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Options say what to run.
type Options struct {
	Command []string
	// Dir to run in; empty: the process's private directory.
	Dir string
	Env map[string]string
	// Protocol is what the process is told of the contract; empty: the one there is.
	Protocol string
	// Ready is asked again and again until it returns nil or its context ends: does the process answer on addr?
	Ready        func(ctx context.Context, addr string) error
	StartTimeout time.Duration
	Limits       Limits
	// KeepPriority gives the process the worker's scheduling priority. By default it has a lower one.
	KeepPriority bool
	// Private are files and directories of the node that the process can't read, whoever it runs as, where the machine
	// can do that (Fenced); Dir it can always read.
	Private []string
	// Meter, if set, is told from time to time what was taken since the last time.
	Meter  func(Metered)
	Logger *slog.Logger
	// Output, if set, gets each line that the process prints, in the place of Logger.
	Output func(line string)
}

// Metered is what a process and those that it started took for a time.
type Metered struct {
	Elapsed time.Duration
	// Bytes were held, resident; CPU was used; Still is how long of Elapsed they had to stand still to keep Limits.CPU.
	Bytes      int64
	CPU, Still time.Duration
}

// Process is a running function.
type Process struct {
	cmd   *exec.Cmd
	stdin io.Closer
	dir   string
	addr  string
	log   *slog.Logger
	done  chan struct{}
	err   error                  // valid once done is closed
	over  atomic.Pointer[string] // the limit that it was killed for
	// ending: it is to hear that it should end, so it does not stand still any more.
	ending atomic.Bool
	seen   []proc // what there was of it when it was last looked at; valid once it has exited
	tail   tail
	once   sync.Once
	fenced bool
}

// Fenced reports whether Landlock keeps the process from reading Options.Private. Such a process also cannot read files
// that appear after its start in the directories above a private file.
func (p *Process) Fenced() bool { return p.fenced }

// passed on from the node's environment; everything else is the function's own affair.
var passed = []string{
	"PATH", "HOME", "LANG", "LC_ALL", "TZ", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
	// pyenv needs this variable to start the Python version that the worker has announced.
	"PYENV_VERSION",
}

// Start launches the command and waits until it is ready. A process that ends before, or is not ready in time, is an error with its
// exit status and the last of what it printed.
func Start(ctx context.Context, o Options) (*Process, error) {
	id, err := o.Limits.resolve()
	if err != nil {
		return nil, err
	}
	sweepOnce()
	dir, err := os.MkdirTemp("", dirPrefix)
	if err != nil {
		return nil, fmt.Errorf("function's directory: %w", err)
	}
	p := &Process{dir: dir, addr: "unix://" + filepath.Join(dir, socketName), log: o.Logger, done: make(chan struct{})}
	cmd := exec.Command(o.Command[0], o.Command[1:]...) //nolint:noctx // its life is longer than ctx, which bounds its start; Stop ends it
	cmd.Dir = o.Dir
	if cmd.Dir == "" {
		cmd.Dir = dir
	}
	ownGroup(cmd)
	if err := wrap(cmd, o.Limits); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	env := map[string]string{}
	if id != nil {
		if err := errors.Join(asUser(cmd, id), os.Chown(dir, int(id.uid), int(id.gid))); err != nil {
			err = fmt.Errorf("cannot run the function as user %s: %w", id.name, err)
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
		env = map[string]string{"HOME": cmp.Or(id.home, dir), "USER": id.name, "LOGNAME": id.name}
	}
	maps.Copy(env, o.Env)
	for _, name := range passed {
		if v, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+v)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(env)) { // the last one of a name counts
		cmd.Env = append(cmd.Env, k+"="+env[k])
	}
	cmd.Env = append(cmd.Env, "MILLRACE_LISTEN="+p.addr, "MILLRACE_PROTOCOL="+cmp.Or(o.Protocol, "1"))
	var rules *os.File
	if len(o.Private) > 0 {
		if rules, err = newFence(o.Private, []string{cmd.Dir, dir}); err != nil &&
			!errors.Is(err, errNoFence) { // doctor tells of machines without one
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
		defer rules.Close()
		p.fenced = rules != nil
	}
	if rules != nil && holds(os.TempDir(), o.Private) {
		env["TMPDIR"] = dir // what is made beside private files can't be read
	}
	out, w, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("function's output: %w", err), os.RemoveAll(dir))
	}
	cmd.Stdout, cmd.Stderr = w, w
	in, err := cmd.StdinPipe()
	if err == nil {
		err = startBehind(cmd, rules, p.done)
	}
	_ = w.Close()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot start the function: %w", err), out.Close(), os.RemoveAll(dir))
	}
	p.cmd, p.stdin = cmd, in
	read := make(chan struct{})
	go func() {
		defer close(read)
		p.capture(out, o.Output)
	}()
	exited, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		p.watch(o, exited)
	}()
	go func() {
		p.err = cmd.Wait()
		close(exited)
		<-watched
		killAll(cmd, p.seen) // children that it left behind
		// What is still in the pipe belongs to the error text; a child that holds it open does not hold us up.
		select {
		case <-read:
		case <-time.After(200 * time.Millisecond):
		}
		_ = out.Close()
		<-read
		_ = os.RemoveAll(dir)
		close(p.done)
	}()
	if err := p.waitReady(ctx, o); err != nil {
		p.Stop(0)
		return nil, err
	}
	return p, nil
}

// ErrEnded: the process ended, by itself, before it was ready.
var ErrEnded = errors.New("the function exited before it was ready")

func (p *Process) waitReady(ctx context.Context, o Options) error {
	limit := time.NewTimer(o.StartTimeout)
	defer limit.Stop()
	var last error
	for {
		try, cancel := context.WithTimeout(ctx, time.Second)
		last = o.Ready(try, p.addr)
		cancel()
		if last == nil {
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("%w: %w", ErrEnded, p.Failure())
		case <-ctx.Done():
			return ctx.Err()
		case <-limit.C:
			return p.startTimeoutError(o.StartTimeout, last)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// StartTimeoutAdvice tells the user how to give a function more time for its start.
const StartTimeoutAdvice = "raise function.start.timeout.ms, which is --start-timeout of function deploy"

// startTimeoutError mentions the last error of Options.Ready only if the process has begun to listen.
func (p *Process) startTimeoutError(limit time.Duration, last error) error {
	state := "it was still starting"
	if _, err := os.Stat(filepath.Join(p.dir, socketName)); err == nil {
		state = fmt.Sprintf("it listens, but does not answer (%v)", last)
	}
	return fmt.Errorf("the function was not ready after %v: %s; if it needs longer, %s%s", limit, state,
		StartTimeoutAdvice, p.tail.String())
}

// Addr is where the function listens, as unix://path.
func (p *Process) Addr() string { return p.addr }

// Worker returns "", which stands for the worker that has started the process.
func (*Process) Worker() string { return "" }

// PID is the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended and is cleaned up.
func (p *Process) Done() <-chan struct{} { return p.done }

// ErrMemoryLimit is in the Failure of a process that has exceeded Limits.Memory.
var ErrMemoryLimit = errors.New("out of memory")

// Failure says how the process ended and what it printed last. Valid once Done.
func (p *Process) Failure() error {
	how := "it exited with status 0"
	if limit := p.over.Load(); limit != nil {
		return fmt.Errorf("%w: %s%s", ErrMemoryLimit, *limit, p.tail.String())
	}
	if p.err != nil {
		how = p.err.Error()
	}
	return fmt.Errorf("%s%s", how, p.tail.String())
}

// CloseInput asks the process to end, by closing its standard input.
func (p *Process) CloseInput() { _ = p.stdin.Close() }

// Terminate asks the process to end, by SIGTERM.
func (p *Process) Terminate() {
	p.ending.Store(true)
	terminate(p.cmd)
}

// Stop asks the process to end, by closing its standard input and then by SIGTERM, and after grace kills its group. It returns when all
// is gone.
func (p *Process) Stop(grace time.Duration) {
	p.once.Do(func() {
		select {
		case <-p.done:
			return // its number may be somebody else's by now
		default:
		}
		p.ending.Store(true)
		all := look(p.PID()).procs // before it ends, for whose parent has ended can't be found
		p.CloseInput()
		if grace > 0 {
			p.Terminate()
			select {
			case <-p.done:
			case <-time.After(grace):
			}
		}
		killAll(p.cmd, all)
	})
	<-p.done
}

const (
	maxLine  = 4096
	perSec   = 100
	tailSize = 20
)

// tail keeps the last lines.
type tail struct {
	mu    sync.Mutex // guards: lines
	lines []string
}

func (t *tail) add(s string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lines = append(t.lines, s); len(t.lines) > tailSize {
		t.lines = slices.Delete(t.lines, 0, 1)
	}
}

// String is "" or the lines, introduced.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.lines) == 0 {
		return ""
	}
	return "; its last output:\n  " + strings.Join(t.lines, "\n  ")
}

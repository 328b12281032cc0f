package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
	"github.com/millrace/millrace/worker/plugin"
)

const (
	// startLimit is for a busy machine; a JVM with one plugin needs one or two seconds of processor time.
	startLimit = 5 * time.Minute
	// checkLimit is how long a check may take, which may have to start a host first.
	checkLimit = 2 * time.Minute
	// idleFor is how long a host without users stays: the next check of the same config is quick then.
	idleFor = 2 * time.Minute
	// window is how much may be on its way, without waiting for word that part of it has come.
	window = 4 << 20
)

// Hosts are the programs that run here. Safe for concurrent use.
type Hosts struct {
	opts    Options
	folders []*folder
	log     *slog.Logger
	memory  int64      // what each program may hold, in bytes; 0: no bound
	adding  sync.Mutex // held from the look for a free class name to its use

	mu      sync.Mutex // guards: running
	running map[string]*host
}

// host is one program, with the plugins of some folders.
type host struct {
	hosts *Hosts
	key   string
	ready chan struct{} // closed when the rest is set
	err   error
	proc  *plugin.Process
	conn  *grpc.ClientConn
	connectorv1.ConnectorClient
	kept sync.Once // adds a user that never leaves, for config providers

	mu    sync.Mutex // guards: all below
	users int
	idle  *time.Timer
	// logs are those of the connectors that run here, by name.
	logs map[string]*slog.Logger
}

// acquire returns a running host for folders, and starts one where there is none. release must be called once.
func (h *Hosts) acquire(ctx context.Context, folders []*folder) (x *host, release func(), err error) {
	var path []string
	for _, f := range folders {
		path = append(path, f.pathDir())
	}
	slices.Sort(path)
	key := strings.Join(path, ",")
	return h.share(ctx, key, func(x *host) { x.start("service_load") })
}

// share returns the running host with the key, and has start begin one where there is none.
func (h *Hosts) share(ctx context.Context, key string, start func(*host)) (x *host, release func(), err error) {
	h.mu.Lock()
	x = h.running[key]
	if x != nil && x.ended() {
		x = nil
	}
	if x == nil {
		x = &host{hosts: h, key: key, ready: make(chan struct{}), logs: map[string]*slog.Logger{}}
		h.running[key] = x
		go start(x)
	}
	x.use(1)
	h.mu.Unlock()
	var once sync.Once
	release = func() { once.Do(func() { x.use(-1) }) }
	select {
	case <-x.ready:
		err = x.err
	case <-ctx.Done():
		err = fmt.Errorf("the program for the plugin is not ready yet: %w", ctx.Err())
	}
	if err != nil {
		release()
		return nil, nil, connectors.Retriable(err)
	}
	return x, release, nil
}

// use counts users. The last one to leave starts the clock.
func (x *host) use(n int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.users += n
	if x.idle != nil {
		x.idle.Stop()
		x.idle = nil
	}
	if x.users == 0 {
		x.idle = time.AfterFunc(idleFor, x.retire)
	}
}

// retire ends the host if nobody uses it.
func (x *host) retire() {
	x.hosts.mu.Lock()
	x.mu.Lock()
	unused := x.users == 0
	x.mu.Unlock()
	if unused && x.hosts.running[x.key] == x {
		delete(x.hosts.running, x.key)
	}
	x.hosts.mu.Unlock()
	if unused {
		x.stop(time.Second)
	}
}

// ended reports whether the host is of no more use.
func (x *host) ended() bool {
	select {
	case <-x.ready:
	default:
		return false
	}
	if x.err != nil {
		return true
	}
	select {
	case <-x.proc.Done():
		return true
	default:
		return false
	}
}

// start launches the JVM. discovery is Kafka Connect's plugin.discovery.
func (x *host) start(discovery string) {
	o := x.hosts.opts
	java, err := o.java()
	if err != nil {
		x.err = err
		close(x.ready)
		return
	}
	args := append([]string{java}, javaOptions(o.JavaOptions)...)
	args = append(
		args, "-cp", filepath.Join(o.Host, "*"),
		"io.millrace.host.Main",
		"plugin.path="+x.key,
		"plugin.discovery="+discovery,
		"key.converter=org.apache.kafka.connect.json.JsonConverter",
		"value.converter=org.apache.kafka.connect.json.JsonConverter",
		// Connect wants both. Nothing uses them: Millrace has the offsets and talks to Kafka.
		"bootstrap.servers=localhost:9092", "offset.storage.file.filename=none",
		"offset.flush.interval.ms=1000", // how often a sink that gets nothing is called
	)
	x.launch(plugin.Options{Command: args, Env: environment(), StartTimeout: startLimit, Output: x.log})
}

// javaOptions are the options of the JVM. The user's come last, since the last one counts.
func javaOptions(given string) []string {
	own := []string{
		"-XX:TieredStopAtLevel=1",     // a third less processor time, and as fast once warm
		"-XX:+ExitOnOutOfMemoryError", // a JVM without memory does not recover
		// gRPC and many plugins load native libraries.
		"--enable-native-access=ALL-UNNAMED",
		// Connect tells of each class and setting. The plugins log as they like.
		"-Dorg.slf4j.simpleLogger.log.org.apache.kafka=warn",
		"-Dorg.slf4j.simpleLogger.log.io.grpc=error",
	}
	// With two collectors the JVM does not start. It also takes options from these variables.
	chosen := given + os.Getenv("JAVA_TOOL_OPTIONS") + os.Getenv("JDK_JAVA_OPTIONS") + os.Getenv("_JAVA_OPTIONS")
	if !strings.Contains(chosen, "GC") {
		own = append(own, "-XX:+UseSerialGC")
	}
	return append(own, strings.Fields(given)...)
}

// environment is what plugins get of the node's: they look for settings there, such as AWS_REGION. Millrace's own
// settings are left out.
func environment() map[string]string {
	env := map[string]string{}
	for _, e := range os.Environ() {
		if name, value, _ := strings.Cut(e, "="); !strings.HasPrefix(name, "MILLRACE_") {
			env[name] = value
		}
	}
	return env
}

// launch starts the program and connects to it.
func (x *host) launch(o plugin.Options) {
	defer close(x.ready)
	o.Ready, o.Logger = describes, x.hosts.log
	o.KeepPriority = true // like a built-in task; on a busy machine, a lower priority starves the connector
	x.proc, x.err = plugin.Start(context.Background(), o)
	if x.err == nil {
		x.conn, x.err = dial(x.proc.Addr())
	}
	if x.err != nil {
		x.err = fmt.Errorf("the program for the plugins of %s does not start: %w", x.key, x.err)
		return
	}
	x.ConnectorClient = connectorv1.NewConnectorClient(x.conn)
}

// stop ends the host, and with it all of its tasks.
func (x *host) stop(grace time.Duration) {
	<-x.ready
	if x.proc != nil {
		x.proc.Stop(grace)
	}
	if x.conn != nil {
		_ = x.conn.Close()
	}
}

// Close ends all hosts.
func (h *Hosts) Close() {
	h.mu.Lock()
	running := h.running
	h.running = map[string]*host{}
	h.mu.Unlock()
	var all sync.WaitGroup
	for _, x := range running {
		all.Go(func() { x.stop(time.Second) })
	}
	all.Wait()
}

func dial(addr string) (*grpc.ClientConn, error) {
	return grpc.NewClient(
		addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		// A message is as large as a topic's largest record.
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32), grpc.ForceCodecV2(codec.New()),
		),
	)
}

func describes(ctx context.Context, addr string) error {
	conn, err := dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = connectorv1.NewConnectorClient(conn).Describe(ctx, &connectorv1.DescribeRequest{Brief: true})
	return err
}

// gone explains why a call to the host has failed: mostly because it has ended.
func (x *host) gone(err error) error {
	select {
	case <-x.proc.Done():
		return fmt.Errorf("the program that runs the plugin has ended: %w", x.proc.Failure())
	case <-time.After(200 * time.Millisecond): // the stream ends a moment before the process
		return err
	}
}

// attach has what the host prints of a connector go to the connector's own log.
func (x *host) attach(connector string, log *slog.Logger) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.logs[connector] = log
}

// log writes a line of Java's log, which looks so: [task-thread-orders-0] INFO org.acme.Task - what happened.
func (x *host) log(line string) {
	log, level, text := x.hosts.log, slog.LevelInfo, line
	if thread, rest, ok := strings.Cut(strings.TrimPrefix(line, "["), "] "); ok && strings.HasPrefix(line, "[") {
		if word, message, ok := strings.Cut(rest, " "); ok && level.UnmarshalText([]byte(word)) == nil {
			text = message
		}
		name, connector := strings.CutPrefix(thread, "connector-thread-")
		if task, ok := strings.CutPrefix(thread, "task-thread-"); ok {
			name, connector = task[:max(0, strings.LastIndexByte(task, '-'))], true
		}
		x.mu.Lock()
		if own := x.logs[name]; connector && own != nil {
			log = own
		}
		x.mu.Unlock()
	}
	log.Log(context.Background(), level, "plugin output", "line", text)
}

var errNoJava = errors.New("plugin.path needs Java 17 or later: install it, or set JAVA_HOME to its directory")

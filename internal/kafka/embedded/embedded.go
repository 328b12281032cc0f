// Package embedded is the Kafka broker inside a node that was given none: franz-go's kfake, on a data directory with synced
// writes. Its authors call it a test broker, and it is one process without replicas: good for trying, for tests and for small
// jobs (docs/decisions/0003).
//
// It runs its own goroutines, all of which end with Close.
package embedded

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Options say where the broker listens and keeps its topics.
type Options struct {
	// Addr is host:port; port 0 picks a free one.
	Addr string
	// DataDir keeps topics, offsets and transactions. Empty: memory only.
	DataDir string
	// Listen, if set, opens Addr in place of the host's network.
	Listen func(network, addr string) (net.Listener, error)
	Logger *slog.Logger
	// CompactEvery is the interval of compaction and retention in a data directory. 0 means an hour.
	CompactEvery time.Duration
}

// Broker is a running broker.
type Broker struct {
	cluster *kfake.Cluster
	addr    string
	dir     string
	journal *journal // nil without a data directory
}

// Start starts the broker; it serves when Start returns.
func Start(o Options) (*Broker, error) {
	// Looked at first, because the library's own message would not say which setting is wrong.
	if o.Listen == nil {
		o.Listen = net.Listen
	}
	l, err := o.Listen("tcp", o.Addr)
	if err != nil {
		return nil, fmt.Errorf("embedded broker: cannot listen on %s (--embedded-kafka): %w", o.Addr, err)
	}
	started := make(chan struct{})
	defer close(started)
	opts := []kfake.Opt{
		kfake.NumBrokers(1),
		kfake.DefaultNumPartitions(1),
		kfake.AllowAutoTopicCreation(),
		kfake.ListenFn(func(string, string) (net.Listener, error) { return gatedListener{l, started}, nil }),
		kfake.WithLogger(logger{o.Logger}),
		kfake.MaxVersions(versions()),
	}
	if o.DataDir != "" {
		dir := filepath.Clean(o.DataDir)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			_ = l.Close()
			return nil, fmt.Errorf("embedded broker: cannot use the data directory: %w", err)
		}
		if err := recoverFiles(dir); err != nil {
			_ = l.Close()
			return nil, fmt.Errorf("embedded broker: cannot recover from a crash: %w", err)
		}
		// The compactor takes the place of kfake's timer.
		never := map[string]string{"log.cleaner.backoff.ms": strconv.FormatInt(math.MaxInt64/int64(time.Millisecond), 10)}
		opts = append(opts, kfake.DataDir(dir), kfake.SyncWrites(), kfake.BrokerConfigs(never))
	}
	id, err := clusterID(o.DataDir)
	if err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("embedded broker: cannot read or store the cluster's id: %w", err)
	}
	opts = append(opts, kfake.ClusterID(id))
	c, err := kfake.NewCluster(opts...)
	if err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("cannot start the embedded broker in %s: %w", o.DataDir, err)
	}
	addrs := c.ListenAddrs()
	if len(addrs) == 0 {
		c.Close()
		return nil, errors.New("embedded broker does not listen")
	}
	b := &Broker{cluster: c, addr: strings.TrimPrefix(addrs[0], "tcp://"), dir: o.DataDir}
	if o.DataDir != "" {
		if b.journal, err = openJournal(o.DataDir); err != nil {
			c.Close()
			return nil, fmt.Errorf("embedded broker: cannot open the commit journal: %w", err)
		}
		interval := cmp.Or(o.CompactEvery, time.Hour)
		b.journal.compactor = &compactor{cluster: c, dir: o.DataDir, interval: interval, next: time.Now().Add(interval)}
		b.journal.attach(c, o.Logger)
	}
	return b, nil
}

// gatedListener accepts no connection before started is closed, so that the journal sees every request.
type gatedListener struct {
	net.Listener
	started <-chan struct{}
}

func (l gatedListener) Accept() (net.Conn, error) {
	<-l.started
	return l.Listener.Accept()
}

// clusterID returns the id that the cluster in a directory keeps. A mirror knows by it whether it copies a cluster into
// itself. The library stores one when it is closed, which a killed node never does; where it has one, that counts.
func clusterID(dir string) (string, error) {
	made := rand.Text()[:22]
	if dir == "" {
		return made, nil
	}
	file := filepath.Join(dir, "cluster.id")
	stored, err := os.ReadFile(file)
	if len(stored) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return string(stored), err
	}
	return made, os.WriteFile(file, []byte(made), 0o600)
}

// versions are what the broker offers of each request. Java's AdminClient, which Kafka's own tools and most consoles
// use, ends with a NullPointerException on two answers that the library leaves lists out of, and finds no group by its
// type, which it writes in other case. With these versions it asks otherwise.
func versions() *kversion.Versions {
	const listGroups, createTopics, describeTopicPartitions = 16, 19, 75
	v := kversion.Stable()
	v.SetMaxKeyVersion(listGroups, 4)   // later ones filter by type
	v.SetMaxKeyVersion(createTopics, 4) // later ones return the topic's settings
	v.SetMaxKeyVersion(describeTopicPartitions, -1)
	return v
}

// Addr is host:port as clients reach it.
func (b *Broker) Addr() string { return b.addr }

// DataBytes is the size of all files that the broker keeps.
func (b *Broker) DataBytes() int64 {
	var sum int64
	_ = filepath.WalkDir(b.dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if i, err := d.Info(); err == nil { // else it went meanwhile
				sum += i.Size()
			}
		}
		return nil
	})
	return sum
}

// Close stops the broker and flushes what it holds.
func (b *Broker) Close() {
	if b.journal != nil {
		b.journal.compactor.stop()
		b.journal.closing.Store(true)
		defer b.journal.file.Close()
	}
	b.cluster.Close()
}

// logger passes the broker's own log on.
type logger struct{ log *slog.Logger }

func (l logger) Logf(level kfake.LogLevel, format string, args ...any) {
	if l.log == nil {
		return
	}
	msg := fmt.Sprintf(format, args...)
	switch level {
	case kfake.LogLevelError:
		l.log.Error("embedded broker", "detail", msg)
	case kfake.LogLevelWarn:
		// It warns of every transaction that takes 5 ms, which synced writes often do.
		level := slog.LevelWarn
		if strings.Contains(msg, "EndTxn slow") {
			level = slog.LevelDebug
		}
		l.log.Log(context.Background(), level, "embedded broker", "detail", msg)
	default:
		l.log.Debug("embedded broker", "detail", msg)
	}
}

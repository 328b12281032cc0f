package main

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// group is three workers of one of the systems. The first of them leads.
type group struct {
	name    string
	workers []worker
	leader  int // index into workers
	close   func() error
}

type worker struct {
	client *api.Client
	kill   func() error // SIGKILL
}

// at returns the index of the worker that a status names.
func (g *group) at(id string) int {
	return slices.IndexFunc(g.workers, func(w worker) bool { return strings.HasSuffix(w.client.URL, "://"+id) })
}

// recovery is how long a connector's topic got nothing new when the worker of its task was killed.
type recovery struct {
	System  string  `json:"system"`
	Leader  bool    `json:"leader"` // whether the worker led the group
	Seconds float64 `json:"seconds"`
}

// failover kills workers and measures how long the changes of their connectors stay away: the same three connectors, table and load for both, a
// new group of three workers each time, with default settings but no rebalance delay.
func failover(ctx context.Context, e *env, o options) error {
	sh := shapes[1]
	sh.rows = 1000
	list := []struct {
		name  string
		start func(context.Context) (*group, error)
		// How often a worker that leads is killed, and one that does not.
		leads, follows int
	}{
		{"Millrace", e.millraceGroup, o.kills, 4 * o.kills},
		{"Debezium", e.connectGroup, o.kills, max(1, o.kills/2)},
	}
	if o.alone {
		list = list[:1]
	}
	all := map[string][]float64{}
	for _, s := range list {
		for i := range s.leads + s.follows {
			leads := i < s.leads
			took, err := kill(ctx, e, s.start, sh, leads)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			b, err := json.Marshal(recovery{s.name, leads, took.Seconds()})
			if err != nil {
				return err
			}
			fmt.Fprintln(os.Stdout, string(b))
			key := s.name + ", a worker that does not lead"
			if leads {
				key = s.name + ", the worker that leads"
			}
			all[key] = append(all[key], took.Seconds())
		}
	}
	var table strings.Builder
	table.WriteString("| system and killed worker | kills | pause, s |\n|---|---|---|\n")
	for _, key := range slices.Sorted(maps.Keys(all)) {
		slices.Sort(all[key])
		fmt.Fprintf(&table, "| %s | %d | %s |\n", key, len(all[key]), spread(all[key]))
	}
	return show(o, "failover", heading(ctx)+table.String())
}

// kill starts a group, kills the worker of one of its tasks, and returns the time from then until a change that was written later is in the
// topic of that task.
func kill(ctx context.Context, e *env, start func(context.Context) (*group, error), sh shape, leads bool) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, 12*time.Minute)
	defer cancel()
	db, err := sh.create(ctx, e)
	if err != nil {
		return 0, err
	}
	defer db.Close()
	g, err := start(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	var writing sync.WaitGroup
	defer writing.Wait()
	wctx, stop := context.WithCancel(ctx)
	defer stop()
	var failed error
	writing.Go(func() { failed = write20(wctx, db, sh) })
	defer func() { // runs before Wait
		stop()
		writing.Wait()
		err = errors.Join(err, failed)
	}()
	prefixes := map[string]string{} // topic → connector
	for i := range 3 {
		name := fmt.Sprintf("f%d-%d", time.Now().UnixNano(), i)
		s := &system{name: g.name}
		if _, err := g.workers[g.leader].client.Create(ctx, name, s.config(e, sh, name, map[string]string{"snapshot.mode": "no_data"})); err != nil {
			return 0, err
		}
		prefixes[name+"."+sh.database()+"."+sh.name] = name
	}
	seen := &arrivals{latest: map[string]int64{}}
	for topic := range prefixes {
		if err := e.follow(wctx, &writing, topic, seen); err != nil {
			return 0, err
		}
	}
	if err := seen.after(ctx, 2*time.Minute, time.Now(), prefixes); err != nil {
		return 0, err
	}
	time.Sleep(5 * time.Second) // at rest
	victim, topics := -1, map[string]string{}
	for topic, name := range prefixes {
		st, err := g.workers[g.leader].client.Status(ctx, name)
		if err != nil {
			return 0, err
		}
		if len(st.Tasks) != 1 {
			return 0, fmt.Errorf("%s has %d tasks", name, len(st.Tasks))
		}
		at := g.at(st.Tasks[0].WorkerID)
		if at < 0 {
			return 0, fmt.Errorf("%s is on %s, which is no worker of the group", name, st.Tasks[0].WorkerID)
		}
		if (at == g.leader) == leads && (victim < 0 || victim == at) {
			victim, topics[topic] = at, name
		}
	}
	if victim < 0 {
		return 0, errors.New("no task is on a worker of that kind")
	}
	killed := time.Now()
	if err := g.workers[victim].kill(); err != nil {
		return 0, err
	}
	err = seen.after(ctx, 10*time.Minute, killed, topics)
	return time.Since(killed), err
}

// write20 writes a row with the time twenty times a second until it is told to stop.
func write20(ctx context.Context, db *sql.DB, sh shape) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		_, err := db.ExecContext(ctx, "insert into "+sh.name+" (v, note) values (1, ?)", stamp+strconv.FormatInt(time.Now().UnixNano(), 10))
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("write a row: %w", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// arrivals knows the time of writing of each topic's last row.
type arrivals struct {
	mu     sync.Mutex // guards: latest
	latest map[string]int64
}

// after waits until each of the topics holds a row that was written after t.
func (a *arrivals) after(ctx context.Context, limit time.Duration, t time.Time, topics map[string]string) error {
	end := time.Now().Add(limit)
	for {
		missing := ""
		a.mu.Lock()
		for topic := range topics {
			if a.latest[topic] <= t.UnixNano() {
				missing = topic
			}
		}
		a.mu.Unlock()
		if missing == "" {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("after %v there is nothing new in %s", limit, missing)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// follow makes the topic and reads it until the context ends.
func (e *env) follow(ctx context.Context, wg *sync.WaitGroup, topic string, seen *arrivals) error {
	k := kafka.Config{Brokers: []string{e.brokers}, ClientID: "bench"}
	c, err := kafka.NewConsumer(ctx, k, kafka.ConsumerOptions{MaxWait: 20 * time.Millisecond})
	if err != nil {
		return err
	}
	for {
		n, err := e.end(ctx, topic)
		if err != nil || ctx.Err() != nil {
			c.Close()
			return errors.Join(err, ctx.Err())
		}
		if n > 0 {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.Assign(map[kafka.TopicPartition]int64{{Topic: topic}: 0})
	wg.Go(func() {
		defer c.Close()
		for {
			msgs, err := c.Poll(ctx)
			if err != nil {
				return // the wait for new rows says so
			}
			for _, m := range msgs {
				_, v, ok := bytes.Cut(m.Value, []byte(stamp))
				if !ok || len(v) < 19 {
					continue
				}
				at, err := strconv.ParseInt(string(v[:19]), 10, 64)
				if err != nil {
					continue
				}
				seen.mu.Lock()
				seen.latest[topic] = max(seen.latest[topic], at)
				seen.mu.Unlock()
			}
		}
	})
	return nil
}

func (e *env) millraceGroup(ctx context.Context) (*group, error) {
	f := &fleet.Fleet{Bin: e.bin, Dir: filepath.Join(e.dir, strconv.FormatInt(time.Now().UnixNano(), 10)), Args: []string{"--brokers", e.brokers}}
	g := &group{name: "Millrace", close: func() error { f.Close(); return os.RemoveAll(f.Dir) }}
	if err := f.Group("one", "two", "three"); err != nil {
		return nil, errors.Join(err, g.close())
	}
	for _, n := range f.Nodes {
		if err := n.WaitReady(ctx); err != nil {
			return nil, errors.Join(err, g.close())
		}
		g.workers = append(g.workers, worker{api.NewClient(n.REST), func() error { n.Kill(); return nil }})
	}
	info, err := g.workers[0].client.Cluster(ctx)
	if err != nil {
		return nil, errors.Join(err, g.close())
	}
	g.leader = slices.IndexFunc(f.Nodes, func(n *fleet.Node) bool { return n.ID == info.Leader })
	if g.leader < 0 {
		return nil, errors.Join(fmt.Errorf("nobody leads: %+v", info), g.close())
	}
	return g, nil
}

// connectGroup starts three workers of Kafka Connect in a new group. The first member of a group leads it.
func (e *env) connectGroup(ctx context.Context) (*group, error) {
	id := fmt.Sprintf("g%d", time.Now().UnixNano())
	g := &group{name: "Debezium"}
	var names []string
	g.close = func() error {
		var all []error
		for _, n := range names {
			_, err := e.servers(context.WithoutCancel(ctx), "connect", "drop", "--instance", n)
			all = append(all, err)
		}
		return errors.Join(all...)
	}
	for i := range 3 {
		name := fmt.Sprintf("%s%d", instance, i)
		names = append(names, name)
		url, err := e.servers(ctx, "connect", "up", "--instance", name, "--opt", "group.id="+id, "--opt", "config.storage.topic="+id+"-configs",
			"--opt", "offset.storage.topic="+id+"-offsets", "--opt", "status.storage.topic="+id+"-status",
			"--opt", "scheduled.rebalance.max.delay.ms=0") // by default it waits five minutes for the worker to return
		if err != nil {
			return nil, errors.Join(err, g.close())
		}
		log, err := e.servers(ctx, "connect", "log", "--instance", name)
		if err != nil {
			return nil, errors.Join(err, g.close())
		}
		b, err := os.ReadFile(filepath.Join(filepath.Dir(log), "pid"))
		if err != nil {
			return nil, errors.Join(err, g.close())
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
		if err != nil {
			return nil, errors.Join(err, g.close())
		}
		g.workers = append(g.workers, worker{
			api.NewClient(strings.TrimPrefix(url, "CONNECT_URL=")),
			func() error { return syscall.Kill(pid, syscall.SIGKILL) },
		})
	}
	return g, nil
}

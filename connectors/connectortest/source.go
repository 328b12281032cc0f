package connectortest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// Source describes a source and what it reads. Making one does no I/O: the child processes make it, too.
type Source struct {
	// Class of the connector.
	Class string
	// Origin makes an empty place to read from. via returns an address that leads to the server at the address given.
	Origin func(t testing.TB, via func(addr string) string) Origin
	// Item is what a record says; false: it is none of the battery's, such as a tombstone. nil: change events with the columns id and v, and JSON objects with such members.
	Item func(r *record.Record) (Item, bool)
	// Repeats: what was stored may come again after a restart, and then all that is behind it (at least once). Otherwise each item comes once (I3).
	Repeats bool
	// Pushed: others bring the records and wait until they are durable, as with webhooks. Nothing can be read twice.
	Pushed bool
	// Live: little is kept for a task that is away, so that figures are of what comes meanwhile. Write can be called from several goroutines.
	Live bool
	// Local: the source connects to no server, and needs no via.
	Local bool
	// SmallServer: the server of the tests has no room for what BackPressure writes, 20 MB and as much again.
	SmallServer bool
	// Poison is part of the error that stops a task at what Origin.Poison writes; empty: there is nothing that the source can't read.
	Poison string
	// Waits: the cases mostly wait for the server, and run beside each other, but for those that look
	// at the process as a whole.
	Waits bool
	// Wrong are configs that must be refused, as for a Sink.
	Wrong []Wrong
}

// Origin is an empty place that a Source reads.
type Origin struct {
	Config map[string]string
	// Write writes items in this order, each with a text that nobody looks at: rows are inserted or updated, and where there are no rows, each item is a message, a
	// line or an object of its own. It is called from one goroutine at a time, unless the Source is Live, which is not the test's.
	Write func(ctx context.Context, items []Item, text string) error
	// Poison writes something that the source can't read and must not pass over (I5).
	Poison func(ctx context.Context) error
}

// connector is the name of the battery's.
const connector = "battery"

// The key of sources that read what is there before they follow a log, and its value where they are not to follow it.
const snapshotMode, initialOnly = "snapshot.mode", "initial_only"

// Run runs the battery.
func (s Source) Run(t *testing.T) {
	if s.Item == nil {
		s.Item = itemOf
	}
	if job := os.Getenv(childJob); job != "" {
		s.child(t, job)
		return
	}
	p, ok := connectors.Lookup(s.Class)
	if !ok {
		t.Fatalf("there is no class %s", s.Class)
	}
	snapshot, _ := p.Spec.Lookup(snapshotMode)
	if long, ok := measures(t); ok {
		s.measure(t, long)
		return
	}
	for _, c := range []struct {
		name string
		run  func(*testing.T)
		made bool // the others make no sense here
	}{
		{"Order", s.testOrder, true},
		{"ResumeFromEachOffset", s.testResume, !s.Pushed},
		{"KillAtEachStep", s.testKill, true},
		{"TakeOver", s.testTakeOver, true},
		{"Transactions", s.testTransactions, p.Transactions},
		{"Drain", s.testDrain, drains(p)},
		{"InitialOnly", s.testInitialOnly, slices.Contains(snapshot.OneOf, initialOnly)},
		{"Topics", s.testTopics, len(topicKeys(p.Spec)) > 0},
		{"Poison", s.testPoison, s.Poison != ""},
		{"Configs", s.testConfigs, true},
		{"Leaks", s.testLeaks, true},
		{"BackPressure", s.testBackPressure, !s.Pushed && !s.SmallServer},
		{"Restart", s.testRestart, !s.Local},
		{"Stall", s.testStall, !s.Local},
	} {
		if c.made {
			t.Run(c.name, beside(s.Waits && c.name != "Leaks" && c.name != "BackPressure", c.run))
		}
	}
}

// writer writes to an origin, and knows what must come of it.
type writer struct {
	Origin
	repeats bool
	keys    int64

	mu    sync.Mutex // guards: the rest
	items []Item
	first int // so many were there before the first task: of a row, its last version may be all that comes of these
}

// origin makes one with a few items in it, and the proxy before its server; nil: it is none.
func (s Source) origin(t *testing.T) (*writer, *feed, *Proxy) {
	t.Helper()
	w, f, proxy := s.empty(t, 23)
	if !s.Pushed {
		w.write(t, 40, "")
	}
	return w, f, proxy
}

func (s Source) empty(t *testing.T, keys int64) (*writer, *feed, *Proxy) {
	t.Helper()
	var proxy *Proxy
	w := &writer{repeats: s.Repeats, keys: keys}
	_, direct := measures(t)
	w.Origin = s.Origin(t, func(addr string) string {
		if direct {
			return addr
		}
		proxy = NewProxy(t, addr)
		return proxy.Addr()
	})
	if proxy == nil && !s.Local && !direct {
		t.Fatal("the origin does not lead through via: say Local if it is no server")
	}
	w.Config = maps.Clone(w.Config)
	w.Config["name"], w.Config["connector.class"] = connector, s.Class
	f := &feed{class: s.Class, config: w.Config, item: s.Item, j: &journal{}}
	f.at = func(step string) {
		if step == "opened" && len(f.j.all()) == 0 {
			w.begun()
		}
	}
	return w, f, proxy
}

// begun notes that what comes from now on comes from the log.
func (w *writer) begun() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.first = len(w.items)
}

// next makes n items: the keys in turn.
func (w *writer) next(n int) []Item {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range n {
		v := int64(len(w.items))
		w.items = append(w.items, Item{v % w.keys, v})
	}
	return slices.Clone(w.items[len(w.items)-n:])
}

func (w *writer) write(t testing.TB, n int, text string) {
	t.Helper()
	if err := w.Write(t.Context(), w.next(n), text); err != nil {
		t.Fatalf("write to the origin: %v", err)
	}
}

// compare looks at all that came. An error says what is out of order, came twice, or was left out; missing is what has not come yet.
func (w *writer) compare(came []entry) (missing string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, read := map[int64]int64{}, map[int64]bool{} // by key: the last version that came, and whether a snapshot has read it
	for _, e := range came {
		for _, i := range e.Items {
			if i.Version < 0 || i.Version >= int64(len(w.items)) || w.items[i.Version] != i.Item {
				return "", fmt.Errorf("%v came, which nobody wrote", i.Item)
			}
			before, had := last[i.Key]
			next := i.Key
			if had {
				next = before + w.keys
			}
			switch {
			case i.Version == next:
			case i.Row && i.Version > next && i.Version-w.keys < int64(w.first): // what lies between was there before the first task
			case i.Version > next:
				return "", fmt.Errorf("key %d: version %d came after %d (had %v): what lies between was left out", i.Key, i.Version, before, had)
			case w.repeats, i.Version == before && i.Read && !read[i.Key]: // a row may come by the log first, and then be read
			default:
				return "", fmt.Errorf("key %d: version %d came after %d, read by a snapshot: %v", i.Key, i.Version, before, i.Read)
			}
			last[i.Key], read[i.Key] = i.Version, read[i.Key] || i.Read
		}
	}
	for _, i := range w.items[max(0, len(w.items)-int(w.keys)):] {
		if v, had := last[i.Key]; !had || v != i.Version {
			return fmt.Sprintf("version %d of key %d is missing; the last that came is %d (%v)", i.Version, i.Key, v, had), nil
		}
	}
	return "", nil
}

// reading is a feed that runs.
type reading struct {
	t      *testing.T
	f      *feed
	w      *writer
	cancel context.CancelFunc
	ended  chan error
}

// follow runs tasks of a feed until end.
func follow(t *testing.T, f *feed, w *writer) *reading {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := &reading{t: t, f: f, w: w, cancel: cancel, ended: make(chan error, 1)}
	go func() { r.ended <- f.keep(ctx) }()
	return r
}

// all waits until all that was written has come.
func (r *reading) all() {
	r.t.Helper()
	began := time.Now()
	progress, before := began, "" // a slow task gets more time than one that hangs
	for {
		missing, err := r.w.compare(r.f.j.all())
		if missing != before {
			progress, before = time.Now(), missing
		}
		switch {
		case err != nil:
			r.end()
			r.t.Fatal(err)
		case missing == "":
			return
		case time.Since(progress) > time.Minute, time.Since(began) > 5*time.Minute:
			r.end()
			r.t.Fatal(missing)
		}
		select {
		case err := <-r.ended:
			r.t.Fatalf("the task ended with: %v; %s", err, missing)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// end stops the task.
func (r *reading) end() {
	r.t.Helper()
	r.cancel()
	select {
	case err := <-r.ended:
		// A deadline: that of the last Poll came a moment before the end.
		if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) && !connectors.IsRetriable(err) {
			r.t.Errorf("the task was told to stop, and ended with: %v", err)
		}
	case <-time.After(30 * time.Second):
		r.t.Fatal("the task was told to stop, and does not")
	}
}

// I4: what was there and what comes arrives in the order of each key, once.
func (s Source) testOrder(t *testing.T) {
	w, f, _ := s.origin(t)
	r := follow(t, f, w)
	for n := range 5 {
		w.write(t, 1+15*n, "")
		if n%2 == 0 {
			r.all()
		}
	}
	r.all()
	r.end()
}

// I2, I3: whatever offset is the last one that was stored, nothing is missing behind it, and nothing comes again. No offset is confirmed, so that the origin has to keep all of it.
func (s Source) testResume(t *testing.T) {
	w, f, _ := s.origin(t)
	p, _ := connectors.Lookup(s.Class)
	f.single, f.silent = true, true
	r := follow(t, f, w)
	r.all()
	for range 6 {
		w.write(t, 5, "")
		r.all()
	}
	r.end()
	all := f.j.all()
	const tries = 12
	for n := range min(tries, len(all)) {
		at := len(all) - 1 - n*len(all)/min(tries, len(all))
		for _, o := range all[at].Offsets {
			if _, isNote := o.Partition["note"]; p.CheckOffset != nil && !isNote { // no user can set a note
				if err := p.CheckOffset(w.Config, o); err != nil {
					t.Errorf("%s is stored, and refused where somebody sets it: %v", text(o), err)
				}
			}
		}
		again := *f
		again.j = &journal{entries: slices.Clone(all[:at+1])}
		r := follow(t, &again, w)
		r.all()
		if n == 0 {
			time.Sleep(200 * time.Millisecond) // for what should not come
			r.all()
		}
		r.end()
		if t.Failed() {
			t.Fatalf("after offset %d of %d: %s", at+1, len(all), text(all[at].Offsets))
		}
	}
}

// Where the worker waits for the ends of transactions, each is told at once, with or without records, and lies where the transaction's last change is. What is written
// at a time is one.
func (s Source) testTransactions(t *testing.T) {
	w, f, proxy := s.origin(t)
	f.single, f.whole = true, true
	const beats = "heartbeat.interval.ms" // records that belong to no transaction
	if p, _ := connectors.Lookup(s.Class); p != nil {
		if _, has := p.Spec.Lookup(beats); has {
			w.Config[beats] = "5"
		}
	}
	r := follow(t, f, w)
	r.all()
	before, written, ends := len(f.j.all()), 0, map[int]bool{0: true}
	for _, n := range []int{3, 7, 8, 14, 15, 21, 22, 1} { // batches are small
		w.write(t, n, "")
		written += n
		ends[written] = true
		r.all()
		testkit.Eventually(t, 3*time.Second, "the transaction's end", func() error {
			if all := f.j.all(); all[len(all)-1].Within {
				return fmt.Errorf("the last of %d batches ends within it", len(all))
			}
			return nil
		})
	}
	for range 10 { // the connection is cut within one
		const n = 300
		w.write(t, n, "")
		written += n
		ends[written] = true
		time.Sleep(rand.N(5 * time.Millisecond))
		proxy.Down()
		proxy.Up()
		r.all()
	}
	r.end()
	came := 0
	for _, e := range f.j.all()[before:] {
		if came += len(e.Items); !e.Within && !ends[came] {
			t.Errorf("a transaction is said to end after %d changes; the ends are %v", came, slices.Sorted(maps.Keys(ends)))
		}
	}
}

// Where nothing is to follow what was there, nothing does: not from the same task, and not from the next one. A log that goes on is no backlog then.
func (s Source) testInitialOnly(t *testing.T) {
	w, f, _ := s.origin(t)
	w.Config[snapshotMode] = initialOnly
	r := follow(t, f, w)
	r.all()
	const wait = 500 * time.Millisecond
	quiet := func() bool {
		t.Helper()
		w.write(t, 1, "")
		time.Sleep(wait)
		missing, err := w.compare(f.j.all())
		if err != nil {
			t.Fatal(err)
		}
		return missing != ""
	}
	for deadline := time.Now().Add(time.Minute); !quiet(); { // what changed before the end of the snapshot may come
		if time.Now().After(deadline) {
			t.Fatal("changes still come")
		}
	}
	n := len(f.j.all())
	w.write(t, 10, "")
	time.Sleep(wait)
	r.end()
	r = follow(t, f, w)
	w.write(t, 10, "")
	time.Sleep(2 * wait)
	r.end()
	for _, e := range f.j.all()[n:] {
		if len(e.Items) > 0 {
			t.Fatalf("after the end came %v", e.Items)
		}
	}
	task, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = task.Close() }()
	w.write(t, 10, "")
	if b, ok := task.(connectors.Backlogger); ok {
		if more, err := b.Backlog(t.Context()); more || err != nil {
			t.Errorf("a backlog: %v, %v", more, err)
		}
	}
}

// topicKeys are the keys of a source of changes that name its topics and mark its records, as far as it has them, each with a value that is not its default.
func topicKeys(spec *configdef.Spec) map[string]string {
	out := map[string]string{}
	if _, ok := spec.Lookup("topic.delimiter"); !ok {
		return out
	}
	for k, v := range map[string]string{
		"topic.delimiter": "_", "extended.headers.enabled": "true", "provide.transaction.metadata": "true", "topic.transaction": "tx", "heartbeat.interval.ms": "100", "topic.heartbeat.prefix": "beat",
	} {
		if _, ok := spec.Lookup(k); ok {
			out[k] = v
		}
	}
	return out
}

// The keys that name topics name all of them.
func (s Source) testTopics(t *testing.T) {
	w, f, _ := s.empty(t, 5)
	p, _ := connectors.Lookup(s.Class)
	keys := topicKeys(p.Spec)
	maps.Copy(w.Config, keys)
	prefix := w.Config["topic.prefix"]
	wanted := map[string]string{"data": "^" + prefix + "_[^.]+_[^.]+$"}
	if keys["topic.transaction"] != "" {
		wanted["transactions"] = "^" + prefix + "_tx$"
	}
	if keys["topic.heartbeat.prefix"] != "" {
		wanted["heartbeats"] = "^beat_" + prefix + "$"
	}
	task, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = task.Close() }()
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	w.write(t, 5, "")
	seen := map[string]bool{}
	for missing := len(wanted); missing > 0; {
		b, err := task.Poll(ctx)
		if err != nil {
			t.Fatalf("of the topics %v came %v: %v", wanted, slices.Sorted(maps.Keys(seen)), err)
		}
		for _, r := range b.Records {
			seen[r.Topic] = true
			if c, ok := r.Value.(*record.ChangeEvent); ok && len(c.Table.Envelope.Headers)+len(r.Headers) == 0 {
				t.Fatalf("a record of %s has no headers", r.Topic)
			}
		}
		if b.Release != nil {
			b.Release()
		}
		missing = 0
		for _, re := range wanted {
			if !slices.ContainsFunc(slices.Collect(maps.Keys(seen)), regexp.MustCompile(re).MatchString) {
				missing++
			}
		}
	}
}

// sourceJob is a child's work: to run a task and be killed when it has come to a step so often.
type sourceJob struct {
	Config  map[string]string
	Journal string
	Step    string
	Times   int
}

func (s Source) child(t *testing.T, text string) {
	var job sourceJob
	if err := json.Unmarshal([]byte(text), &job); err != nil {
		t.Fatal(err)
	}
	die := func() {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // until it is done
	}
	var mu sync.Mutex // steps come on two goroutines
	times := 0
	f := &feed{class: s.Class, config: job.Config, item: s.Item, j: &journal{path: job.Journal}, at: func(step string) {
		mu.Lock()
		defer mu.Unlock()
		if step != job.Step {
			return
		}
		if times++; times == 1 {
			time.AfterFunc(time.Second, die) // should there be no more of it
		}
		if step == "opening" {
			time.AfterFunc(rand.N(30*time.Millisecond), die)
		} else if times >= job.Times {
			die()
		}
	}}
	if err := f.j.open(); err != nil {
		t.Fatal(err)
	}
	t.Fatalf("the task ended with: %v", f.keep(t.Context()))
}

// I2, I3: the process is killed at each step while more is written, and another one goes on from what was stored.
func (s Source) testKill(t *testing.T) {
	w, f, _ := s.origin(t)
	f.j = &journal{path: filepath.Join(t.TempDir(), "journal")}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	written := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			if err := w.Write(t.Context(), w.next(3), ""); err != nil {
				written <- err
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		written <- nil
	}()
	for _, job := range []sourceJob{
		{Step: "opening"},
		{Step: "opened"},
		{Step: "polled"},
		{Step: "stored"},
		{Step: "confirmed"},
		{Step: "opening"},
		{Step: "polled", Times: 2 + rand.IntN(8)},
		{Step: "stored", Times: 2 + rand.IntN(5)},
		{Step: "confirmed", Times: 2 + rand.IntN(5)},
	} {
		job.Config, job.Journal = f.config, f.j.path
		kill(t, job.Step, job)
		if len(f.j.all()) == 0 { // its log may have begun at its end
			w.begun()
		}
		if err := f.j.open(); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	r := follow(t, f, w)
	if err := <-written; err != nil {
		t.Fatalf("write to the origin: %v", err)
	}
	r.all()
	r.end()
}

// I1, I9: an older task that hangs about does not keep a newer one from its work for good: the newer one works, or says that it has to wait until the older one is closed.
func (s Source) testTakeOver(t *testing.T) {
	w, f, _ := s.origin(t)
	old, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	f.at("opened")
	r := follow(t, f, w)
	time.Sleep(100 * time.Millisecond) // the newer one comes to it
	if err := old.Close(); err != nil {
		t.Error(err)
	}
	w.write(t, 10, "")
	r.all()
	r.end()
}

// I5: what can't be read stops the task with the reason, again and again, and nothing behind it comes.
func (s Source) testPoison(t *testing.T) {
	w, f, _ := s.origin(t)
	r := follow(t, f, w)
	r.all()
	if err := w.Poison(t.Context()); err != nil {
		t.Fatal(err)
	}
	had := len(w.items)
	w.write(t, 5, "")
	for range 2 {
		select {
		case err := <-r.ended:
			if connectors.IsRetriable(err) || !strings.Contains(fmt.Sprint(err), s.Poison) {
				t.Errorf("the task ended with %v; want an error that does not pass and says %q", err, s.Poison)
			}
		case <-time.After(30 * time.Second):
			r.end()
			t.Fatal("the task goes on")
		}
		r = follow(t, f, w)
	}
	r.cancel()
	<-r.ended
	for _, e := range f.j.all() {
		for _, i := range e.Items {
			if i.Version >= int64(had) {
				t.Fatalf("%v came, which is behind it", i.Item)
			}
		}
	}
}

// I7: as for sinks. A good config has no problems.
func (s Source) testConfigs(t *testing.T) {
	w, f, _ := s.origin(t)
	checkConfigs(t, s.Class, w.Config, s.Wrong, func(config map[string]string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		bad := *f
		bad.config, bad.j = config, &journal{}
		return bad.run(ctx)
	})
}

// Close frees everything, wherever the task is.
func (s Source) testLeaks(t *testing.T) {
	for _, state := range []string{"opened", "polled", "refused"} {
		t.Run(state, func(t *testing.T) {
			_, f, _ := s.origin(t)
			testkit.LeakCheck(t)
			for _, w := range s.Wrong {
				if state == "refused" && w.Login {
					maps.Copy(f.config, w.Config)
				}
			}
			task, err := f.open(t.Context())
			if err != nil {
				if state != "refused" {
					t.Fatal(err)
				}
				return
			}
			if state == "polled" && !s.Pushed {
				ctx, cancel := testkit.Context(t, 30*time.Second)
				defer cancel()
				if _, err := task.Poll(ctx); err != nil {
					t.Error(err)
				}
			}
			if err := task.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// I8: while nobody polls, a task reads ahead so far and no further, be it what was there or what comes.
func (s Source) testBackPressure(t *testing.T) {
	const size, rows, most = 100 << 10, 200, 15 << 20
	w, f, _ := s.empty(t, rows) // all are rows of their own, so that a snapshot has them all
	filler := strings.Repeat("0123456789abcdef", size/16)
	for range 2 {
		for range rows / 40 {
			w.write(t, 40, filler)
		}
		before := heap()
		task, err := f.open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f.at("opened")
		time.Sleep(600 * time.Millisecond) // it reads what it will
		// A task that still works makes garbage during a collection, which counts too. What it holds does not go away.
		grown := heap() - before
		for until := time.Now().Add(5 * time.Second); grown > most && time.Now().Before(until); {
			time.Sleep(100 * time.Millisecond)
			grown = heap() - before
		}
		if grown > most {
			t.Errorf("nobody polls, and the task holds %d MB of %d", grown>>20, size*rows>>20)
		}
		if err := task.Close(); err != nil {
			t.Error(err)
		}
		r := follow(t, f, w)
		r.all()
		r.end()
	}
}

// heap is how much memory is in use, in bytes.
func heap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// A server that goes and comes back: errors are such as pass, and nothing is lost.
func (s Source) testRestart(t *testing.T) {
	w, f, proxy := s.origin(t)
	proxy.Down()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := f.run(ctx); ctx.Err() == nil && !connectors.IsRetriable(err) {
		t.Errorf("without its server: %v, want an error that passes", err)
	}
	proxy.Up()
	r := follow(t, f, w)
	for range 3 {
		w.write(t, 10, "")
		r.all()
		proxy.Down()
		w.write(t, 10, "")
		time.Sleep(rand.N(300 * time.Millisecond)) // it may see that or not
		proxy.Up()
	}
	r.all()
	r.end()
}

// I9: when a server does not answer, each call still ends soon after its context, and Close ends at all.
func (s Source) testStall(t *testing.T) {
	w, f, proxy := s.origin(t)
	r := follow(t, f, w)
	if s.Pushed {
		w.write(t, 10, "")
	}
	r.all()
	r.end()
	task, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const wait, grace = 300 * time.Millisecond, 7 * time.Second
	ends := func(what string, call func(ctx context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		defer cancel()
		began := time.Now()
		err := call(ctx)
		if took := time.Since(began); took > wait+grace {
			t.Errorf("%s ended after %v, its context after %v", what, took, wait)
		}
		if err != nil && ctx.Err() == nil && !connectors.IsRetriable(err) {
			t.Errorf("%s: %v, want an error that passes", what, err)
		}
	}
	proxy.Stall()
	w.write(t, 10, "")
	ends("Poll", func(ctx context.Context) error {
		_, err := task.Poll(ctx)
		return err
	})
	ends("Committed", func(ctx context.Context) error {
		for _, e := range f.j.all()[len(f.j.all())-1:] {
			for _, o := range e.Offsets {
				if err := task.Committed(ctx, o); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if b, ok := task.(connectors.Backlogger); ok {
		ends("Backlog", func(ctx context.Context) error {
			_, err := b.Backlog(ctx)
			return err
		})
	}
	ends("Close", func(context.Context) error { return task.Close() })
	ends("Open", func(ctx context.Context) error {
		task, err := f.open(ctx)
		if err == nil { // it connects later
			err = task.Close()
		}
		return err
	})
	proxy.Resume()
	proxy.Down() // what the server still has of it ends
	proxy.Up()
	r = follow(t, f, w)
	r.all()
	r.end()
}

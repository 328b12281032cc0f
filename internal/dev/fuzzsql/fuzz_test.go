package fuzzsql

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/dev/testkit"
)

var (
	minutes = flag.Float64("fuzzsql.minutes", 0, "go on with new seeds for so long; 0: a fixed few")
	seed    = flag.Uint64("fuzzsql.seed", 0, "run this seed alone")
	whole   = flag.Bool("fuzzsql.whole", false, "show failed scripts as they are, and go on with the next seed")
	only    = flag.String("fuzzsql.only", "mysql,mysql-minimal,mariadb,mariadb-minimal,postgres",
		"the servers to use; the minimal ones log no names of columns")
)

// TestFuzz has all servers judge scripts.
func TestFuzz(t *testing.T) {
	testkit.Integration(t, "mysql")
	w := newWorld(t)
	ctx, cancel := context.WithCancel(context.Background())
	var killer errgroup.Group
	killer.Go(func() error { return w.killEvery(ctx, 2*time.Second) })
	t.Cleanup(func() { // when all servers have judged
		cancel()
		if err := killer.Wait(); err != nil {
			t.Error(err)
		}
	})
	postgres := pgServer(t, testkit.PostgresInstance(t, "max_prepared_transactions = 20",
		"max_replication_slots = 50", "max_wal_senders = 50"))
	w.targets = []*server{postgres, myServer(t, "mysql", testkit.MySQL(t)), myServer(t, "mariadb", testkit.MariaDB(t))}
	for name, start := range map[string]func(t *testing.T) *server{
		// not the shared ones: open XA transactions would stop the connectors of other tests
		"mysql": func(t *testing.T) *server {
			return myServer(t, "mysql", testkit.Instance(t, "mysql", "local_infile=ON"))
		},
		"mariadb":  func(t *testing.T) *server { return myServer(t, "mariadb", testkit.Instance(t, "mariadb")) },
		"postgres": func(*testing.T) *server { return postgres },
		"mysql-minimal": func(t *testing.T) *server {
			return myServer(t, "mysql-minimal", testkit.Instance(t, "mysql", "binlog_row_metadata=MINIMAL",
				"local_infile=ON", "sql_generate_invisible_primary_key=ON", "show_gipk_in_create_table_and_information_schema=OFF"))
		},
		"mariadb-minimal": func(t *testing.T) *server {
			return myServer(t, "mariadb-minimal", testkit.Instance(t, "mariadb", "binlog_row_metadata=NO_LOG",
				"binlog_alter_two_phase=ON"))
		},
	} {
		if !strings.Contains(","+*only+",", ","+name+",") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w.fuzz(t, start(t))
		})
	}
}

const (
	fixedSeeds = 2
	length     = 70 // statements of a script
	atOnce     = 3
)

// fuzz runs scripts on a server, several at a time, until one fails.
func (w *world) fuzz(t *testing.T, srv *server) {
	from, count := uint64(1), fixedSeeds
	until := time.Now().Add(time.Duration(*minutes * float64(time.Minute)))
	switch {
	case *seed != 0:
		from, count = *seed, 1
	case *minutes > 0:
		from, count = uint64(time.Now().Unix())*1000, 1<<30
	}
	var g errgroup.Group
	g.SetLimit(atOnce)
	var mu sync.Mutex                       // guards: failed, broken, done
	failed, broken, done := false, false, 0 // broken: the server or the test itself fails
	for i := range count {
		mu.Lock()
		stop := failed && !*whole || broken
		mu.Unlock()
		if stop || *minutes > 0 && time.Now().After(until) {
			break
		}
		g.Go(func() error {
			n := from + uint64(i)
			script, problem, err := w.generate(t.Context(), srv, n)
			mu.Lock()
			earliest := !failed
			failed, broken, done = failed || problem != "" || err != nil, broken || err != nil, done+1
			mu.Unlock()
			switch {
			case err != nil:
				t.Errorf("%s, seed %d: %v", srv.name, n, err)
			case problem != "" && *whole:
				t.Errorf("%s, seed %d: %s\n%s", srv.name, n, problem, text(script))
			case problem != "" && earliest:
				t.Logf("%s, seed %d: %s\n%slooking for fewer statements that show it", srv.name, n, problem, text(script))
				script, problem := w.reduce(t.Context(), srv, script, problem)
				t.Errorf("%s, seed %d: %s\n\n%s", srv.name, n, problem, text(script))
			case problem != "":
				t.Logf("%s, seed %d: %s", srv.name, n, problem)
			}
			return nil
		})
	}
	_ = g.Wait()
	t.Logf("%s: %d scripts", srv.name, done)
}

func text(script []step) string {
	var b strings.Builder
	for _, s := range script {
		fmt.Fprintln(&b, s)
	}
	return b.String()
}

// generate makes a script from a seed while it runs: statements that the server does not accept are left out.
func (w *world) generate(ctx context.Context, srv *server, seed uint64) (script []step, problem string, err error) {
	r, err := w.begin(ctx, srv)
	if err != nil {
		return nil, "", err
	}
	defer r.close()
	random := rand.New(rand.NewPCG(seed, 0))
	loaded := srv.kind() == "postgres" || seed%2 == 0 // the others have scripts, too, that the sink can't follow
	d := srv.make(random, loaded)
	run := func(o op) error {
		refused := false
		for _, s := range o.steps {
			if refused && !s.anyway {
				continue
			}
			err := r.do(ctx, s)
			switch {
			case errors.Is(err, errHarness) || ctx.Err() != nil:
				return err
			case err == nil:
				script = append(script, s)
			default:
				refused = refused || !s.anyway
			}
		}
		if o.then != nil && !refused {
			o.then()
		}
		return nil
	}
	start := one(random, 0, 0, length/2)
	if loaded {
		load := step{connector: loadInto + w.targets[seed/2%uint64(len(w.targets))].name, stays: true}
		if err := run(op{steps: []step{load}}); err != nil {
			return nil, "", err
		}
	}
	if err := run(marker(first, 0)); err != nil {
		return nil, "", err
	}
	ops := d.begin()
	for begun := false; len(script) < length; {
		if !begun && len(script) >= start {
			begun = true
			ops = append([]op{{steps: []step{{connector: "start", stays: true}}}}, ops...)
		}
		if len(ops) == 0 {
			ops = append(ops, d.next())
		}
		if err := run(ops[0]); err != nil {
			return script, "", err
		}
		ops = ops[1:]
	}
	for _, o := range append([]op{{steps: []step{{connector: "resume", stays: true}}}}, d.touch()...) {
		if err := run(o); err != nil {
			return script, "", err
		}
	}
	problem, err = r.judge(ctx)
	return script, problem, err
}

// replay runs a script again, and returns those of its steps that the server has accepted.
func (w *world) replay(ctx context.Context, srv *server, script []step) (accepted []step, problem string, err error) {
	r, err := w.begin(ctx, srv)
	if err != nil {
		return nil, "", err
	}
	defer r.close()
	r.patience = 200
	for _, s := range script {
		if err := r.do(ctx, s); errors.Is(err, errHarness) {
			return nil, "", err
		} else if err == nil {
			accepted = append(accepted, s)
		}
	}
	problem, err = r.judge(ctx)
	return accepted, problem, err
}

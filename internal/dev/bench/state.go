package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
)

// customers is the number of different customers in the orders of value.
const customers = 10007

// stateBench measures calls to a service, keyed state and joins.
type stateBench struct {
	*env
	top string
	// keys is the size of the part keys. The other parts take a share of it.
	keys, rounds int
	alone        bool
	// figures has the value of each round, and names the order of the figures.
	figures map[string][]float64
	names   []string
}

// stateParts runs those of the parts service, counting, join and keys that the options name.
func stateParts(ctx context.Context, e *env, o options, top string) error {
	b := &stateBench{env: e, top: top, keys: cmp.Or(o.rows, 10_000_000), rounds: o.rounds, alone: o.alone}
	b.figures = map[string][]float64{}
	parts := map[string]func(context.Context) error{
		"service": b.service, "counting": b.counting, "join": b.join, "keys": b.manyKeys,
	}
	for _, name := range o.parts {
		if part := parts[name]; part != nil {
			build := b.command("go", "build", "-o", b.dir, "./internal/dev/bench/handlers")
			if err := steps(ctx, build, part); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if len(b.names) == 0 {
		return nil
	}
	var table strings.Builder
	for _, name := range b.names {
		text := spread(slices.Sorted(slices.Values(b.figures[name])))
		if len(b.figures[name]) == 1 {
			text, _, _ = strings.Cut(text, " ")
		}
		fmt.Fprintf(&table, "| %s | %s |\n", name, text)
	}
	return show(o, "state", heading(ctx)+"| what | figure |\n|---|---|\n"+table.String())
}

func (b *stateBench) command(program string, args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = b.top, os.Stderr, os.Stderr
		return cmd.Run()
	}
}

func (b *stateBench) note(name string, figure float64) {
	if b.figures[name] == nil {
		b.names = append(b.names, name)
	}
	b.figures[name] = append(b.figures[name], figure)
	fmt.Fprintf(os.Stdout, "%s: %.1f\n", name, figure)
}

func (b *stateBench) notePace(name string, p pace) {
	b.note(name+", records/s", p.Rate)
	b.note(name+", processor µs a record", p.CPU)
}

func (b *stateBench) handler(name string) startFunc {
	return b.transformer("function.command="+b.dir+"/handlers "+name,
		"transform.state.enabled="+strconv.FormatBool(name != "stateless"))
}

func countIs(n int) string { return `"n":"` + strconv.Itoa(n) + `"` }

func (b *stateBench) service(ctx context.Context) error {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(50 * time.Millisecond)
		fmt.Fprint(w, 1)
	}))
	defer service.Close()
	script := filepath.Join(b.top, "internal/dev/bench/handlers/service")
	if _, err := os.Stat(filepath.Join(b.top, "sdk/typescript/dist")); err != nil {
		return fmt.Errorf("build the TypeScript SDK first: %w", err)
	}
	for _, x := range []struct{ language, command string }{
		{"Go", b.dir + "/handlers"},
		{"Python", testPython(b.top) + " " + script + ".py"},
		{"TypeScript", "node " + script + ".mjs"},
	} {
		start := b.transformer("function.command="+x.command+" "+service.URL,
			"function.env.PYTHONPATH="+filepath.Join(b.top, "sdk/python/src"))
		if err := b.withFeed(ctx, start, func(f *feed) error {
			p, err := f.orders(ctx, max(10_000, b.keys/500), func(int) string { return countIs(1) })
			b.notePace("50 ms service, "+x.language, p)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (b *stateBench) counting(ctx context.Context) error {
	for round := range b.rounds {
		var paces [2]pace
		for _, i := range []int{round % 2, 1 - round%2} {
			name := []string{"stateless", "counting"}[i]
			if err := b.withFeed(ctx, b.handler(name), func(f *feed) (err error) {
				paces[i], err = f.orders(ctx, b.keys/50, func(id int) string { return countIs(1 + i*id/customers) })
				return err
			}); err != nil {
				return err
			}
			b.notePace(name+" function", paces[i])
		}
		b.note("**counting, % of the stateless rate**", 100*paces[1].Rate/paces[0].Rate)
	}
	return nil
}

// joined has the figures of one join: for new orders, and for the results that renamed customers cause.
type joined struct {
	orders, renames pace
	peak            int64
}

func (b *stateBench) join(ctx context.Context) error {
	const source = "internal/dev/bench/streams/"
	if err := steps(ctx,
		b.command("mvn", "-q", "-B", "-f", source+"pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+b.dir),
		b.command("javac", "-cp", b.dir+"/*", "-d", b.dir, source+"Join.java"),
	); err != nil {
		return err
	}
	starts := []startFunc{b.kafkaStreams, b.transformer("join.table=orders", "join.customer.table=customers",
		"join.customer.on=customer_id=id", "join.customer.columns=name", "join.customer.missing=drop")}
	for round := range b.rounds {
		var r [2]joined
		for _, i := range []int{round % 2, 1 - round%2} {
			if b.alone && i == 0 {
				continue
			}
			if err := b.withFeed(ctx, starts[i], func(f *feed) error { return r[i].run(ctx, f, b.keys/40) }); err != nil {
				return err
			}
			name := "join in " + []string{"Kafka Streams", "Millrace"}[i]
			b.notePace(name+": new orders", r[i].orders)
			b.notePace(name+": results of renamed customers", r[i].renames)
			b.note(name+": peak memory, MB", float64(r[i].peak)/1e6)
		}
		if b.alone {
			continue
		}
		b.note("**join, % of Kafka Streams: rate of new orders**", 100*r[1].orders.Rate/r[0].orders.Rate)
		b.note("**join, % of Kafka Streams: rate of renamed customers**", 100*r[1].renames.Rate/r[0].renames.Rate)
		b.note("**join, % of Kafka Streams: memory**", 100*float64(r[1].peak)/float64(r[0].peak))
	}
	return nil
}

func (r *joined) run(ctx context.Context, f *feed, orders int) (err error) {
	op, name := "INSERT", "first"
	customer := func(id int) []byte {
		return fmt.Appendf(nil, `{"data":[{"id":"%d","name":"%s%[1]d"}],"database":"shop","es":1,"isDdl":false,`+
			`"mysqlType":{"id":"int","name":"varchar(32)"},"pkNames":["id"],"table":"customers","type":%[3]q}`, id, name, op)
	}
	want := func(id int) string { return `"customer_name":"` + name + strconv.Itoa(id%customers) + `"` }
	if err := f.send(ctx, "customers", 0, customers, customer); err != nil {
		return err
	}
	if r.orders, err = f.orders(ctx, orders, want); err != nil {
		return err
	}
	op, name = "UPDATE", "second"
	if err := f.send(ctx, "customers", 0, customers, customer); err != nil {
		return err
	}
	if r.renames, err = f.receive(ctx, 0, orders, want); err == nil {
		r.peak, _, err = f.usage()
	}
	return err
}

func (b *stateBench) kafkaStreams(ctx context.Context, name string) (*system, error) {
	cmd := exec.CommandContext(ctx, "java", "-Xmx512m", "-XX:+UseParallelGC", "-Djava.io.tmpdir="+b.dir,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", b.dir+":"+b.dir+"/*", "Join", b.brokers, name, b.dir)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &system{name: "Kafka Streams", pid: cmd.Process.Pid, stop: func() error {
		err := cmd.Process.Kill()
		_ = cmd.Wait() // it reports the signal
		return err
	}}, nil
}

// manyKeys fills the changelog of a stopped counting function with keys in random order. The task restores them, and
// then counts every hundredth key again.
func (b *stateBench) manyKeys(ctx context.Context) error {
	const step = 100
	name := fmt.Sprintf("%g million keys", float64(b.keys)/1e6)
	return b.withFeed(ctx, b.handler("counting"), func(f *feed) error {
		var p pace
		count := func(first, last, want int) func(context.Context) error {
			return func(ctx context.Context) error {
				err := f.send(ctx, "orders", first, last, func(id int) []byte {
					return fmt.Appendf(nil, `{"id":%d,"customer_id":%s}`, id, randomKey(id*step))
				})
				if err == nil {
					p, err = f.receive(ctx, first, last, func(int) string { return `"n":` + strconv.Itoa(want) })
				}
				return err
			}
		}
		fill := func(ctx context.Context) error { return f.fillState(ctx, b.keys) }
		connector := "/connectors/" + f.name
		if err := steps(ctx, count(0, 1, 1), f.request("PUT", connector+"/stop", nil, 204), fill,
			f.request("PUT", connector+"/resume", nil, 202), count(0, 1, 8)); err != nil {
			return err
		}
		b.note(name+": **restore, seconds**", 1/p.Rate)
		b.note(name+": restore, processor seconds", p.CPU/1e6)
		err := count(1, b.keys/step, 8)(ctx)
		b.notePace(name+": counting random ones", p)
		peak, _, unknown := f.usage()
		b.note(name+": **peak memory of node and function, MB**", float64(peak)/1e6)
		return errors.Join(err, unknown)
	})
}

// randomKey permutes the numbers, because its factor is odd.
func randomKey(n int) []byte { return strconv.AppendUint(nil, uint64(uint32(n)*2654435761), 10) }

// fillState waits until the function has ended, and gives so many keys the count 7.
func (f *feed) fillState(ctx context.Context, keys int) (err error) {
	for len(childrenOf(f.pid)) > 0 && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	topic, count := keyed.Changelog("connect-"+f.name), keyed.Wrap([]byte("7"), 0)
	msgs := make([]kafka.Message, 0, 50_000)
	for n := 0; n < keys && err == nil; n++ {
		msgs = append(msgs, kafka.Message{Topic: topic, Key: randomKey(n), Value: count})
		if len(msgs) == cap(msgs) || n == keys-1 {
			msgs, err = msgs[:0], errors.Join(f.producer.Send(ctx, msgs), f.producer.Commit(ctx))
		}
	}
	return err
}

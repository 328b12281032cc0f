package connect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// Battery tests a program against the rules that all connectors keep. It drives tasks as the worker does, without a
// cluster.
type Battery struct {
	Command []string
	// Dir to run in.
	Dir string
	Env map[string]string
	// Class to test; empty: all of the program's.
	Class string
	// Config for the tasks.
	Config map[string]string
	// Samples are values of messages for a sink; empty: some JSON objects.
	Samples [][]byte
	// Timeout is for each step of a rule.
	Timeout time.Duration
	Logger  *slog.Logger
}

// Checked is one rule and how a connector kept it.
type Checked struct {
	Class string `json:"class,omitempty"`
	Rule  string `json:"rule"`
	Says  string `json:"says"`
	// Problem is how the connector broke the rule; empty: it did not.
	Problem string `json:"problem,omitempty"`
	// Skipped is why the rule was not checked.
	Skipped string `json:"skipped,omitempty"`
}

// skipped: a rule does not apply.
type skipped string

func (s skipped) Error() string { return string(s) }

type rule struct {
	name, says string
	check      func(*bench, context.Context) error
}

var (
	configRules = []rule{
		{"config", "the given config is valid", (*bench).valid},
		{"missing keys", "a config without a required key is rejected, and the problem names the key", (*bench).missing},
	}
	sourceRules = []rule{
		{"read", "a source task starts and returns records, each with a topic", (*bench).read},
		{"continue", "a task that starts at a stored offset continues with the next record", (*bench).proceed},
		{"kill", "after kill -9, the source continues at the last stored offset", (*bench).killSource},
		{"stop", "a source task stops within 3 seconds, also while nobody reads from it", (*bench).stopSource},
	}
	sinkRules = []rule{
		{"write", "a sink task writes and flushes records", (*bench).write},
		{"repeat", "a sink accepts records again that it has already written", (*bench).repeat},
		{"odd values", "a value that the sink cannot handle is rejected by itself, and the task continues", (*bench).odd},
		{"kill", "after kill -9 between write and flush, a new task accepts the same records", (*bench).killSink},
		{"offsets", "a target that stores consumer offsets returns them after a flush", (*bench).offsets},
		{"stop", "a sink task stops within 3 seconds", (*bench).stopSink},
	}
	programRules = []rule{
		{"end", "the program ends within 5 seconds after its standard input closes", (*bench).input},
	}
)

// bench is a class on test.
type bench struct {
	Battery
	hosts   *Hosts
	program *program
	class   *connectorv1.Class
	plugin  connectors.Plugin
	config  map[string]string
	// seen is what the source gave first.
	seen []step
}

// step is a transaction of a source: its records, and the offsets behind them.
type step struct {
	records []record.Record
	offsets map[string]map[string]any // of all partitions until then
}

// Run checks all rules and reports each as it is done.
func (b Battery) Run(ctx context.Context, report func(Checked)) (kept bool) {
	h := &Hosts{log: b.Logger, running: map[string]*host{}}
	defer h.Close()
	p := &program{path: strings.Join(b.Command, " "), dir: b.Dir, command: b.Command, env: b.Env}
	kept = true
	tell := func(class string, r rule, err error) {
		c := Checked{Class: class, Rule: r.name, Says: r.says}
		if s, ok := errors.AsType[skipped](err); ok {
			c.Skipped = string(s)
		} else if err != nil {
			c.Problem, kept = err.Error(), false
		}
		report(c)
	}
	start, cancel := context.WithTimeout(ctx, b.Timeout)
	_, err := h.ask(start, p)
	cancel()
	if err == nil {
		err = b.described(p)
	}
	tell("", rule{name: "describe", says: "the program starts and describes its connectors"}, err)
	if err != nil {
		return kept
	}
	for _, c := range p.classes {
		if b.Class != "" && c.Name != b.Class {
			continue
		}
		x := &bench{Battery: b, hosts: h, program: p, class: c, plugin: h.class(p, c), config: maps.Clone(b.Config)}
		if x.config == nil {
			x.config = map[string]string{}
		}
		x.config["name"], x.config["connector.class"] = "battery", c.Name
		rules := append(append([]rule(nil), configRules...), sourceRules...)
		if x.plugin.Kind == connectors.KindSink {
			rules = append(append([]rule(nil), configRules...), sinkRules...)
		}
		for _, r := range append(rules, programRules...) {
			bounded, cancel := context.WithTimeout(ctx, 4*b.Timeout)
			err := r.check(x, bounded)
			cancel()
			tell(c.Name, r, err)
			if err != nil && r.name == "config" {
				break // nothing works without
			}
		}
	}
	return kept
}

// described finds what is wrong with the classes of a program.
func (b Battery) described(p *program) error {
	if len(p.classes) == 0 {
		return errors.New("the program has no connectors")
	}
	names := map[string]bool{}
	for _, c := range p.classes {
		switch {
		case c.Name == "" || names[c.Name]:
			return fmt.Errorf("the class name %q is empty or used twice", c.Name)
		case c.Version == "" || c.Doc == "":
			return fmt.Errorf("the class %s needs a version and a doc", c.Name)
		}
		names[c.Name] = true
		spec := declared(c.Config)
		for _, k := range c.Config {
			switch x, ok := spec.Lookup(k.Name); {
			case k.Doc == "":
				return fmt.Errorf("the config key %s of %s has no doc", k.Name, c.Name)
			case !ok && !k.Prefix:
				return fmt.Errorf("the config key %s of %s is invalid: its type is %q, its default %q", k.Name, c.Name, k.Type, k.GetDefaultValue())
			case ok && x.Required && k.DefaultValue != nil:
				return fmt.Errorf("the config key %s of %s is required and has a default", k.Name, c.Name)
			}
		}
	}
	if b.Class != "" && !names[b.Class] {
		return fmt.Errorf("the program has no class %s", b.Class)
	}
	return nil
}

func (x *bench) valid(ctx context.Context) error {
	var out []error
	_, problems := x.plugin.Spec.Parse(x.config)
	if len(problems) == 0 {
		problems = x.plugin.Validate(ctx, x.config)
	}
	for _, p := range problems {
		out = append(out, fmt.Errorf("%s (set it with --config %s=…)", p.Message, p.Key))
	}
	return errors.Join(out...)
}

func (x *bench) missing(ctx context.Context) error {
	required := 0
	for _, k := range x.plugin.Spec.Keys() {
		if !k.Required {
			continue
		}
		required++
		config := maps.Clone(x.config)
		delete(config, k.Name)
		named := false
		for _, p := range x.plugin.Validate(ctx, config) {
			named = named || p.Key == k.Name
		}
		if !named {
			return fmt.Errorf("the connector accepts a config without the required key %s", k.Name)
		}
	}
	if required == 0 {
		return skipped("no key is required")
	}
	return nil
}

func (x *bench) task() connectors.TaskContext {
	return connectors.TaskContext{
		Connector: "battery", Tasks: 1, Epoch: 1, Config: x.config, Logger: x.Logger, Report: func(map[string]string) {},
	}
}

// kill ends the process of the tasks as kill -9 does.
func (x *bench) kill() {
	x.hosts.mu.Lock()
	running := x.hosts.running[x.program.path+"@battery"]
	x.hosts.mu.Unlock()
	if running != nil {
		running.proc.Stop(0)
	}
}

// source opens a task that continues at the offsets.
func (x *bench) source(ctx context.Context, offsets map[string]map[string]any) (connectors.SourceTask, error) {
	task := x.plugin.NewSource()
	bounded, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	err := task.Open(bounded, connectors.SourceContext{
		TaskContext: x.task(),
		Offset: func(_ context.Context, partition map[string]any) (map[string]any, error) {
			return offsets[partitionText(partition)], nil
		},
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the task does not start: %w", err), task.Close())
	}
	return task, nil
}

func partitionText(partition map[string]any) string {
	b, _ := json.Marshal(partition)
	return string(b)
}

// poll returns up to most transactions with records, and fewer if no more come for a while.
func (x *bench) poll(
	ctx context.Context, task connectors.SourceTask, offsets map[string]map[string]any, most int,
) ([]step, error) {
	var out []step
	next := step{offsets: maps.Clone(offsets)}
	if next.offsets == nil {
		next.offsets = map[string]map[string]any{}
	}
	for len(out) < most {
		patience := x.Timeout
		if len(out) > 0 {
			patience = min(patience, 2*time.Second)
		}
		bounded, cancel := context.WithTimeout(ctx, patience)
		b, err := task.Poll(bounded)
		late := bounded.Err() != nil
		cancel()
		if err != nil {
			if late && ctx.Err() == nil {
				return out, nil
			}
			return out, err
		}
		next.records = append(next.records, b.Records...)
		for _, o := range b.Offsets {
			next.offsets[partitionText(o.Partition)] = o.Position
		}
		if b.Durable != nil {
			b.Durable()
		}
		if !b.Within && len(next.records) > 0 {
			out = append(out, next)
			next = step{offsets: maps.Clone(next.offsets)}
		}
	}
	return out, nil
}

// stepsMax is how many transactions are compared.
const stepsMax = 20

func (x *bench) read(ctx context.Context) error {
	task, err := x.source(ctx, nil)
	if err != nil {
		return err
	}
	defer task.Close()
	if x.seen, err = x.poll(ctx, task, nil, stepsMax); err != nil {
		return err
	}
	if len(x.seen) == 0 {
		return fmt.Errorf("the source returned no record within %v: provide data that it can read", x.Timeout)
	}
	last := map[string]map[string]any{}
	for _, s := range x.seen {
		for _, r := range s.records {
			if r.Topic == "" {
				return errors.New("a record has no topic")
			}
		}
		if reflect.DeepEqual(s.offsets, last) {
			return errors.New("the source returned records without a new offset: after a restart, these records would be lost or repeated")
		}
		last = s.offsets
	}
	return nil
}

// after starts a task behind the transaction at, and compares what it reads with what came there before.
func (x *bench) after(ctx context.Context, at int) error {
	if len(x.seen) < at+2 {
		return skipped(fmt.Sprintf("it needs %d transactions, but the source returned %d: provide more data",
			at+2, len(x.seen)))
	}
	task, err := x.source(ctx, x.seen[at].offsets)
	if err != nil {
		return err
	}
	defer task.Close()
	got, err := x.poll(ctx, task, x.seen[at].offsets, 1)
	if err != nil {
		return err
	}
	want := x.seen[at+1].records[0]
	if len(got) == 0 {
		return fmt.Errorf("the source returned no record after the stored offset; expected %s", shown(want))
	}
	if have := got[0].records[0]; !reflect.DeepEqual(have.Key, want.Key) || !reflect.DeepEqual(have.Value, want.Value) {
		return fmt.Errorf("the first record after offset %v is %s, but before the restart it was %s", x.seen[at].offsets, shown(have), shown(want))
	}
	return nil
}

func shown(r record.Record) string {
	text := func(v any) string {
		if b, ok := v.([]byte); ok {
			v = string(b)
		}
		return fmt.Sprintf("%.200v", v)
	}
	return fmt.Sprintf("key %s value %s", text(r.Key), text(r.Value))
}

func (x *bench) proceed(ctx context.Context) error {
	return x.after(ctx, len(x.seen)/2-1+len(x.seen)%2)
}

func (x *bench) killSource(ctx context.Context) error {
	if len(x.seen) == 0 {
		return skipped("the source returned no record")
	}
	task, err := x.source(ctx, nil)
	if err != nil {
		return err
	}
	defer task.Close()
	if _, err := x.poll(ctx, task, nil, 1); err != nil {
		return err
	}
	x.kill()
	return x.after(ctx, 0)
}

func (x *bench) stopSource(ctx context.Context) error {
	task, err := x.source(ctx, nil)
	if err != nil {
		return err
	}
	time.Sleep(min(x.Timeout, 500*time.Millisecond)) // for it to have read ahead
	return x.close(task)
}

// close closes a task, which must end before the worker gives up on it.
func (x *bench) close(task interface{ Close() error }) error {
	began := time.Now()
	if err := task.Close(); err != nil {
		return err
	}
	if took := time.Since(began); took >= stopLimit {
		return fmt.Errorf("the task did not end within %v after stop", stopLimit)
	}
	return nil
}

// sink opens a task.
func (x *bench) sink(ctx context.Context) (connectors.SinkTask, error) {
	task := x.plugin.NewSink()
	bounded, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	err := task.Open(bounded, x.task())
	if l, ok := task.(connectors.Looper); ok && err == nil {
		_, err = l.Begin(bounded, connectors.Input{
			From: map[connectors.TopicPartition]int64{{Topic: "battery"}: 0},
			Refuse: func(_ context.Context, _ record.Record, _ string, cause error) error {
				return cause
			},
		})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the task does not start: %w", err), task.Close())
	}
	return task, nil
}

// records are the samples as the worker would hand them over, from an offset on.
func (x *bench) records(from int64, values ...[]byte) ([]record.Record, error) {
	d, err := convert.NewDecoder(convert.Config{
		Key: convert.JSON, Value: cmp.Or(x.config["value.converter"], x.class.ValueConverter, convert.JSON),
	})
	if err != nil {
		return nil, err
	}
	fold := (&convert.Folder{Rows: x.plugin.Rows}).Fold
	var out []record.Record
	for i, v := range values {
		m := kafka.Fetched{
			Topic: "battery", Offset: from + int64(i), Key: fmt.Appendf(nil, `{"id":%d}`, i+1), Value: v,
			TimestampMS: 1_700_000_000_000,
		}
		at := len(out)
		if out, err = d.Decode(out, m); err != nil {
			return nil, fmt.Errorf("sample %d: %w", i+1, err)
		}
		for n := at; n < len(out) && x.plugin.Rows; n++ {
			if err := fold(&out[n]); err != nil {
				return nil, fmt.Errorf("sample %d: %w", i+1, err)
			}
		}
	}
	return out, nil
}

func (x *bench) samples() [][]byte {
	if len(x.Samples) > 0 {
		return x.Samples
	}
	var out [][]byte
	for i := range 100 {
		out = append(out, fmt.Appendf(nil, `{"id":%d,"name":"name %d"}`, i+1, i+1))
	}
	return out
}

func (x *bench) put(ctx context.Context, task connectors.SinkTask, records []record.Record) error {
	bounded, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	err := task.Put(bounded, records)
	if bounded.Err() != nil {
		return fmt.Errorf("the task did not answer within %v", x.Timeout)
	}
	return err
}

func (x *bench) flush(ctx context.Context, task connectors.SinkTask) error {
	if g, ok := task.(connectors.Gatherer); ok {
		g.Finish()
	}
	bounded, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	err := task.Flush(bounded)
	if bounded.Err() != nil {
		return fmt.Errorf("the task did not flush within %v", x.Timeout)
	}
	if g, ok := task.(connectors.Gatherer); ok && err == nil && len(g.Held()) > 0 {
		return errors.New("the connector still holds records that are not durable after the final flush")
	}
	return err
}

// writes opens a task for each of some times, which writes the samples.
func (x *bench) writes(ctx context.Context, times int) error {
	records, err := x.records(0, x.samples()...)
	if err != nil {
		return err
	}
	task, err := x.sink(ctx)
	if err != nil {
		return err
	}
	defer task.Close()
	for range times {
		if err := x.put(ctx, task, records); err != nil {
			return fmt.Errorf("%w (use --samples to provide suitable values)", err)
		}
		if err := x.flush(ctx, task); err != nil {
			return err
		}
	}
	return nil
}

func (x *bench) write(ctx context.Context) error  { return x.writes(ctx, 1) }
func (x *bench) repeat(ctx context.Context) error { return x.writes(ctx, 2) }

func (x *bench) odd(ctx context.Context) error {
	task, err := x.sink(ctx)
	if err != nil {
		return err
	}
	defer task.Close()
	sample := x.samples()[0]
	for i, v := range [][]byte{nil, []byte(`{}`), []byte(`"text"`), []byte(`[1]`)} {
		records, err := x.records(1000+10*int64(i), sample, v)
		if err != nil {
			continue // the converter rejects it, so the sink never gets it
		}
		switch err := x.put(ctx, task, records); {
		case err == nil:
		case len(connectors.Blamed(err)) > 0:
			for _, b := range connectors.Blamed(err) {
				if b.Index < 0 || b.Index >= len(records) {
					return fmt.Errorf("the sink rejects record %d of %d", b.Index, len(records))
				}
			}
			if err := x.put(ctx, task, records[:1]); err != nil {
				return fmt.Errorf("after the task had rejected a bad record, it failed at a valid record: %w", err)
			}
		default:
			if bytes.Equal(v, nil) {
				v = []byte("null")
			}
			return configdef.Errorf("the value %s fails the whole task (%w): reject only the record, so that %s and the "+
				"dead letter queue work", v, err, configdef.Ref("errors.tolerance"))
		}
	}
	return x.flush(ctx, task)
}

func (x *bench) killSink(ctx context.Context) error {
	records, err := x.records(0, x.samples()...)
	if err != nil {
		return err
	}
	task, err := x.sink(ctx)
	if err != nil {
		return err
	}
	defer task.Close()
	if err := x.put(ctx, task, records); err != nil {
		return err
	}
	x.kill()
	return x.writes(ctx, 1)
}

func (x *bench) offsets(ctx context.Context) error {
	if !x.class.KeepsOffsets {
		return skipped("Millrace stores the offsets of this sink")
	}
	if err := x.writes(ctx, 1); err != nil {
		return err
	}
	task, err := x.sink(ctx)
	if err != nil {
		return err
	}
	defer task.Close()
	d, _ := task.(connectors.Durable)
	tp := connectors.TopicPartition{Topic: "battery"}
	have, err := d.Offsets(ctx, []connectors.TopicPartition{tp})
	if err != nil {
		return err
	}
	if want := int64(len(x.samples())); have[tp] != want {
		return fmt.Errorf("the target's next offset is %d, want %d", have[tp], want)
	}
	return nil
}

func (x *bench) stopSink(ctx context.Context) error {
	task, err := x.sink(ctx)
	if err != nil {
		return err
	}
	return x.close(task)
}

func (x *bench) input(ctx context.Context) error {
	h, release, err := x.hosts.program(ctx, x.program, "end")
	if err != nil {
		return err
	}
	defer release()
	h.proc.CloseInput()
	select {
	case <-h.proc.Done():
		return nil
	case <-time.After(5 * time.Second):
		return errors.New("the program still runs")
	}
}

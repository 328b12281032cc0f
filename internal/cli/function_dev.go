package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/replay"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

// devFlags are what the flags of function dev say.
type devFlags struct {
	topic, from, samples, build string
	pipeline, table, step       string
	rowKey, handler, event      string
	repeatsFailures, savesTests bool
	last                        int
	once, all                   bool
	config, env                 map[string]string
	timeout                     time.Duration
	brokers                     []string
}

// Records that --last may ask for, and that are run again after a change where there is no --last.
const (
	lastMax = 1000
	lastFew = 10
)

func functionDevCommand(c *client) *cobra.Command {
	f := &devFlags{}
	cmd := &cobra.Command{
		Use: "dev [COMMAND]", Args: cobra.MaximumNArgs(1),
		Short: "Run this folder's function on a table, a topic or samples, and show the results",
		Long: "Run the function in this folder on rows of a pipeline's table, on committed records of a\n" +
			"topic, or on a file of values, and show input and output side by side. The command writes\n" +
			"nothing: no output topic, no offsets. When a source file changes, it builds and restarts the\n" +
			"function, and runs the last records again. If that fails, the previous build stays in use.\n" +
			"For functions in Go, Python and TypeScript it finds the build and start commands itself; for\n" +
			"others set --build and COMMAND. Without an installed SDK, it builds the folder as deploy does.\n" +
			"With --failed, it runs the changes on which a pipeline's function has failed, with that\n" +
			"function's settings. The handler's own side effects do happen.",
		Example: "  millrace function dev --pipeline shop --failed --save-test\n" +
			"  millrace function dev --pipeline shop --table customers\n" +
			"  millrace function dev --topic shop.shop.orders --last 5\n" +
			"  millrace function dev --samples samples.jsonl --config column=phone\n" +
			"  millrace function dev --samples samples.jsonl --build 'cargo build' target/debug/mask",
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, c, args) },
	}
	p := cmd.Flags()
	p.StringVar(&f.pipeline, "pipeline", "", "Pipeline whose source has the rows; they pass the earlier steps first.")
	p.StringVar(&f.table, "table", "", "With --pipeline: the table to read, as table or schema.table.")
	p.StringVar(&f.step, "step", "",
		"With --pipeline: the step to replace, as a function's name or 'step 2'. Empty: the pipeline's function.")
	p.BoolVar(&f.repeatsFailures, "failed", false,
		"With --pipeline: run the changes on which the function has failed, instead of a table's first rows.")
	p.StringVar(&f.rowKey, "row-key", "", "With --failed: only the row or transaction with this key, such as id=17.")
	p.BoolVar(&f.savesTests, "save-test", false, "With --failed: save each change as a unit test, and stop as with --once.")
	p.StringVar(&f.handler, "handler", "", "A handler(event, context) to run, such as index.handler. Empty: the deployed one.")
	p.StringVar(&f.event, "event", "", "With --handler: the trigger for which it was written, lambda-kafka or fc-dts.")
	cmd.MarkFlagsRequiredTogether("handler", "event")
	p.StringVar(&f.topic, "topic", "", "Topic to read.")
	p.IntVar(&f.last, "last", lastFew, "Number of existing records to start with; 0: only new records.")
	p.StringVar(&f.from, "from", "", "Start position instead of --last: an offset (0: the oldest record), a time (2026-01-31T12:00:00Z), or an age (2h).")
	p.StringVar(&f.samples, "samples", "", "File with values, one per line, instead of a topic. No cluster is needed.")
	p.StringVar(&f.build, "build", "", "Command that builds the function; also give COMMAND, which starts it.")
	p.StringToStringVar(&f.config, "config", nil, "Settings of the function, as NAME=VALUE.")
	p.StringToStringVar(&f.env, "env", nil, "Environment variables of the function, as NAME=VALUE.")
	p.BoolVar(&f.once, "once", false, "Stop after the existing records, with exit code 1 if one fails.")
	p.BoolVar(&f.all, "all", false, "Also show unchanged fields, and every record of a busy topic.")
	p.DurationVar(&f.timeout, "timeout", 10*time.Second, "Time limit for the function's start and for each batch.")
	p.StringSliceVar(&f.brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	addFlags(p, config.KafkaClient())
	_ = cmd.MarkFlagFilename("samples")
	return cmd
}

// devSession is a function while it is written. It belongs to one goroutine.
type devSession struct {
	*devFlags
	project *project
	screen  *screen
	log     *slog.Logger

	fn     pipe.Function   // nil: there is none that works
	is     string          // its name and version, and since when it works
	recent []kafka.Fetched // what to run again after a change
	keep   int             // how many
	failed int
	// destination is true if the function is a pipeline's target.
	destination bool
	// dir is the current folder.
	dir string
	// process is fn without its trigger, and failures are the inputs of --failed.
	process  *transform.Function
	failures []failure
}

// check refuses flags that do not fit together.
func (f *devFlags) check() error {
	inputs := slices.DeleteFunc([]string{f.pipeline, f.topic, f.samples}, func(s string) bool { return s == "" })
	switch {
	case len(inputs) != 1 || (f.pipeline != "") != (f.table != "" || f.repeatsFailures):
		return fault.New(fault.Invalid,
			"name the input: --pipeline NAME with --table NAME or --failed, --topic NAME, or --samples FILE")
	case !f.repeatsFailures && (f.savesTests || f.rowKey != ""):
		return fault.New(fault.Invalid, "--save-test and --row-key need --failed")
	case f.last < 0 || f.last > lastMax:
		return fault.New(fault.Invalid, "--last must be from 0 to %d; use --from for older records", lastMax)
	case !slices.Contains([]string{"", spec.EventLambda, spec.EventDTS}, f.event):
		return fault.New(fault.Invalid, "--event must be %s or %s", spec.EventLambda, spec.EventDTS)
	}
	return nil
}

func (f *devFlags) run(cmd *cobra.Command, c *client, args []string) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cmd.SetContext(ctx)
	if err := f.check(); err != nil {
		return err
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	f.once = f.once || f.savesTests
	s := &devSession{devFlags: f, dir: dir, keep: max(f.last, lastFew)}
	s.screen = newScreen(cmd.OutOrStdout(), cmd.ErrOrStderr(), c.json, f.all)
	s.log = slog.New(outputOnly{s.screen})
	var in <-chan arrival
	switch {
	case f.repeatsFailures:
		in, err = s.only(nil), s.readFailures(ctx, c)
	case f.samples != "":
		in, err = s.readSamples()
	case f.pipeline != "":
		in, err = s.readTable(ctx, c)
	default:
		in, err = f.tail(cmd, c)
	}
	if err != nil {
		return err
	}
	s.project, err = findProject(ctx, dir, strings.Join(args, " "), f.build, f.handler)
	if err != nil {
		return err
	}
	defer s.project.close()
	defer s.replace(nil, "")
	s.project.also = f.samples
	if f.savesTests {
		if err := s.saveTests(); err != nil {
			return err
		}
	}
	if s.project.isBundled {
		s.screen.note(dim, "installing the SDK and the dependencies outside this folder, as a deployment does")
	}
	return s.loop(ctx, in)
}

// arrival is input, or why there is no more.
type arrival struct {
	records []kafka.Fetched
	err     error
}

func (s *devSession) loop(ctx context.Context, in <-chan arrival) error {
	changed := s.project.watch(ctx)
	s.reload(ctx, nil)
	if s.once && s.fn == nil {
		return errors.New("the function does not work")
	}
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case a, more := <-in:
			switch {
			case a.err != nil && ctx.Err() == nil:
				return a.err
			case more:
				s.take(ctx, a.records)
			case s.once && s.failed > 0:
				return fmt.Errorf("the function failed %d records", s.failed)
			case s.once:
				return nil
			default:
				in = nil // samples come once
			}
		case files := <-changed:
			s.change(ctx, files)
		case <-second.C:
			s.screen.second()
		}
	}
}

// change is what follows when files are others than before.
func (s *devSession) change(ctx context.Context, files []string) {
	if s.samples != "" && slices.Contains(files, s.samples) {
		if _, err := s.readSamples(); err != nil {
			s.screen.note(red, "%v", err)
			return
		}
	}
	if (len(files) > 1 || files[0] != s.samples) && !s.reload(ctx, files) {
		return
	}
	if len(s.recent) > 0 || s.repeatsFailures {
		again := s.recent
		s.recent = nil
		s.take(ctx, again)
	}
}

// readSamples makes records of the file's lines.
func (s *devSession) readSamples() (<-chan arrival, error) {
	text, err := os.ReadFile(s.samples)
	if err != nil {
		return nil, fault.New(fault.Invalid, "--samples: %v", err)
	}
	var all []kafka.Fetched
	n := int64(0)
	for line := range bytes.Lines(text) {
		n++
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			all = append(all, kafka.Fetched{Topic: s.samples, Offset: n, Value: line, TimestampMS: time.Now().UnixMilli()})
		}
	}
	return s.only(all), nil
}

// only returns an input that has these records and no more. All of them run again after a change.
func (s *devSession) only(all []kafka.Fetched) <-chan arrival {
	s.recent, s.keep = all, len(all)
	in := make(chan arrival, 1)
	in <- arrival{records: all}
	close(in)
	return in
}

// reload builds and starts the function as its files are now. When that fails, the one before works on.
func (s *devSession) reload(ctx context.Context, files []string) bool {
	why := ""
	if len(files) > 0 {
		why = strings.Join(files, ", ") + " changed: "
	}
	began := time.Now()
	text, err := s.project.make(ctx)
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		s.broken(why+"the function does not build: "+err.Error(), text)
		return false
	}
	usage := &runner.Usage{}
	env := map[string]string{"PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"} // what it prints is seen at once
	maps.Copy(env, s.project.env)
	maps.Copy(env, s.env)
	process, err := transform.Open(ctx, transform.Options{
		Command: s.project.command(), Dir: s.project.home, Env: env, Config: s.config,
		StartTimeout: s.timeout, BatchTimeout: s.timeout,
		MaxRecords: 1000, MaxCrashes: 1, Connector: "dev", Logger: s.log, Usage: usage, Destination: s.destination,
		AnyKind: true, Event: s.event, OnReport: s.screen.report,
	})
	var fn pipe.Function
	if err == nil {
		fn, err = process.WithTrigger()
	}
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		s.broken(why+"the function does not start", err.Error())
		return false
	}
	s.process, s.screen.codec = process, nil
	if process.TakesSamples() { // only handlers of changes do
		s.screen.codec, _ = change.NewCodec(convert.Config{}) // the default config is valid
	}
	is := usage.Message()
	s.replace(fn, fmt.Sprintf("%s %s of %s", is.Name, is.Version, time.Now().Format(time.TimeOnly)))
	s.project.tidy()
	s.screen.note(green, "%s%s works, after %v", why, s.is, time.Since(began).Round(10*time.Millisecond))
	return true
}

func (s *devSession) broken(what, text string) {
	after := "trying again after the next change of a file"
	if s.fn != nil {
		after = s.is + " stays in use"
	}
	s.screen.note(red, "%s", what)
	s.screen.output(text)
	if !s.once {
		s.screen.note(red, "%s", after)
	}
}

func (s *devSession) replace(fn pipe.Function, is string) {
	if s.fn != nil {
		_ = s.fn.Close()
	}
	s.fn, s.is = fn, is
}

// take runs records through the function and shows them.
func (s *devSession) take(ctx context.Context, in []kafka.Fetched) {
	s.recent = append(s.recent, in...)
	s.recent = s.recent[max(0, len(s.recent)-s.keep):]
	if s.fn == nil {
		return // they are run when it works
	}
	if s.repeatsFailures {
		s.repeatFailures(ctx)
		return
	}
	out, err := pipe.ApplyToRows(ctx, s.fn, in)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		s.replace(nil, "")
		s.broken("the function does not start again", err.Error())
		return
	}
	for i := range in {
		if out[i].Action == pipe.Fail {
			s.failed++
		} else if s.destination || tableevent.Is(&in[i]) {
			out[i] = pipe.Outcome{Action: pipe.Keep}
		}
		s.screen.record(&in[i], &out[i])
	}
}

// tail reads the topic from where the flags say.
func (f *devFlags) tail(cmd *cobra.Command, c *client) (<-chan arrival, error) {
	ctx := cmd.Context()
	k, a, err := c.kafka(cmd, f.brokers)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	from, end, err := (&replay.Request{Topic: f.topic, From: f.from}).Span(ctx, a)
	if err != nil {
		return nil, err
	}
	var first []kafka.Fetched
	if f.from == "" {
		if first, err = f.lastOf(ctx, k, from, end); err != nil {
			return nil, err
		}
		from = end
	}
	in := make(chan arrival)
	go func() {
		defer close(in)
		send := func(a arrival) {
			select {
			case in <- a:
			case <-ctx.Done():
			}
		}
		if len(first) > 0 {
			send(arrival{records: first})
		}
		var err error
		if f.once {
			err = kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, end, func(m kafka.Fetched) error {
				send(arrival{records: []kafka.Fetched{m}})
				return ctx.Err()
			})
		} else {
			err = follow(ctx, k, from, send)
		}
		if err != nil {
			send(arrival{err: err})
		}
	}()
	return in, nil
}

func follow(ctx context.Context, k kafka.Config, from map[kafka.TopicPartition]int64, send func(arrival)) error {
	consumer, err := kafka.NewConsumer(ctx, k, kafka.ConsumerOptions{})
	if err != nil {
		return err
	}
	defer consumer.Close()
	consumer.Assign(from)
	for {
		msgs, err := consumer.Poll(ctx)
		switch {
		case errors.Is(err, kafka.ErrUnavailable): // the consumer waits between its own tries
		case err != nil:
			return err
		case len(msgs) > 0:
			send(arrival{records: msgs})
		}
	}
}

// lastOf returns the last records of all partitions together, by their time.
func (f *devFlags) lastOf(ctx context.Context, k kafka.Config, first, end map[kafka.TopicPartition]int64) ([]kafka.Fetched, error) {
	from := map[kafka.TopicPartition]int64{}
	for tp, at := range end {
		from[tp] = max(first[tp], at-2*int64(f.last)) // each may have a marker of its transaction behind it
	}
	var all []kafka.Fetched
	err := kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, end, func(m kafka.Fetched) error {
		all = append(all, m)
		return nil
	})
	slices.SortStableFunc(all, func(a, b kafka.Fetched) int { return int(a.TimestampMS - b.TimestampMS) })
	return all[max(0, len(all)-f.last):], err
}

// splitCommand splits a command line of a flag or argument.
func splitCommand(line string) ([]string, error) {
	words, err := spec.Split(line)
	if err != nil {
		return nil, fault.New(fault.Invalid, "cannot split the command line %q: %v", line, err)
	}
	return words, nil
}

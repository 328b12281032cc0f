package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/replay"
	"github.com/millrace/millrace/internal/kafka"
)

// errDryRun ends a replay after its count.
var errDryRun = errors.New("the replay is a dry run")

func functionReplayCommand(c *client) *cobra.Command {
	var r replay.Request
	var brokers []string
	var isDryRun bool
	cmd := &cobra.Command{
		Use: "replay NAME --version V --topic T", Short: "Run a version on a topic's records, and write or compare the results", Args: cobra.ExactArgs(1),
		Long: "Run a version of a deployed function on the committed records of a topic. With --to, the\ncommand writes the results to another topic. Otherwise it writes nothing: it compares them\nfield by field with the results of another version, or with --written with the records that\na connector has written. It changes no offsets and no connector.\nThe version runs on this machine, which must have everything that its command needs; the\ncode comes from the cluster. Exit code: 1 if records differ.",
		Example: "  millrace function replay mask --version 3 --topic shop.shop.orders --from 2h\n" +
			"  millrace function replay mask --version 3 --connector mask-orders --written\n" +
			"  millrace function replay mask --version 3 --topic shop.shop.orders --to orders.again",
		RunE: func(cmd *cobra.Command, args []string) error {
			out, err := r.Run(cmd.Context(), replay.Cluster{
				API:   c.api(),
				Kafka: func() (kafka.Config, *kafka.Admin, error) { return c.kafka(cmd, brokers) },
				Log:   slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})),
				Ask: func(calls int64) error {
					const text = "the replay gives up to %d changes to function %s, whose side effects do happen\n"
					if !isDryRun {
						if !c.json {
							fmt.Fprintf(cmd.ErrOrStderr(), text, calls, args[0])
						}
						return nil
					}
					show := func(w io.Writer) { say(w, text+"nothing was sent\n", calls, args[0]) }
					return cmp.Or(c.show(cmd, map[string]int64{"changes": calls}, show), errDryRun)
				},
			}, args[0])
			if errors.Is(err, errDryRun) {
				return nil
			}
			if err != nil {
				return err
			}
			if err := c.show(cmd, out, func(w io.Writer) { printReplay(w, out) }); err != nil {
				return err
			}
			if out.Different > 0 {
				return errors.New("records differ") // exit code 1, as for any difference
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.Version, "version", "", "Version to run. Empty: the current one.")
	f.StringVar(&r.Topic, "topic", "", "Topic with the input records. Empty: that of the function's connector.")
	f.StringVar(&r.From, "from", "", "Start position: an offset, a time (2026-01-31T12:00:00Z), or an age (2h). Empty: the oldest record.")
	f.BoolVar(&r.Diff, "diff", false, "With --to: also compare.")
	f.BoolVar(&r.Written, "written", false, "Compare with the records that --connector has written, as far back as its ledger and the topics go.")
	f.StringVar(&r.Against, "against", "", "Version to compare with. Empty: the current one.")
	f.StringVar(&r.To, "to", "", "Topic to write all results to, even those that the function routes elsewhere. It must not be the input topic.")
	f.StringVar(&r.Connector, "connector", "",
		"Connector whose selection, earlier steps and function.* settings apply. Empty: the one in a pipeline.")
	f.BoolVar(&isDryRun, "dry-run", false, "Only count the changes that the function could get.")
	f.IntVar(&r.Samples, "samples", 20, "Largest number of differences to show.")
	f.StringSliceVar(&brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	addFlags(f, config.KafkaClient())
	return cmd
}

func printReplay(w io.Writer, r *replay.Result) {
	if r.Note != "" {
		say(w, "%s\n", r.Note)
	}
	say(
		w, "%s version %s over %s: %d records, %d dropped, %d failed\n", r.Function, r.Version, r.Topic, r.Records,
		r.Dropped, r.Failed,
	)
	if r.Written > 0 {
		say(w, "%d records written\n", r.Written)
	}
	for _, why := range r.Failures {
		say(w, "%s\n", lines(why, "  "))
	}
	switch {
	case r.Connector != "":
		say(w, "%d records differ from those that connector %s has written\n", r.Different, r.Connector)
		if r.Gone > 0 {
			say(w, "%d transactions were not compared, because some of their records no longer exist\n", r.Gone)
		}
	case r.Against == "":
		return
	default:
		say(w, "%d records differ from the results of version %s\n", r.Different, r.Against)
	}
	if len(r.Fields) > 0 {
		fmt.Fprintln(w, "FIELD\tRECORDS")
	}
	for _, field := range slices.Sorted(maps.Keys(r.Fields)) {
		say(w, "%s\t%d\n", field, r.Fields[field])
	}
	for _, x := range r.Samples {
		say(w, "%s-%d@%d\t%s\t%s → %s\n", x.Topic, x.Partition, x.Offset, x.Field, x.Current, x.Shadow)
	}
}

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	deadletters "github.com/millrace/millrace/internal/kafka/dlq"
)

func newDLQCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "dlq", Short: "Show dead letters (records that failed), and replay them"}
	q := &dlq{client: c}
	cmd.PersistentFlags().StringSliceVar(&q.brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	addFlags(cmd.PersistentFlags(), config.KafkaClient())
	cmd.AddCommand(q.listCommand(), q.showCommand(), q.replayCommand())
	return cmd
}

type dlq struct {
	*client
	brokers []string
}

// selection is which dead letters a command is about.
type selection struct{ deadletters.Selection }

func (s *selection) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.Connector, "connector", "", "Only dead letters of this connector.")
	cmd.Flags().Int32Var(&s.Partition, "partition", -1, "Only this partition of the dead letter topic.")
	cmd.Flags().Int64Var(&s.From, "from", 0, "First offset of that partition.")
	cmd.Flags().Int64Var(&s.To, "to", -1, "Last offset of that partition, inclusive.")
}

func (s *selection) check(cmd *cobra.Command) error {
	if s.Partition < 0 && (cmd.Flags().Changed("from") || cmd.Flags().Changed("to")) {
		return fault.New(fault.Invalid, "--from and --to are offsets of one partition: also set --partition")
	}
	if s.To >= 0 && s.To < s.From {
		return fault.New(fault.Invalid, "--to %d is before --from %d", s.To, s.From)
	}
	return nil
}

// origin says where a dead letter's record was.
func origin(l *deadletters.Letter) string {
	switch {
	case l.Origin == "":
		return "-"
	case l.OriginOffset < 0:
		return "→ " + l.Origin
	}
	return fmt.Sprintf("%s-%d@%d", l.Origin, l.OriginPartition, l.OriginOffset)
}

// topics returns the dead letter topics that connectors name, with the connectors.
func (q *dlq) topics(ctx context.Context) (map[string][]string, error) {
	all, err := q.api().Expanded(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if i := all[name].Info; i != nil && i.Config[config.DeadTopic] != "" {
			out[i.Config[config.DeadTopic]] = append(out[i.Config[config.DeadTopic]], name)
		}
	}
	return out, nil
}

// resolve takes a connector's name for its dead letter topic; anything else is a topic.
func (q *dlq) resolve(ctx context.Context, s *selection) error {
	if len(q.brokers) > 0 {
		return nil // there may be no cluster to ask
	}
	i, err := q.api().Get(ctx, s.Topic)
	switch {
	case fault.KindOf(err) == fault.NotFound:
		topics, err := q.topics(ctx)
		s.Configured = topics[s.Topic] != nil
		return err
	case err != nil:
		return err
	case i.Config[config.DeadTopic] == "":
		return fault.New(fault.NotFound, "connector %s has no dead letter queue: set %s, and errors.tolerance=all", s.Topic, config.DeadTopic)
	}
	s.Configured = true
	s.Connector, s.Topic = cmp.Or(s.Connector, s.Topic), i.Config[config.DeadTopic]
	return nil
}

func (q *dlq) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List dead letter queues with the number of records for each reason", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			topics, err := q.topics(ctx)
			if err != nil {
				return err
			}
			k, a, err := q.kafka(cmd, q.brokers)
			if err != nil {
				return err
			}
			defer a.Close()
			out, notes := []*deadletters.Summary{}, q.notes(ctx)
			for _, topic := range slices.Sorted(maps.Keys(topics)) {
				d, err := deadletters.Summarize(ctx, k, a, topic, notes)
				if err != nil {
					return err
				}
				d.Connectors = topics[topic]
				out = append(out, d)
			}
			return q.show(cmd, out, func(w io.Writer) {
				fmt.Fprintln(w, "TOPIC\tCONNECTOR\tRECORDS\tREPLAYED\tSTAGE\tNEWEST\tREASON")
				for _, d := range out {
					say(w, "%s\t%s\t%d\t%d\t\t\t\n", d.Topic, strings.Join(d.Connectors, ","), d.Records, d.Replayed)
					for _, r := range d.Reasons {
						say(w, "\t%s\t%d\t\t%s\t%s\t%s\n", orDash(r.Connector), r.Records, orDash(r.Stage), stamp(r.NewestMS), r.Reason)
					}
				}
			})
		},
	}
}

// notes is the topic where the cluster notes replays, so that dead letters that were written back no longer count;
// empty: only the brokers are known.
func (q *dlq) notes(ctx context.Context) string {
	if len(q.brokers) > 0 {
		return ""
	}
	info, err := q.api().Cluster(ctx)
	if err != nil {
		return ""
	}
	return info.OffsetsTopic
}

func stamp(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05") }

func (q *dlq) showCommand() *cobra.Command {
	var s selection
	var limit int
	cmd := &cobra.Command{
		Use: "show TOPIC|CONNECTOR", Short: "Show dead letters with their origin, the reason and their content", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.Topic = args[0]
			if err := errors.Join(s.check(cmd), q.resolve(cmd.Context(), &s)); err != nil {
				return err
			}
			k, a, err := q.kafka(cmd, q.brokers)
			if err != nil {
				return err
			}
			defer a.Close()
			out := []map[string]any{}
			var letters []deadletters.Letter
			err = s.Read(cmd.Context(), k, a, func(l deadletters.Letter) error {
				letters = append(letters, l)
				out = append(out, map[string]any{
					"partition": l.Partition, "offset": l.Offset, "timestamp_ms": l.TimestampMS, "origin_topic": l.Origin, "origin_partition": l.OriginPartition,
					"origin_offset": l.OriginOffset, "connector": l.Connector, "task": l.Task, "stage": l.Stage, "reason": l.Reason,
					"key": textOrNil(l.Key), "value": rawOrText(l.Value),
				})
				if len(letters) == limit {
					return deadletters.ErrEnough
				}
				return nil
			})
			if err != nil {
				return err
			}
			return q.show(cmd, out, func(w io.Writer) {
				if len(letters) == 0 {
					fmt.Fprintln(w, "no dead letters")
				}
				for _, l := range letters {
					say(
						w, "%d@%d  %s  %s  %s-%s  %s\n  %s\n  key   %s\n  value %s\n", l.Partition, l.Offset,
						stamp(l.TimestampMS), origin(&l), orDash(l.Connector), orDash(l.Task), orDash(l.Stage),
						cmp.Or(l.Reason, deadletters.ReasonOf("")), shown(l.Key), shown(l.Value),
					)
				}
				if len(letters) == limit {
					say(w, "(the first %d; --limit shows more)\n", limit)
				}
			})
		},
	}
	s.flags(cmd)
	cmd.Flags().IntVar(&limit, "limit", 20, "Largest number of records to show; 0: all.")
	return cmd
}

func (q *dlq) replayCommand() *cobra.Command {
	var s selection
	var all, dry bool
	var target string
	cmd := &cobra.Command{
		Use: "replay TOPIC|CONNECTOR", Short: "Write dead letters back to their original topics",
		Long:    "Write dead letters back to their original topics, or to another topic, without the headers\nabout their failure.\n\nThey stay in the dead letter queue, so a second replay writes them again. All readers of the\ntopic get them, after all newer records: an old change that you replay can therefore\nreplace a newer change of the same key.",
		Example: "  millrace dlq replay orders-dead --all --dry-run\n  millrace dlq replay orders-dead --partition 0 --from 17 --to 20\n  millrace dlq replay orders-dead --all --to-topic orders.retry",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.Topic = args[0]
			if err := s.check(cmd); err != nil {
				return err
			}
			if all == (s.Partition >= 0) {
				return fault.New(fault.Invalid, "choose the dead letters: --all, or --partition with --from and --to")
			}
			if err := q.resolve(cmd.Context(), &s); err != nil {
				return err
			}
			k, a, err := q.kafka(cmd, q.brokers)
			if err != nil {
				return err
			}
			defer a.Close()
			r := &deadletters.Replay{Target: target, Dry: dry, Notes: q.notes(cmd.Context())}
			far := func() string {
				return fmt.Sprintf("%d records read, %d written", r.Looked.Load(), r.Written.Load())
			}
			if err := during(cmd, far, func() error { return r.Run(cmd.Context(), k, a, &s.Selection) }); err != nil {
				return brokenOff(r, err)
			}
			return q.show(cmd, map[string]any{"dry_run": dry, "records": r.Counts}, func(w io.Writer) {
				verb := "replayed"
				if dry {
					verb = "would replay"
				}
				if len(r.Counts) == 0 {
					fmt.Fprintln(w, "nothing to replay")
				}
				for _, t := range slices.Sorted(maps.Keys(r.Counts)) {
					say(w, "%s %d to %s\n", verb, r.Counts[t], t)
				}
			})
		},
	}
	s.flags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "Replay all dead letters of the topic.")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "Only show what would be written.")
	cmd.Flags().StringVar(&target, "to-topic", "", "Topic to write to. Empty: each record's original topic.")
	return cmd
}

// brokenOff says how to go on with a replay that has written a part: all over again it would write that a second time.
func brokenOff(r *deadletters.Replay, err error) error {
	if err == nil || r.Written.Load() == 0 {
		return err
	}
	var rest []string
	left := r.Left()
	for _, p := range slices.Sorted(maps.Keys(left)) {
		rest = append(rest, fmt.Sprintf("--partition %d --from %d --to %d", p, left[p][0], left[p][1]))
	}
	return fmt.Errorf("the replay stopped after %d records were written; to continue, run the command once with each of %s: %w",
		r.Written.Load(), strings.Join(rest, ", "), err)
}

package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka/ledger"
	"github.com/millrace/millrace/internal/verify"
)

func newVerifyCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "verify", Short: "Compare topics with the ledger, and tables with their copies"}
	var brokers []string
	var book string
	topic := &cobra.Command{
		Use: "topic NAME", Short: "Read a topic and compare it with the ledger",
		Long: "Compare a topic's committed records with the ledger, in which sources and functions record\nwhat they write (ledger=true): no record may be missing, repeated, changed or added by\nothers. Exit code: 1 if there are differences, or records that are older than the ledger.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			k, a, err := c.kafka(cmd, brokers)
			if err != nil {
				return err
			}
			_ = a.Close() // the auditor has its own
			audit := ledger.NewAuditor(ledger.AuditOptions{Kafka: k, Ledger: book, Topic: args[0]})
			var r *api.Audit
			far := func() string {
				now := audit.Report()
				return fmt.Sprintf("%d records match the ledger, %d batches remain to be compared", now.Records, now.Pending)
			}
			compare := func() (err error) { r, err = verify.Topic(cmd.Context(), audit); return err }
			if err := during(cmd, far, compare); err != nil {
				return err
			}
			if why := r.Skipped[args[0]]; why != "" {
				return fault.New(fault.Invalid, "topic %s cannot be compared: %s", args[0], why)
			}
			r.Ledger = true
			r.Summarize()
			if err := c.showAudit(cmd, r); err != nil || r.Uncovered == 0 {
				return err
			}
			return fmt.Errorf("%d records were not compared, because they are older than the ledger", r.Uncovered)
		},
	}
	addFlags(topic.Flags(), config.KafkaClient())
	topic.Flags().StringSliceVar(&brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	topic.Flags().StringVar(&book, "ledger", ledger.Topic, "Topic of the ledger.")
	cmd.AddCommand(topic, verifyAuditCommand(c), verifyTableCommand(c))
	return cmd
}

func auditCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "audit NAME", Short: "Show the cluster's latest comparison of a connector's topics with its ledger", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := c.api().Audit(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return c.showAudit(cmd, r)
		},
	}
}

// showAudit prints an audit; differences make it fail.
func (c *client) showAudit(cmd *cobra.Command, r *api.Audit) error {
	err := c.show(cmd, r, func(w io.Writer) {
		say(w, "%s\n", r.Summary)
		if r.Pending+r.Expired+r.Uncovered > 0 {
			say(
				w,
				"not compared: %d remaining batches, %d records deleted before, %d records older than the ledger\n", r.Pending,
				r.Expired, r.Uncovered,
			)
		}
		for _, t := range slices.Sorted(maps.Keys(r.Skipped)) {
			say(w, "not compared: %s: %s\n", t, r.Skipped[t])
		}
		if r.AtUnixMS > 0 {
			say(w, "at %s\n", time.UnixMilli(r.AtUnixMS).Format(time.DateTime))
		}
		if len(r.Differences) > 0 {
			fmt.Fprintln(w, "\nTOPIC PARTITION\tOFFSETS\tRECORDS\tWHAT\tDETAIL")
		}
		for _, d := range r.Differences {
			say(w, "%s-%d\t%d–%d\t%d\t%s\t%s\n", d.Topic, d.Partition, d.FromOffset, d.ToOffset, d.Records, d.Kind, d.Detail)
		}
	})
	if n := r.Missing + r.Extra + r.Changed; err == nil && n > 0 {
		return fmt.Errorf("%d records do not match the ledger", n)
	}
	return err
}

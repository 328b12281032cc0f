package cli

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/connectors/auditsink"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

func verifyAuditCommand(c *client) *cobra.Command {
	var brokers []string
	var table, secret, topic string
	var heads bool
	cmd := &cobra.Command{
		Use: "audit PATH|URL", Short: "Check the hash chains of an audit log",
		Long: "Check the hash chains of an audit log (connector.class=audit) from their first entry to\ntheir last, in a directory or in a database's table. The command reports the first changed,\nremoved or added entry of each chain. It also finds entries that are missing at the end,\nbecause the sink publishes the chains' latest hashes in Kafka. Exit code: 1 if there is a\nproblem.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			given, problems := config.Resolve(map[string]string{"target": args[0], "secret": secret})
			if len(problems) > 0 {
				return fault.New(fault.Invalid, "%v", configdef.AsError(problems))
			}
			o := auditsink.Options{Target: given["target"], Secret: given["secret"], Table: table}
			if heads {
				var err error
				if o.Heads, err = c.auditHeads(cmd, brokers, topic); err != nil {
					return fmt.Errorf("cannot read the published hashes of the chains, which show whether entries at the end are missing (to check without them, set --heads=false): %w", err)
				}
			}
			var seen atomic.Int64
			o.Progress = seen.Store
			var found []*auditsink.Chain
			err := during(cmd, func() string { return fmt.Sprintf("%d entries read", seen.Load()) }, func() (err error) {
				found, err = auditsink.Verify(cmd.Context(), o)
				return err
			})
			if err != nil {
				return err
			}
			return c.showChains(cmd, found, heads)
		},
	}
	addFlags(cmd.Flags(), config.KafkaClient())
	cmd.Flags().StringSliceVar(&brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	cmd.Flags().StringVar(&table, "table", auditsink.DefaultTable, "Table of the log, in a database.")
	cmd.Flags().StringVar(&secret, "secret", "", "Secret of the log, as a reference: ${file:/path:key}, ${env:NAME}.")
	cmd.Flags().BoolVar(&heads, "heads", true, "Compare with the published hashes.")
	cmd.Flags().StringVar(&topic, "offsets-topic", kafka.OffsetsTopic, "Topic with the published hashes.")
	return cmd
}

func (c *client) auditHeads(cmd *cobra.Command, brokers []string, topic string) (map[string]auditsink.Head, error) {
	k, a, err := c.kafka(cmd, brokers)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	notes, err := kafka.ReadNotesOfAll(cmd.Context(), k, a, k.Names.Offsets(topic), auditsink.NoteHead)
	if err != nil {
		return nil, err
	}
	return auditsink.Heads(notes)
}

// showChains prints what was found; a broken chain makes it fail.
func (c *client) showChains(cmd *cobra.Command, found []*auditsink.Chain, heads bool) error {
	if len(found) == 0 {
		return errors.New("no audit log exists there")
	}
	broken := 0
	for _, f := range found {
		if f.Problem != "" {
			broken++
		}
	}
	err := c.show(cmd, found, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC PARTITION\tENTRIES\tUNTIL\tFOUND")
		for _, f := range found {
			what := "whole"
			switch {
			case f.Problem != "" && f.Where != "":
				what = f.Problem + " (" + f.Where + ")"
			case f.Problem != "":
				what = f.Problem
			case heads && f.Published == 0:
				what = "the chain is intact; its latest hash was never published"
			case !heads:
				what = "the chain is intact"
			}
			until := "-"
			if !f.Until.IsZero() {
				until = f.Until.Format(time.DateTime)
			}
			say(w, "%s-%d\t%d\t%s\t%s\n", f.Topic, f.Partition, f.Entries, until, what)
		}
	})
	if err == nil && broken > 0 {
		return fmt.Errorf("%d of %d chains were changed", broken, len(found))
	}
	return err
}

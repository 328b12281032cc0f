package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/kafka/trim"
)

func topicTrimCommand(c *client, brokers *[]string) *cobra.Command {
	var unread bool
	cmd := &cobra.Command{
		Use: "trim TOPIC", Short: "Delete the records that all connectors have processed", Args: cobra.ExactArgs(1),
		Long: `Free disk space: delete the records of a topic that all connectors of this cluster have
processed. Other consumers and later connectors cannot read them any more. Brokers delete
whole files, so the embedded broker keeps up to 100 MB of each partition.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			_, a, err := c.kafka(cmd, *brokers)
			if err != nil {
				return err
			}
			defer a.Close()
			r, err := trim.Topic(cmd.Context(), c.api(), a, args[0], unread)
			if err != nil {
				return err
			}
			return c.show(cmd, r, func(w io.Writer) { say(w, "%s: deleted %d offsets, kept %d\n", r.Topic, r.Deleted, r.Kept) })
		},
	}
	cmd.Flags().BoolVar(&unread, "unread", false, "Also trim a topic that no connector reads.")
	return cmd
}

package cli

import (
	"io"

	"github.com/spf13/cobra"
)

func pipelineAcceptCommand(c *client) *cobra.Command {
	const short = "Let a table continue that a step has suspended after a schema change"
	return &cobra.Command{
		Use: "accept PIPELINE TABLE", Short: short, Args: cobra.ExactArgs(2),
		Long: short + ". The steps stay as they are, so first check in millrace pipeline status that the change hides " +
			"nothing from them. A later change of the schema holds the table again. If you accept a protected " +
			"value in another column, that column may have such values from then on.",
		RunE: func(cmd *cobra.Command, args []string) error {
			accepted, err := c.api().AcceptTable(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			return c.show(cmd, accepted, func(w io.Writer) {
				say(w, "table %s continues; you have accepted this:\n", accepted.Table)
				for _, issue := range accepted.Issues {
					say(w, "  %s\n", issue)
				}
			})
		},
	}
}

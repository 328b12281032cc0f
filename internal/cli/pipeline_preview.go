package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func newPipelinePreviewCommand(c *client) *cobra.Command {
	var in api.PreviewRequest
	var file string
	cmd := &cobra.Command{
		Use: "preview {NAME | -f FILE} [TABLE]", Args: cobra.MaximumNArgs(2),
		Short: "Show real rows before and after each step; nothing is written",
		Long: `Read the first rows of a pipeline's tables, and show the results of each step. Without TABLE,
the command shows the tables that have steps. It calls the functions of steps, but no target.
It needs the role admin, because it shows the rows before any mask. Exit code: 1 if a step
fails for a row.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" && len(args) == 0 || file != "" && len(args) == 2 {
				return fault.New(fault.Invalid, "give either the name of a pipeline or --file, and optionally a table")
			}
			if file == "" {
				in.Pipeline, args = args[0], args[1:]
			} else {
				spec, _, err := readPipeline(cmd.InOrStdin(), file)
				if err != nil {
					return err
				}
				in.Spec = &spec
			}
			in.Table = strings.Join(args, "")
			preview, err := c.api().PreviewPipeline(cmd.Context(), in)
			if err != nil {
				return err
			}
			if err := c.show(cmd, preview, func(w io.Writer) { printPreview(w, preview) }); err != nil {
				return err
			}
			return previewFailure(preview)
		},
	}
	f := cmd.Flags()
	f.StringVarP(&file, "file", "f", "", "Pipeline file in YAML or JSON; - reads standard input.")
	f.StringVar(&in.Target, "target", "", "Show only the way to this target. Default: all.")
	f.IntVar(&in.Rows, "rows", 3, "Number of rows to read from each table.")
	return cmd
}

func printPreview(w io.Writer, preview *api.PipelinePreview) {
	for i, t := range preview.Tables {
		if i > 0 {
			say(w, "\n")
		}
		say(w, "%s from %s to %s\n", t.Table, t.Source, strings.Join(t.Targets, ", "))
		for _, stage := range t.Stages {
			say(w, "  %s\n", strings.TrimSuffix(stage.Step+": "+strings.Join(strings.Fields(stage.About), " "), ": "))
			if len(stage.Rows) == 0 {
				say(w, "    no rows\n")
			}
			for _, row := range stage.Rows {
				say(w, "    %s\n", describePreviewRow(row, t.Table, stage.Step == api.RoleSource))
			}
		}
	}
	for _, remark := range preview.Remarks {
		say(w, "\n%s\n", remark)
	}
}

func describePreviewRow(row api.PreviewRow, table string, atSource bool) string {
	text := string(row.Row)
	switch {
	case row.Action == "keep":
		text = "unchanged"
	case row.Action == "drop":
		text = "dropped"
	case row.Action == "fail":
		text = "fails: " + row.Reason
	case row.Table != table && !atSource:
		text = row.Table + " " + text
	}
	if row.Number == 0 {
		return text
	}
	return fmt.Sprint(row.Number, "  ", text)
}

// previewFailure returns an error if a step has failed for a row.
func previewFailure(preview *api.PipelinePreview) error {
	for _, t := range preview.Tables {
		for _, stage := range t.Stages {
			for _, row := range stage.Rows {
				if row.Action == "fail" {
					return fmt.Errorf("%s fails for a row of table %s", stage.Step, t.Table)
				}
			}
		}
	}
	return nil
}

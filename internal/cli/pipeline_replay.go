package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/rewind"
)

func pipelineReplayCommand(c *client) *cobra.Command {
	var in api.ReplayRequest
	cmd := &cobra.Command{
		Use: "replay PIPELINE TARGET --since TIME", Args: cobra.ExactArgs(2),
		Short: "Send a target of events its changes since a time again",
		Long: "Send a target of events its changes since a time again, with their original ids. Its new\n" +
			"changes follow afterwards, and other targets get nothing. If some of the changes are not\n" +
			"available, the command names the earliest possible time, and sends nothing.",
		Example: "  millrace pipeline replay shop billing --since 2h --dry-run\n" +
			"  millrace pipeline replay shop billing --since 2026-01-31T12:00:00Z",
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Target = args[1]
			out, err := c.api().ReplayPipeline(cmd.Context(), args[0], in)
			if err != nil {
				return explainReplayFailure(err, in)
			}
			return c.show(cmd, out, func(w io.Writer) { showPipelineReplay(w, args[0], out, in.DryRun) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&in.Since, "since", "", "Start: a time (2026-01-31T12:00:00Z), or an age (2h).")
	f.BoolVar(&in.DryRun, "dry-run", false, "Only describe the replay.")
	f.BoolVar(&in.Partial, "partial", false, "Begin at the earliest possible time if --since is before it.")
	f.BoolVar(&in.AcrossEdits, "across-edits", false, "Also send changes from before a new filter or function.")
	_ = cmd.MarkFlagRequired("since")
	return cmd
}

// explainReplayFailure adds advice unless the error is a refusal. The leader may have stored the
// replay before its response was lost.
func explainReplayFailure(err error, in api.ReplayRequest) error {
	if kind := fault.KindOf(err); in.DryRun || kind != fault.Internal && kind != fault.Unavailable {
		return err
	}
	return fmt.Errorf("%w\nThe outcome is unknown: the replay may have begun, and then continues by itself. "+
		"millrace cluster history lists each replay that has begun. Repeating the command loses nothing, "+
		"but may send the changes once more", err)
}

func showPipelineReplay(w io.Writer, pipeline string, r *api.Replay, dryRun bool) {
	if r.Gap != "" {
		say(w, "%s\n", r.Gap)
	}
	verb, next := "gets", shell.Command("millrace pipeline wait", pipeline)+" waits for the end"
	if dryRun {
		verb, next = "would get", "nothing was sent"
	}
	say(w, "target %s %s its changes since %s again (%s); %s\n",
		r.Target, verb, rewind.FormatTime(r.SinceUnixMS), r.Amount, next)
	for _, note := range r.Notes {
		say(w, "%s\n", note)
	}
}

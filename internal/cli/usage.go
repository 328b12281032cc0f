package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
)

// execute runs the command line, and returns every usage error as fault.Invalid. Cobra returns most
// of them as plain errors, and answers an unknown subcommand with help and no error.
func execute(ctx context.Context, root *cobra.Command) error {
	var started bool
	var misuse error
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	eachCommand(root, func(cmd *cobra.Command) {
		if run := cmd.RunE; run != nil {
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				started = true
				return run(cmd, args)
			}
		}
		if validate := cmd.Args; validate != nil {
			cmd.Args = func(cmd *cobra.Command, args []string) error {
				err := validate(cmd, args)
				if _, wanted, ok := strings.Cut(cmd.Use, " "); ok && err != nil && len(args) == 0 {
					return fmt.Errorf("%s needs %s", cmd.Name(), wanted)
				}
				return err
			}
		}
		if cmd.Name() == "help" {
			cmd.Args = func(_ *cobra.Command, args []string) error {
				topic, rest, _ := root.Find(args)
				return unknownSubcommand(topic, rest)
			}
		}
	})
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if misuse = unknownSubcommand(cmd, cmd.Flags().Args()); misuse == nil {
			showHelp(cmd, args)
		}
	})
	cmd, err := root.ExecuteContextC(ctx)
	helped, _ := cmd.Flags().GetBool("help")
	switch {
	case misuse != nil:
		return misuse
	case err != nil && !started && fault.KindOf(err) == fault.Internal:
		line := strings.Join(strings.Fields(err.Error()), " ")
		return fault.New(fault.Invalid, "%s; see %s --help", line, cmd.CommandPath())
	case err == nil && !cmd.Runnable() && cmd.HasParent() && !helped:
		return fault.New(fault.Invalid, "%s needs one of the commands above", cmd.CommandPath())
	}
	return err
}

// unknownSubcommand returns an error if a group of commands has arguments left.
func unknownSubcommand(group *cobra.Command, rest []string) error {
	if group.Runnable() || len(rest) == 0 {
		return nil
	}
	group.SuggestionsMinimumDistance = 2
	hint := "see " + group.CommandPath() + " --help"
	if like := group.SuggestionsFor(rest[0]); len(like) > 0 {
		hint = "did you mean " + strings.Join(like, " or ") + "?"
	}
	return fault.New(fault.Invalid, "unknown command %q for %q; %s", rest[0], group.CommandPath(), hint)
}

func eachCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		eachCommand(sub, visit)
	}
}

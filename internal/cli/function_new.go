package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/scaffold"
	"github.com/millrace/millrace/sdk"
)

func functionNewCommand(c *client) *cobra.Command {
	o := scaffold.Options{Sources: sdk.Files}
	cmd := &cobra.Command{
		Use: "new NAME", Short: "Create the project of a new function", Args: cobra.ExactArgs(1),
		Long:    "Create the project of a new function: a handler that masks a column, its unit test, samples\nfor millrace function test, and a README with the next steps. The command installs and runs\nnothing. The project has a copy of the SDK in its folder millrace-sdk; with --sdk it uses that\nof Millrace's sources.",
		Example: "  millrace function new --lang python mask-emails\n  millrace function new --lang go --sdk ~/src/millrace/sdk mask-emails",
		RunE: func(cmd *cobra.Command, args []string) error {
			o := o
			o.Name = args[0]
			if !slices.Contains(scaffold.Languages(), o.Language) {
				return fault.New(fault.Invalid, "--lang %q is unknown: there are templates for %s; docs/guides/functions.md explains how to use other languages", o.Language, strings.Join(scaffold.Languages(), ", "))
			}
			return c.makeProject(cmd, o)
		},
	}
	cmd.Flags().StringVar(&o.Language, "lang", "", "Language: "+strings.Join(scaffold.Languages(), ", ")+".")
	cmd.Flags().StringVar(&o.Dir, "dir", "", "Folder to create. Empty: the function's name.")
	cmd.Flags().StringVar(&o.SDK, "sdk", "", "The folder sdk of Millrace's sources, to use it instead of a copy (MILLRACE_SDK).")
	_ = cmd.RegisterFlagCompletionFunc("lang", cobra.FixedCompletions(scaffold.Languages(), cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.MarkFlagRequired("lang")
	return cmd
}

// makeProject writes a project and lists its files.
func (c *client) makeProject(cmd *cobra.Command, o scaffold.Options) error {
	if o.Dir == "" {
		o.Dir = o.Name
	}
	if o.SDK == "" {
		o.SDK = os.Getenv("MILLRACE_SDK")
	}
	files, err := scaffold.New(o)
	if err != nil {
		return err
	}
	for i, f := range files {
		files[i] = filepath.Join(o.Dir, f)
	}
	return c.show(cmd, files, func(w io.Writer) {
		for _, f := range files {
			fmt.Fprintln(w, f)
		}
		say(w, "\nNext steps: see %s.\n", filepath.Join(o.Dir, "README.md"))
	})
}

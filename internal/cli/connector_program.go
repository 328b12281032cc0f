package cli

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/scaffold"
	"github.com/millrace/millrace/sdk"
	"github.com/millrace/millrace/worker/connect"
)

func connectorNewCommand(c *client) *cobra.Command {
	o := scaffold.Options{Connector: "source", Sources: sdk.Files}
	languages := strings.Join(scaffold.ConnectorLanguages(), ", ")
	cmd := &cobra.Command{
		Use: "new NAME", Short: "Create the project of a new connector", Args: cobra.ExactArgs(1),
		Long:    "Create the project of a new connector: a program with a small source or sink, its unit test,\nand a README with the next steps. The command installs and runs nothing. The\nproject has a copy of the SDK in its folder millrace-sdk; with --sdk it uses that of Millrace's\nsources.",
		Example: "  millrace connector new --lang go tides\n  millrace connector new --lang python --kind sink lamp",
		RunE: func(cmd *cobra.Command, args []string) error {
			o := o
			o.Name = args[0]
			if !slices.Contains(scaffold.ConnectorLanguages(), o.Language) {
				return fault.New(fault.Invalid, "--lang %q is unknown: there are templates for %s; docs/guides/connector-programs.md explains how to use other languages", o.Language, languages)
			}
			if o.Connector != "source" && o.Connector != "sink" {
				return fault.New(fault.Invalid, "--kind %q must be source or sink", o.Connector)
			}
			return c.makeProject(cmd, o)
		},
	}
	cmd.Flags().StringVar(&o.Language, "lang", "", "Language: "+languages+".")
	cmd.Flags().StringVar(&o.Connector, "kind", o.Connector, "Kind of connector: source or sink.")
	cmd.Flags().StringVar(&o.Dir, "dir", "", "Folder to create. Empty: the connector's name.")
	cmd.Flags().StringVar(&o.SDK, "sdk", "", "The folder sdk of Millrace's sources, to use it instead of a copy (MILLRACE_SDK).")
	_ = cmd.RegisterFlagCompletionFunc("lang", cobra.FixedCompletions(scaffold.ConnectorLanguages(),
		cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions([]string{"source", "sink"},
		cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.MarkFlagRequired("lang")
	return cmd
}

func connectorTestCommand(c *client) *cobra.Command {
	b := connect.Battery{}
	samples, verbose := "", false
	cmd := &cobra.Command{
		Use: "test COMMAND", Short: "Test a connector program", Args: cobra.ExactArgs(1),
		Long:    "Test whether the connectors of a program, in any language, follow the rules for connectors.\nThe command starts and kills the program as a node does, and needs no cluster. The connectors\nread and write real data, so use --config to give them a test system.\nExit code: 0 if the connectors follow all rules, 1 if one breaks a rule.",
		Example: "  millrace connector test ./millrace-tides --config topic=tides\n  millrace connector test '.venv/bin/python lamp.py' --config url=http://localhost:9000 --samples orders.jsonl",
		RunE: func(cmd *cobra.Command, args []string) error {
			b := b
			var err error
			if b.Command, err = spec.Split(args[0]); err != nil || len(b.Command) == 0 {
				return fault.New(fault.Invalid, "cannot split the command line %q: %v", args[0], err)
			}
			if b.Dir, err = os.Getwd(); err != nil { // so that ./program and its files are found
				return err
			}
			b.Logger = slog.New(slog.DiscardHandler)
			if verbose {
				b.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			}
			if samples != "" {
				text, err := os.ReadFile(samples)
				if err != nil {
					return fault.New(fault.Invalid, "--samples: %v", err)
				}
				for line := range bytes.Lines(text) {
					if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
						b.Samples = append(b.Samples, line)
					}
				}
			}
			var list []connect.Checked
			kept := b.Run(cmd.Context(), func(r connect.Checked) { list = append(list, r) })
			if err := c.show(cmd, list, func(w io.Writer) {
				for _, r := range list {
					name := strings.TrimSpace(r.Class + " " + r.Rule)
					switch {
					case r.Skipped != "":
						say(w, "skip\t%s\t%s\n", name, r.Skipped)
					case r.Problem == "":
						say(w, "ok\t%s\t%s\n", name, r.Says)
					default:
						say(w, "BROKEN\t%s\t%s\n", name, r.Says)
						for line := range strings.Lines(r.Problem) {
							say(w, "\t\t%s\n", strings.TrimSpace(line))
						}
					}
				}
			}); err != nil {
				return err
			}
			if !kept {
				return errors.New("the program or its --config fails the checks marked BROKEN")
			}
			return nil
		},
	}
	cmd.Flags().StringToStringVar(&b.Config, "config", nil, "Config of the connector, as KEY=VALUE.")
	cmd.Flags().StringToStringVar(&b.Env, "env", nil, "Environment variables of the program, as NAME=VALUE.")
	cmd.Flags().StringVar(&b.Class, "class", "", "Connector class to test. Empty: all of the program's.")
	cmd.Flags().StringVar(&samples, "samples", "", "File with values for a sink, one per line. Empty: JSON objects with id and name.")
	cmd.Flags().DurationVar(&b.Timeout, "timeout", 10*time.Second, "Time limit for the start and for each call.")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "Show the program's own output.")
	return cmd
}

package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
)

func validateCommand(c *client) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "validate [NAME] [key=value…]", Short: "Check a config without creating anything",
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := readDefinition(cmd.InOrStdin(), file, args)
			if err != nil {
				return err
			}
			list, err := c.problems(cmd.Context(), d.name, d.config)
			if err != nil {
				return err
			}
			for _, notice := range config.IgnoredNotices(d.config) {
				say(cmd.ErrOrStderr(), "%s\n", notice)
			}
			err = c.show(cmd, list, func(w io.Writer) {
				for _, p := range list {
					say(w, "%s\t%s\n", p.Key, lines(p.Message, "\t"))
				}
				if len(list) == 0 {
					fmt.Fprintln(w, "the config is valid")
				}
			})
			if err == nil && len(list) > 0 {
				return fault.New(fault.Invalid, "%d problem(s)", len(list))
			}
			return err
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", fileHelp)
	return cmd
}

func diffCommand(c *client) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "diff NAME [key=value…]", Short: "Show how a file would change a connector's config, without secrets", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := readDefinition(cmd.InOrStdin(), file, args)
			if err != nil {
				return err
			}
			i, err := c.api().Get(cmd.Context(), d.name)
			if err != nil {
				return err
			}
			if err := whole(i); err != nil {
				return err
			}
			list := config.Diff(withName(i.Config, d.name), withName(d.config, d.name))
			return c.show(cmd, list, func(w io.Writer) {
				showChanges(w, list)
				if len(list) == 0 {
					fmt.Fprintln(w, "no difference")
				}
			})
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", fileHelp)
	_ = cmd.MarkFlagRequired("file")
	return cmd
}

func editCommand(c *client) *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "edit NAME", Short: "Edit a connector's config in $EDITOR and apply the changed keys", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			i, err := c.api().Get(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			before := withName(i.Config, args[0])
			file, after, err := edited(cmd, before)
			if err != nil {
				return err
			}
			if err := c.patch(cmd, args[0], before, after, dry); err != nil {
				return fmt.Errorf("%w; your text is in %s", err, file)
			}
			return os.Remove(file)
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "Only validate the config, and show what would change.")
	return cmd
}

// edited lets the user edit a config and returns what it became, and the file that it is in: for its owner only, as it may hold secrets.
func edited(cmd *cobra.Command, before map[string]string) (file string, after map[string]string, err error) {
	text, err := yaml.Marshal(before)
	if err != nil {
		return "", nil, err
	}
	f, err := os.CreateTemp("", "millrace-*.yaml")
	if err != nil {
		return "", nil, err
	}
	_, err = fmt.Fprintf(f, "# Config of connector %s. Deleted keys are removed from the config. Save and quit to apply.\n%s", before["name"], text)
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return "", nil, err
	}
	editor := envOr("VISUAL", envOr("EDITOR", "vi"))
	run := exec.CommandContext(cmd.Context(), "sh", "-c", editor+` "$1"`, "sh", f.Name()) //nolint:gosec // the user's own command
	run.Stdin, run.Stdout, run.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	if err := run.Run(); err != nil {
		return "", nil, fault.New(fault.Invalid, "the editor %q ended with %v; nothing was changed, and your text is in %s. To use another editor, set EDITOR", editor, err, f.Name())
	}
	d, err := readDefinition(nil, f.Name(), nil)
	if err != nil {
		return "", nil, err
	}
	return f.Name(), d.config, nil
}

// patch checks a config, shows what it changes, and sends only that: keys that others change meanwhile stay theirs.
func (c *client) patch(cmd *cobra.Command, name string, before, after map[string]string, dry bool) error {
	list := config.Diff(before, after)
	if len(list) == 0 {
		return c.show(cmd, list, func(w io.Writer) { fmt.Fprintln(w, "nothing was changed") })
	}
	bad, err := c.problems(cmd.Context(), name, after)
	if err != nil {
		return err
	}
	if len(bad) > 0 {
		return c.refuse(cmd.ErrOrStderr(), bad)
	}
	if !dry {
		patch := map[string]*string{}
		for _, x := range list {
			patch[x.Key] = nil
			if v, ok := after[x.Key]; ok {
				patch[x.Key] = &v
			}
		}
		if _, err := c.api().PatchConfig(cmd.Context(), name, patch); err != nil {
			return err
		}
	}
	return c.show(cmd, list, func(w io.Writer) { showChanges(w, list) })
}

func offsetsCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "offsets", Short: "Show, change or delete a connector's offsets"}
	get := &cobra.Command{
		Use: "get NAME", Short: "Print a connector's offsets as JSON, in the format of set",
		Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
			raw, err := c.api().OffsetsJSON(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			var b bytes.Buffer
			if err := json.Indent(&b, raw, "", "  "); err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), b.String())
			return nil
		},
	}
	var file string
	var dry bool
	set := &cobra.Command{
		Use: "set NAME -f FILE", Short: "Change offsets of a stopped connector", Args: cobra.ExactArgs(1),
		Long: "Change offsets of a stopped connector (millrace connector stop NAME). Partitions that are\nnot in the file keep their offsets; an offset of null deletes it.",
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := os.ReadFile(file)
			if err != nil {
				return fault.New(fault.Invalid, "cannot read offsets: %v", err)
			}
			if !json.Valid(b) {
				return fault.New(fault.Invalid, "%s is not JSON; `millrace connector offsets get %s` shows the format",
					file, shell.Word(args[0]))
			}
			if dry {
				return c.wouldMove(cmd, args[0], b)
			}
			m, err := c.api().AlterOffsetsJSON(cmd.Context(), args[0], b)
			if err != nil {
				return c.stopFirst(cmd.Context(), args[0], err)
			}
			return c.show(cmd, m, func(w io.Writer) { say(w, "%s\n", m.Message) })
		},
	}
	set.Flags().StringVarP(&file, "file", "f", "", "JSON file with the offsets.")
	_ = set.MarkFlagRequired("file")
	reset := &cobra.Command{Use: "reset NAME", Short: "Delete all offsets of a stopped connector, so that it starts again", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
		if dry {
			return c.wouldMove(cmd, args[0], nil)
		}
		m, err := c.api().ResetOffsets(cmd.Context(), args[0])
		if err != nil {
			return c.stopFirst(cmd.Context(), args[0], err)
		}
		return c.show(cmd, m, func(w io.Writer) { say(w, "%s\n", m.Message) })
	}}
	for _, sub := range []*cobra.Command{set, reset} {
		sub.Flags().BoolVar(&dry, "dry-run", false, "Only show which offsets would change.")
	}
	cmd.AddCommand(get, set, reset)
	completeNames(c, cmd)
	return cmd
}

// movedOffset is what becomes of a partition's offset; null: there is none.
type movedOffset struct {
	Partition map[string]any `json:"partition"`
	From      map[string]any `json:"from"`
	To        map[string]any `json:"to"`
}

// wouldMove shows what setting offsets would change; none given: what forgetting all would.
func (c *client) wouldMove(cmd *cobra.Command, name string, given []byte) error {
	var now, then api.Offsets
	raw, err := c.api().OffsetsJSON(cmd.Context(), name)
	if err != nil {
		return err
	}
	if err := exactly(raw, &now); err != nil {
		return err
	}
	if given == nil {
		for _, o := range now.Offsets {
			then.Offsets = append(then.Offsets, api.Offset{Partition: o.Partition})
		}
	} else if err := exactly(given, &then); err != nil {
		return fault.New(fault.Invalid, "the file does not have the format of `millrace connector offsets get %s`: %v",
			shell.Word(name), err)
	}
	list := []movedOffset{}
	for _, o := range then.Offsets {
		m := movedOffset{Partition: o.Partition, To: o.Offset}
		for _, before := range now.Offsets {
			if asJSON(before.Partition) == asJSON(o.Partition) {
				m.From = before.Offset
			}
		}
		if asJSON(m.From) != asJSON(m.To) {
			list = append(list, m)
		}
	}
	s, err := c.api().Status(cmd.Context(), name)
	if err != nil {
		return err
	}
	err = c.show(cmd, list, func(w io.Writer) {
		for _, m := range list {
			say(w, "%s: %s → %s\n", asJSON(m.Partition), asJSON(m.From), asJSON(m.To))
		}
		if len(list) == 0 {
			fmt.Fprintln(w, "nothing would change")
		}
	})
	if err == nil && s.Connector.State != "STOPPED" {
		return fault.New(fault.Invalid, "connector %s is %s: stop it first (millrace connector stop %s)", name,
			s.Connector.State, shell.Word(name))
	}
	return err
}

// exactly reads JSON with its numbers as they are: positions are beyond what a float holds.
func exactly(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(v)
}

func asJSON(v map[string]any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// completeNames lets the shell complete the connector's name of all commands below cmd that take one.
func completeNames(c *client, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		if _, rest, ok := strings.Cut(sub.Use, " "); !ok || !strings.HasPrefix(rest, "NAME") {
			continue
		}
		sub.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
			defer cancel()
			// Only here are the flags known: cobra's own command for completion takes none.
			if err := c.reach.complete(); err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			names, err := c.api().Connectors(ctx)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			slices.Sort(names)
			return names, cobra.ShellCompDirectiveNoFileComp
		}
	}
}

// stopFirst gives the way out by a command where Kafka Connect's message gives one by REST.
func (c *client) stopFirst(ctx context.Context, name string, err error) error {
	if fault.KindOf(err) != fault.Invalid {
		return err
	}
	if s, unknown := c.api().Status(ctx, name); unknown != nil || s.Connector.State == "STOPPED" {
		return err
	}
	return fault.New(fault.Invalid, "the offsets of %s can only change while it is STOPPED: first run %s",
		name, shell.Command("millrace connector stop", name))
}

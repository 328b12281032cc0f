package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// unbuilt and uncommitted are what Version and Commit are where no build has set them.
const unbuilt, uncommitted = "dev", "unknown"

// Version and Commit are set by the build. go install sets none, and Go has noted what it was told to install.
var (
	Version = unbuilt
	Commit  = uncommitted
)

func init() {
	if info, ok := debug.ReadBuildInfo(); ok {
		Version, Commit = installed(info, Version, Commit)
	}
}

// module is the path of this module.
const module = "github.com/millrace/millrace"

// installed returns version and commit as Go has noted them, where they are not set. In a program with connectors of
// its own, this module is one of the dependencies, and the commit is that of another repository.
func installed(info *debug.BuildInfo, version, commit string) (string, string) {
	in := info.Main.Version
	for _, d := range info.Deps {
		if d.Path == module {
			if in = d.Version; d.Replace != nil { // by a working copy, mostly
				in = d.Replace.Version
			}
			commit = "with connectors of " + info.Main.Path
		}
	}
	if v := strings.TrimPrefix(in, "v"); version == unbuilt && v != "" && v != "(devel)" {
		version = v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && commit == uncommitted {
			commit = s.Value
		}
	}
	if match := pseudoVersion.FindStringSubmatch(in); match != nil && commit == uncommitted {
		commit = match[1]
	}
	return version, commit
}

// pseudoVersion matches the version that Go gives to a commit without a tag, and captures the commit.
var pseudoVersion = regexp.MustCompile(`\d{14}-([0-9a-f]{12})$`)

// Main runs the command line and returns the exit code.
func Main(args []string, in io.Reader, out, errOut io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	if err := execute(context.Background(), root); err != nil {
		if !errors.Is(err, context.Canceled) {
			say(errOut, "millrace: %s\n", lines(err.Error(), ""))
		}
		if _, ok := errors.AsType[*fault.Error](err); !ok {
			return 1
		}
		return fault.Exit(err)
	}
	return 0
}

// Command is the command line as a whole, for the reference that is made of it.
func Command() *cobra.Command { return newRoot() }

const about = `A pipeline copies the tables of a source to its targets, and keeps the copies equal. Its
steps, such as your functions, change the rows on the way.

  millrace node                                run a node; without flags, a complete system
  millrace function new --lang python mask     start a function
  millrace function deploy mask --dir mask     build and upload it
  millrace pipeline create shop --from URL --to URL --function mask
  millrace pipeline status shop                show each table's state, lag and comparison`

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:          "millrace",
		Short:        "Copy databases through your functions, and keep the copies equal",
		Long:         about,
		SilenceUsage: true, SilenceErrors: true,
	}
	root.Version = Version + " (" + Commit + ")"
	root.SetHelpFunc(showHelp)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fault.New(fault.Invalid, "%v; see %s --help", err, cmd.CommandPath())
	})
	c := &client{reach: reach{whose: "REST"}}
	const here = "http://127.0.0.1:8083"
	root.PersistentFlags().StringVar(&c.url, "url", envOr("MILLRACE_URL", here), "REST address of a node (MILLRACE_URL).")
	root.PersistentFlags().Lookup("url").DefValue = here // what help shows: the environment's may have a login in it
	c.reach.flags(root.PersistentFlags())
	root.PersistentPreRunE = func(*cobra.Command, []string) error {
		if err := c.reach.complete(); err != nil {
			return err
		}
		_, err := c.reach.api(c.url)
		return err
	}
	root.PersistentFlags().BoolVar(&c.json, "json", false, "Print JSON instead of tables.")
	addGroup(root, "Pipelines and functions:", newPipelineCommand(c), newFunctionCommand(c), newApplyCommand(c))
	addGroup(root, "Operation:", newNodeCommand(), newClusterCommand(c), newWorkerCommand(c), newDoctorCommand(c),
		newHealthCommand(c), newLoginCommand(), newLoggersCommand(c))
	addGroup(root, "Single connectors and topics, as in Kafka Connect:", newConnectorCommand(c), newTopicCommand(c),
		newDLQCommand(c), newVerifyCommand(c), newMigrateCommand(c))
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.show(cmd, map[string]string{"version": Version, "commit": Commit}, func(w io.Writer) {
				say(w, "millrace %s\n", root.Version)
			})
		},
	})
	return root
}

// addGroup adds commands that the help lists under a title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}

func envOr(name, fallback string) string {
	if v := os.Getenv(name); v != "" {
		return v
	}
	return fallback
}

// client is what the commands share.
type client struct {
	url   string
	reach reach
	json  bool
}

func (c *client) api() *api.Client {
	a, err := c.reach.api(c.url)
	if err != nil {
		return api.NewClient(c.url) // was looked at before any command
	}
	return a
}

// show prints v as JSON, or the table.
func (c *client) show(cmd *cobra.Command, v any, table func(w io.Writer)) error {
	if c.json {
		e := json.NewEncoder(cmd.OutOrStdout())
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		return e.Encode(v)
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 4, 2, ' ', 0)
	table(w)
	if err := w.Flush(); err != nil {
		return err
	}
	text := b.String()
	if columns := terminalColumns(cmd.OutOrStdout()); columns > 0 {
		text = fit(text, columns, 2)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

package cli

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/worker/transform"
)

// conformFlags are what is known of the function.
type conformFlags struct {
	config, env, refuse map[string]string
	samples             string
	timeout             time.Duration
	verbose             bool
}

func functionTestCommand(c *client) *cobra.Command {
	f := &conformFlags{}
	cmd := &cobra.Command{
		Use: "test FOLDER|COMMAND|ADDRESS", Short: "Run the conformance kit against a function", Args: cobra.ExactArgs(1),
		Long:    "Test a function in any language against the contract transform.v1. Give its folder, its command line,\nwhich starts as on a worker, or the address of a running function, host:port or\nunix:///path. No cluster is needed. The function may reject any record of the test kit with\na reason; --samples are values that it must accept.\nExit code: 0 if the function follows all rules, 1 if it breaks one.",
		Example: "  millrace function test .\n  millrace function test ./mask --config columns=email --samples orders.jsonl\n  millrace function test 'python3 mask.py' --refuse columns=\n  millrace function test localhost:9000",
		RunE:    func(cmd *cobra.Command, args []string) error { return c.conform(cmd, f, args[0]) },
	}
	cmd.Flags().StringToStringVar(&f.config, "config", nil, "Settings of the function, as NAME=VALUE.")
	cmd.Flags().StringToStringVar(&f.env, "env", nil, "Environment variables of the command, as NAME=VALUE.")
	cmd.Flags().StringToStringVar(&f.refuse, "refuse", nil, "Settings that the function must reject, each combined with those of --config.")
	cmd.Flags().StringVar(&f.samples, "samples", "", "File with values that the function must accept, one per line.")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Second, "Time limit for the start and for each rule.")
	cmd.Flags().BoolVarP(&f.verbose, "verbose", "v", false, "Show the function's own output.")
	return cmd
}

func (c *client) conform(cmd *cobra.Command, f *conformFlags, target string) error {
	log := slog.New(slog.DiscardHandler)
	if f.verbose {
		log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	}
	o := transform.Conformance{Options: transform.Options{Env: f.env, Config: f.config, StartTimeout: f.timeout, BatchTimeout: f.timeout, Logger: log}}
	command, err := spec.Split(target)
	if err != nil || len(command) == 0 {
		return fault.New(fault.Invalid, "cannot split the command line %q: %v", target, err)
	}
	if isAddress(command) {
		o.Addresses = []string{target}
	} else if info, err := os.Stat(target); err == nil && info.IsDir() {
		p, err := findProject(cmd.Context(), target, "", "", "")
		if err != nil {
			return err
		}
		defer p.close()
		if printed, err := p.make(cmd.Context()); err != nil {
			return fault.New(fault.Invalid, "cannot build the folder %s: %v\n%s", target, err, printed)
		}
		o.Command, o.Dir, o.Env = p.command(), p.home, map[string]string{}
		maps.Copy(o.Env, p.env)
		maps.Copy(o.Env, f.env)
	} else {
		o.Command = command
		if o.Dir, err = os.Getwd(); err != nil { // so that ./function and its files are found
			return err
		}
	}
	for k, v := range f.refuse {
		wrong := map[string]string{k: v}
		for name, value := range f.config {
			if name != k {
				wrong[name] = value
			}
		}
		o.Refused = append(o.Refused, wrong)
	}
	if f.samples != "" {
		text, err := os.ReadFile(f.samples)
		if err != nil {
			return fault.New(fault.Invalid, "--samples: %v", err)
		}
		for line := range bytes.Lines(text) {
			if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
				o.Samples = append(o.Samples, line)
			}
		}
	}
	var list []transform.Checked
	kept := transform.Conform(cmd.Context(), o, func(r transform.Checked) { list = append(list, r) })
	if err := c.show(cmd, list, func(w io.Writer) {
		for _, r := range list {
			switch {
			case r.Skipped != "":
				say(w, "skip\t%s\t%s\n", r.Rule, r.Skipped)
			case r.Problem == "":
				say(w, "ok\t%s\t%s\n", r.Rule, r.Says)
			default:
				say(w, "BROKEN\t%s\t%s\n\t\t%s\n", r.Rule, r.Says, strings.ReplaceAll(r.Problem, "\n", "\n\t\t"))
			}
		}
	}); err != nil {
		return err
	}
	if !kept {
		return fmt.Errorf("the function %s breaks the contract", target)
	}
	if !c.json && f.samples == "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "The rules check the protocol, and let the handler fail on their invented rows. "+
			"To check its logic, give --samples, or use millrace function dev.")
	}
	return nil
}

// isAddress tells unix:///path and host:port from a command.
func isAddress(words []string) bool {
	if len(words) != 1 {
		return false
	}
	if strings.HasPrefix(words[0], "unix://") {
		return true
	}
	_, port, err := net.SplitHostPort(words[0])
	_, number := strconv.ParseUint(port, 10, 16)
	return err == nil && number == nil
}

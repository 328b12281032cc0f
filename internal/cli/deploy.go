package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/codestore"
)

// deployment is what the flags of function deploy say.
type deployment struct {
	version, command, dir, file string
	handler, event              string
	addresses, renames, columns []string
	tls, reinstall, reset       bool
	ca, cert, key               string
	config, env, set, unset     []string
	memory                      int
	batchTimeout, startTimeout  time.Duration
	changeTimeout               time.Duration
	scale                       scaleFlags
	shadow                      bool
	promoteAfter                uint64
	gate, canary                string
	wait                        time.Duration
}

func functionDeployCommand(c *client) *cobra.Command {
	var d deployment
	cmd := &cobra.Command{
		Use: "deploy NAME", Short: "Deploy a version of a function, and wait until all tasks use it", Args: cobra.ExactArgs(1),
		Long: "Deploy a version of a function. Connectors use it with function.name=NAME. The new version\nstarts beside the old one and takes over between two batches. If it does not start or\nrejects its settings, the old one stays in use. A version never changes; without --version\nit gets the next number. The cluster stores the code (--dir, --file) and sends it to the\nworkers that need it.\n\n" +
			"The new version keeps the code and the settings that the flags do not mention.",
		Example: "  millrace function deploy mask --dir . --max auto\n" +
			"  millrace function deploy mask --file ./mask\n" +
			"  millrace function deploy mask --dir ./mask --command 'python3 mask.py' --config field=email --min 0 --max 4\n" +
			"  millrace function deploy mask --address mask-1:9000 --address mask-2:9000 --tls",
		RunE: func(cmd *cobra.Command, args []string) error {
			in, err := d.request(cmd)
			if err != nil {
				return err
			}
			code, err := d.complete(cmd, c, args[0], &in)
			if err != nil {
				return err
			}
			if d.dir != "" || d.file != "" {
				has, err := c.api().HasCode(cmd.Context(), in.Code.Digest)
				if err != nil {
					return err
				}
				if !has {
					if err := c.api().PutCode(cmd.Context(), in.Code.Digest, int64(len(code)), bytes.NewReader(code)); err != nil {
						return err
					}
				}
			}
			f, err := c.api().DeployFunction(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			switch {
			case f.Shadow != nil:
				return c.showFunction(cmd, f)
			case in.Canary != nil:
				return c.awaitCanary(cmd, f, d.wait)
			}
			return c.awaitVersion(cmd, f, d.wait)
		},
	}
	f := cmd.Flags()
	f.StringVar(&d.version, "version", "", "Name of the version. Empty: the next number.")
	f.StringVar(&d.command, "command", "", "Command line that starts the function. With --dir or --file, it runs in the directory of that code.")
	f.StringVar(&d.dir, "dir", "",
		"Directory with the function's project. Without --command, it is built for the workers, with its dependencies.")
	f.BoolVar(&d.reinstall, "reinstall", false,
		"With --dir: install the dependencies again, even if the project lists the same ones as before.")
	f.StringVar(&d.handler, "handler", "", "With --dir: a handler(event, context) to run, such as index.handler.")
	f.StringVar(&d.event, "event", "", "With --handler: the trigger for which it was written, lambda-kafka or fc-dts.")
	f.StringSliceVar(&d.renames, "accept-rename", nil,
		"New name at the source, TABLE or TABLE.COLUMN, that hides nothing from the function's masks; * accepts all.")
	f.StringSliceVar(&d.columns, "columns", nil,
		"Columns that the function reads or masks. A table is suspended if one of them changes.")
	f.StringVar(&d.file, "file", "", "Single file with the function's code. Without --command, the file itself is executed.")
	f.StringArrayVar(&d.addresses, "address", nil, "Address of a running function, host:port; several addresses share the work.")
	f.BoolVar(&d.tls, "tls", false, "Use TLS for --address.")
	f.StringVar(&d.ca, "tls-ca", "", "PEM file on the workers with the certificate authorities for the function's certificate. Empty: those of the system.")
	f.StringVar(&d.cert, "tls-cert", "", "PEM file on the workers with the client certificate.")
	f.StringVar(&d.key, "tls-key", "", "PEM file on the workers with the client certificate's private key.")
	f.StringArrayVar(&d.config, "config", nil, "The function's own setting, as NAME=VALUE.")
	f.StringArrayVar(&d.env, "env", nil, "Environment variable of the command, as NAME=VALUE.")
	f.IntVar(&d.memory, "memory-max-mb", 0, "Memory limit of an instance, in MiB; 0: none.")
	f.DurationVar(&d.batchTimeout, "batch-timeout", 30*time.Second, "Time limit for a batch.")
	f.DurationVar(&d.changeTimeout, "change-timeout", 0,
		"Time limit for one change, which then fails alone; 0: that of --batch-timeout.")
	f.DurationVar(&d.startTimeout, "start-timeout", 15*time.Second, "Time limit for the command's start.")
	f.StringArrayVar(&d.set, "set", nil, "Any other function.* key of a transform's config, as KEY=VALUE.")
	f.StringArrayVar(&d.unset, "unset", nil, "Setting to remove, such as config.NAME, env.NAME or memory.max.mb.")
	f.BoolVar(&d.reset, "reset", false, "Keep nothing of the last version: the flags describe the whole new one.")
	d.scale.add(cmd)
	f.BoolVar(&d.shadow, "shadow", false, "Do not use the new version yet: run it as a shadow beside the current one, and compare.")
	f.Uint64Var(&d.promoteAfter, "promote-after", 0, "With --shadow: make this version current after it has processed this many records and you have accepted all differences; 0: never automatically.")
	f.StringVar(&d.canary, "canary", "", "Do not use the new version for all keys yet: give it this percentage (see millrace function canary).")
	f.StringVar(&d.gate, "gate", "", "shadow:N requires that each later version shadows N records, with all differences accepted, before it can take over; none removes the gate.")
	f.DurationVar(&d.wait, "wait", 30*time.Second, "How long to wait until all tasks use the version; 0: do not wait.")
	return cmd
}

// request makes the version that the flags describe, without its code.
func (d *deployment) request(cmd *cobra.Command) (in api.DeployFunction, err error) {
	in = api.DeployFunction{Version: d.version, Settings: map[string]string{}, Scale: d.scale.given(cmd)}
	if d.shadow {
		in.Shadow = &api.FunctionShadow{PromoteAfter: d.promoteAfter}
	} else if d.promoteAfter > 0 {
		return in, fault.New(fault.Invalid, "--promote-after needs --shadow")
	}
	if d.canary != "" {
		if in.Canary, err = canaryOf(d.canary, ""); err != nil {
			return in, err
		}
		if d.shadow {
			return in, fault.New(fault.Invalid, "--shadow and --canary cannot be combined: start with one of them")
		}
	}
	if d.gate != "" {
		n, err := strconv.ParseUint(strings.TrimPrefix(d.gate, "shadow:"), 10, 64)
		switch {
		case d.gate == "none":
			n = 0
		case err != nil || n == 0 || !strings.HasPrefix(d.gate, "shadow:"):
			return in, fault.New(fault.Invalid, "--gate is %q, but must be shadow:N with a number of records, or none", d.gate)
		}
		in.Gate = &n
	}
	put := func(flag, key, value string) {
		if cmd.Flags().Changed(flag) {
			in.Settings[key] = value
		}
	}
	put("command", "function.command", d.command)
	put("event", "function.event", d.event)
	put("columns", "function.columns", strings.Join(d.columns, ","))
	put("accept-rename", "function.renames.accepted", strings.Join(d.renames, ","))
	put("address", "function.address", strings.Join(d.addresses, ","))
	put("tls", "function.tls", strconv.FormatBool(d.tls))
	put("tls-ca", "function.tls.ca", d.ca)
	put("tls-cert", "function.tls.cert", d.cert)
	put("tls-key", "function.tls.key", d.key)
	put("memory-max-mb", "function.memory.max.mb", strconv.Itoa(d.memory))
	put("batch-timeout", "function.batch.timeout.ms", strconv.FormatInt(d.batchTimeout.Milliseconds(), 10))
	put("change-timeout", "function.change.timeout.ms", strconv.FormatInt(d.changeTimeout.Milliseconds(), 10))
	put("start-timeout", "function.start.timeout.ms", strconv.FormatInt(d.startTimeout.Milliseconds(), 10))
	for flag, list := range map[string][]string{"config": d.config, "env": d.env, "set": d.set} {
		for _, item := range list {
			k, v, ok := strings.Cut(item, "=")
			if !ok || k == "" {
				return in, fault.New(fault.Invalid, "--%s %q is not NAME=VALUE", flag, item)
			}
			if flag != "set" {
				k = "function." + flag + "." + k
			}
			in.Settings[k] = v
		}
	}
	switch {
	case d.dir != "" && d.file != "":
		return in, fault.New(fault.Invalid, "--dir and --file cannot be combined")
	case d.handler != "" && (d.dir == "" || d.event == "" || d.command != ""):
		return in, fault.New(fault.Invalid, "--handler needs --dir and --event, and cannot be combined with --command")
	}
	return in, nil
}

// complete adds the kept settings and the code to a request, and returns the bytes of new code.
func (d *deployment) complete(cmd *cobra.Command, c *client, name string, in *api.DeployFunction) ([]byte, error) {
	var code []byte
	var err error
	switch {
	case d.file != "":
		if code, err = readCode(d.file); err != nil {
			return nil, fault.New(fault.Invalid, "--file: %v", err)
		}
		in.Code = &api.FunctionCode{File: filepath.Base(d.file)}
	case d.dir != "":
		in.Code = new(api.FunctionCode)
		if d.command != "" {
			if code, err = d.pack(cmd); err != nil {
				return nil, err
			}
		}
	}
	given := in.Settings[commandSetting]
	base, err := c.baseVersion(cmd.Context(), name, in)
	if err == nil {
		err = d.inherit(in, base)
	}
	switch command := in.Settings[commandSetting]; {
	case err != nil:
	case d.file != "" && command == "":
		in.Settings[commandSetting] = "./" + in.Code.File
	case d.dir != "" && command != given: // the kept command runs in the folder as it is
		code, err = d.pack(cmd)
	case d.dir != "" && d.command == "":
		code, err = d.build(cmd, c, in.Settings)
	case base == nil && command == "" && in.Settings["function.address"] == "":
		err = fault.New(fault.Invalid, "the first version of function %s needs code: add --dir with the project's "+
			"folder, or --file, --command or --address", name)
	}
	if err != nil {
		return nil, err
	}
	if err := codestore.CheckSize(int64(len(code))); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	if d.dir != "" || d.file != "" {
		in.Code.Digest = codestore.Digest(code)
	}
	if base != nil {
		showSettingChanges(cmd.ErrOrStderr(), base, in.Settings)
	}
	return code, nil
}

// awaitVersion waits until the current version works in all tasks that run, and says why it does not.
func (c *client) awaitVersion(cmd *cobra.Command, f *api.Function, limit time.Duration) error {
	for deadline := time.Now().Add(limit); ; {
		left := 0
		for _, t := range f.Tasks {
			switch {
			case t.Error != "" && (t.Wanted == f.Current || t.State == "FAILED"):
				what := "no version runs"
				if t.Version != "" {
					what = "version " + t.Version + " stays in use"
				}
				return fault.New(fault.Unavailable, "version %s is deployed, but cannot take over in task %s-%d (%s): %s\n  to roll back, run millrace function rollback %s", f.Current, t.Connector, t.Task, what, t.Error, f.Name)
			case t.Version != f.Current && t.State != "PAUSED" && t.State != "STOPPED":
				left++
			}
		}
		if left == 0 {
			return c.showFunction(cmd, f)
		}
		if time.Now().After(deadline) {
			if limit == 0 {
				return c.showFunction(cmd, f)
			}
			return fault.New(fault.Unavailable, "%[3]d tasks do not use version %[1]s of %[2]s yet: see millrace function status %[4]s", f.Current, f.Name, left, f.Name)
		}
		var err error
		if f, err = c.again(cmd.Context(), f); err != nil {
			return err
		}
	}
}

// again waits a moment and returns the function as it is then; as it was, where the node does not answer.
func (c *client) again(ctx context.Context, f *api.Function) (*api.Function, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(50 * time.Millisecond):
	}
	now, err := c.api().Function(ctx, f.Name)
	switch {
	case err == nil:
		return now, nil
	case fault.KindOf(err) == fault.NotFound:
		return nil, err
	}
	return f, nil
}

func functionListCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List deployed functions", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := c.api().Functions(cmd.Context())
			if err != nil {
				return err
			}
			return c.show(cmd, all, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tCURRENT\tVERSIONS\tINSTANCES\tCONNECTORS\tSTATE")
				for i := range all {
					f, instances := &all[i], int32(0)
					for _, t := range f.Tasks {
						instances += t.Instances
					}
					say(w, "%s\t%s\t%d\t%d\t%s\t%s\n", f.Name, f.Current, len(f.Versions), instances, orDash(strings.Join(f.Connectors, ",")), functionState(f))
				}
			})
		},
	}
}

// functionState says in a word how the current version does.
func functionState(f *api.Function) string {
	works, bad := 0, 0
	for _, t := range f.Tasks {
		switch {
		case t.Error != "":
			bad++
		case t.Version == f.Current:
			works++
		}
	}
	switch {
	case len(f.Tasks) == 0:
		return "unused"
	case bad > 0:
		return fmt.Sprintf("FAILS in %d of %d tasks", bad, len(f.Tasks))
	case f.Load != nil && len(f.Load.SuspendedTables) > 0:
		return fmt.Sprintf("runs in %d of %d tasks, but tables are suspended", works, len(f.Tasks))
	}
	return fmt.Sprintf("works in %d of %d tasks", works, len(f.Tasks))
}

func functionStatusCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "status NAME", Short: "Show a function's versions, and which version each task uses", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
		f, err := c.api().Function(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return c.showFunction(cmd, f)
	}}
}

func (c *client) showFunction(cmd *cobra.Command, f *api.Function) error {
	return c.show(cmd, f, func(w io.Writer) {
		say(w, "%s\tversion %s\t%s\n", f.Name, f.Current, functionState(f))
		say(w, "%s\n", describeScale(f.Scale))
		fmt.Fprintln(w, "VERSION\tDEPLOYED\tRUNS\tDIGEST")
		for i := range f.Versions {
			v := &f.Versions[i]
			mark := ""
			if v.Version == f.Current {
				mark = " *"
			}
			runs := v.Settings["function.command"]
			if runs == "" {
				runs = v.Settings["function.address"]
			}
			say(w, "%s%s\t%s\t%s\t%.12s\n", v.Version, mark, time.UnixMilli(v.CreatedMS).Format(time.DateTime), runs, v.Digest)
		}
		showShadow(w, f)
		showCanary(w, f)
		showFunctionLoad(w, "load", f.Load, true)
		if f.Load != nil && len(f.Load.SuspendedTables) > 0 {
			say(w, "  suspended: %s; millrace pipeline status PIPELINE shows the cause\n",
				strings.Join(f.Load.SuspendedTables, ", "))
		}
		if len(f.Tasks) == 0 {
			return
		}
		fmt.Fprintln(w, "TASK\tSTATE\tWORKER\tVERSION\tINSTANCES\tSINCE")
		for _, t := range f.Tasks {
			say(w, "%s-%d\t%s\t%s\t%s\t%d\t%s\n", t.Connector, t.Task, t.State, orDash(t.Worker), orDash(t.Version),
				t.Instances, ago(t.SinceUnixMS))
		}
		for _, t := range f.Tasks {
			switch {
			case t.Error == "":
			case t.Version == "" || t.Wanted == "":
				say(w, "%s-%d: %s\n", t.Connector, t.Task, lines(t.Error, "  "))
			default:
				say(w, "%s-%d: version %s cannot take over, %s stays in use: %s\n", t.Connector, t.Task, t.Wanted, t.Version,
					lines(t.Error, "  "))
			}
		}
	})
}

func showShadow(w io.Writer, f *api.Function) {
	if f.Gate > 0 {
		say(w, "gate: a version must shadow %d records, with all differences accepted, before it takes over\n", f.Gate)
	}
	s := f.Shadow
	if s == nil {
		return
	}
	say(w, "shadow: version %s, %d records compared: %d equal, %d different; %d not compared\n", s.Version, s.Compared(), s.Equal, s.Different, s.Skipped)
	if s.PromoteAfter > 0 {
		say(w, "  takes over after %d records without differences that you have not accepted\n", s.PromoteAfter)
	}
	for _, e := range s.Errors {
		say(w, "  does not run in %s\n", e)
	}
	if len(s.Differences) > 0 {
		fmt.Fprintln(w, "FIELD\tRECORDS\tACCEPTED")
	}
	for _, d := range s.Differences {
		accepted := "-"
		if d.Accepted {
			accepted = "yes"
		}
		say(w, "%s\t%d\t%s\n", d.Field, d.Records, accepted)
	}
	for _, x := range s.Samples {
		say(w, "%s-%d@%d\t%s\t%s → %s\n", x.Topic, x.Partition, x.Offset, x.Field, x.Current, x.Shadow)
	}
}

func functionShadowCommand(c *client) *cobra.Command {
	var in api.FunctionShadow
	var end bool
	cmd := &cobra.Command{
		Use: "shadow NAME [VERSION]", Short: "Run a version beside the current one and compare their results", Args: cobra.RangeArgs(1, 2),
		Long: "Run a version beside the current one on the same input. The cluster compares their results\nfield by field and never writes those of the shadow; function status shows the differences.\nfunction promote makes the shadow the current version, function accept allows fields to differ.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if end {
				if err := c.api().EndShadow(cmd.Context(), args[0]); err != nil {
					return err
				}
				return c.show(cmd, map[string]string{"function": args[0], "result": "no shadow"},
					func(w io.Writer) { say(w, "%s no longer has a shadow\n", args[0]) })
			}
			if len(args) < 2 {
				return fault.New(fault.Invalid, "name the version: millrace function shadow %s VERSION; --end ends the comparison", args[0])
			}
			in.Version = args[1]
			f, err := c.api().ShadowFunction(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.showFunction(cmd, f)
		},
	}
	cmd.Flags().Uint64Var(&in.PromoteAfter, "promote-after", 0, "Make the version current after it has processed this many records and you have accepted all differences; 0: never automatically.")
	cmd.Flags().BoolVar(&end, "end", false, "End the comparison.")
	return cmd
}

func functionPromoteCommand(c *client) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "promote NAME", Short: "Make the shadow or the canary the current version",
		Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
			f, err := c.api().PromoteFunction(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return c.awaitVersion(cmd, f, wait)
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 30*time.Second, "How long to wait until all tasks use it; 0: do not wait.")
	return cmd
}

func functionAcceptCommand(c *client) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "accept NAME [FIELD...]", Short: "Allow some fields of the shadow to differ", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			fields := args[1:]
			if all {
				f, err := c.api().Function(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				if f.Shadow != nil {
					fields = f.Shadow.Unaccepted
				}
			}
			f, err := c.api().AcceptDifferences(cmd.Context(), args[0], fields)
			if err != nil {
				return err
			}
			return c.showFunction(cmd, f)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "All fields that differ so far.")
	return cmd
}

func functionLogsCommand(c *client) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use: "logs NAME", Short: "Show the last log lines of a function's instances, of all nodes", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			p := logPrinter{c: c, cmd: cmd, seen: map[logID]int64{}, ask: c.api().FunctionLogs}
			return p.run(cmd.Context(), args[0], follow)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "F", false, "Follow new lines until interrupted.")
	return cmd
}

func functionScaleCommand(c *client) *cobra.Command {
	var s scaleFlags
	cmd := &cobra.Command{
		Use: "scale NAME", Short: "Change the number of a function's instances, or cap its calls",
		Args: cobra.ExactArgs(1),
		Example: "  millrace function scale mask --min 2 --max 8\n" +
			"  millrace function scale enrich --max auto --max-calls 128 --max-rate 500",
		RunE: func(cmd *cobra.Command, args []string) error {
			in := s.given(cmd)
			if in == nil {
				return fault.New(fault.Invalid,
					"set at least one of --min, --max, --max-calls, --max-rate, --idle-timeout and --drain-target")
			}
			f, err := c.api().ScaleFunction(cmd.Context(), args[0], *in)
			if err != nil {
				return err
			}
			return c.showFunction(cmd, f)
		},
	}
	s.add(cmd)
	return cmd
}

func functionRollbackCommand(c *client) *cobra.Command {
	var to string
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "rollback NAME", Short: "Return to the previous version or another one, or end the canary", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := c.api().RollbackFunction(cmd.Context(), args[0], to)
			if err != nil {
				return err
			}
			if len(f.Tasks) > 0 {
				say(cmd.ErrOrStderr(), "note: the rows that the other version has written stay in the targets; "+
					"millrace pipeline table reload writes a table again\n")
			}
			return c.awaitVersion(cmd, f, wait)
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "Version to return to. Empty: the previous one.")
	cmd.Flags().DurationVar(&wait, "wait", 30*time.Second, "How long to wait until all tasks use it; 0: do not wait.")
	return cmd
}

func functionDeleteCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "delete NAME", Short: "Delete a function that no connector uses, with all its versions", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
		if err := c.api().DeleteFunction(cmd.Context(), args[0]); err != nil {
			return err
		}
		return c.show(cmd, map[string]string{"function": args[0], "result": "deleted"},
			func(w io.Writer) { say(w, "%s deleted\n", args[0]) })
	}}
}

package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func functionCanaryCommand(c *client) *cobra.Command {
	var share, limit string
	var end bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "canary NAME [VERSION] --share PERCENT", Short: "Give a version a share of the keys, or another share", Args: cobra.RangeArgs(1, 2),
		Long:    "Give a version a share of the keys, by their hash; the current version has all others.\nThe current version also processes records that fail in the canary. If too many fail, the\ncluster rolls the canary back by itself. function status compares both versions, function\npromote makes the canary the current version, and function rollback ends it.\nWithout VERSION, the command changes the share of the existing canary.",
		Example: "  millrace function canary mask 3 --share 5\n  millrace function canary mask --share 50\n  millrace function promote mask",
		RunE: func(cmd *cobra.Command, args []string) error {
			if end {
				if err := c.api().EndCanary(cmd.Context(), args[0]); err != nil {
					return err
				}
				return c.show(
					cmd,
					map[string]string{"function": args[0], "result": "no canary"},
					func(w io.Writer) { say(w, "all keys of %s go through its current version\n", args[0]) },
				)
			}
			in, err := canaryOf(share, limit)
			if err != nil {
				return err
			}
			if len(args) > 1 {
				in.Version = args[1]
			}
			f, err := c.api().CanaryFunction(cmd.Context(), args[0], *in)
			if err != nil {
				return err
			}
			return c.awaitCanary(cmd, f, wait)
		},
	}
	f := cmd.Flags()
	f.StringVar(&share, "share", "", "Share of the keys in percent, from 0.01 to 99.99.")
	f.StringVar(&limit, "max-errors", "", "Roll back if more than this percentage of its records fail that the current version can process; 100: never. Empty: unchanged, or 1 for a new canary.")
	f.BoolVar(&end, "end", false, "Roll the canary back: the current version gets all keys.")
	f.DurationVar(&wait, "wait", 30*time.Second, "How long to wait until all tasks use the new share; 0: do not wait.")
	return cmd
}

// canaryOf reads percents, with or without their sign.
func canaryOf(share, limit string) (*api.FunctionCanary, error) {
	percent := func(flag, text string) (float64, error) {
		n, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(text, "%")), 64)
		if err != nil {
			return 0, fault.New(fault.Invalid, "--%s %q is not a percentage", flag, text)
		}
		return n, nil
	}
	if share == "" {
		return nil, fault.New(fault.Invalid, "set the share of the keys in percent, such as --share 5")
	}
	n, err := percent("share", share)
	if err != nil {
		return nil, err
	}
	in := &api.FunctionCanary{SharePercent: n}
	if limit != "" {
		most, err := percent("max-errors", limit)
		if err != nil {
			return nil, err
		}
		in.MaxErrorsPercent = &most
	}
	return in, nil
}

// awaitCanary waits until the canary has its share in all tasks that run, and says why it does not.
func (c *client) awaitCanary(cmd *cobra.Command, f *api.Function, limit time.Duration) error {
	for deadline := time.Now().Add(limit); ; {
		s, run := f.Canary, 0
		for _, t := range f.Tasks {
			if t.State != "PAUSED" && t.State != "STOPPED" {
				run++
			}
		}
		switch {
		case s == nil || s.Ended != "" || s.Tasks >= run && len(s.Errors) == 0 || limit == 0:
			return c.showFunction(cmd, f)
		case len(s.Errors) > 0:
			return fault.New(fault.Unavailable, "version %s does not run, so version %s still has all keys: %s\n  to roll back, run millrace function rollback %s", s.Version, f.Current, strings.Join(s.Errors, "; "), f.Name)
		case time.Now().After(deadline):
			return fault.New(fault.Unavailable, "version %s of %s receives its share of the keys in only %d of %d tasks so far: see millrace function status %s",
				s.Version, f.Name, s.Tasks, run, f.Name)
		}
		var err error
		if f, err = c.again(cmd.Context(), f); err != nil {
			return err
		}
	}
}

func showCanary(w io.Writer, f *api.Function) {
	s := f.Canary
	if s == nil {
		return
	}
	if s.Ended != "" {
		say(w, "canary: the cluster has rolled back version %s: %s\n", s.Version, s.Ended)
	} else {
		say(
			w, "canary: %v %% of the keys go to version %s, in %d of %d tasks\n", s.SharePercent, s.Version,
			s.Tasks, len(f.Tasks),
		)
		say(
			w,
			"  it failed %d of %d records that version %s can process; above %v %%, the cluster rolls it back\n", s.Worse,
			s.Records, f.Current, s.MaxErrorsPercent,
		)
		if s.Records == 0 && s.CurrentUsage.RecordsIn > 0 {
			fmt.Fprintln(w, "  no record has reached it yet; records without a key are distributed by partition")
		}
	}
	for _, e := range s.Errors {
		say(w, "  does not run in %s\n", e)
	}
	fmt.Fprintln(w, "VERSION\tRECORDS\tFAILED\tCRASHES\tMS/CALL\tMS/1000 RECORDS\tCPU S\tINSTANCES")
	for _, u := range []*api.FunctionUsage{s.Usage, s.CurrentUsage} {
		say(w, "%s\t%d\t%d\t%d\t%.2f\t%.2f\t%.1f\t%d\n", u.Version, u.RecordsIn, u.RecordErrors, u.Crashes,
			1000*u.BusySeconds/float64(max(1, u.Invocations)), 1e6*u.BusySeconds/float64(max(1, u.RecordsIn)), u.CPUSeconds, u.Instances)
	}
}

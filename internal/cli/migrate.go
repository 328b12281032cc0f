package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/migrate"
)

func newMigrateCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "migrate", Short: "Take over connectors from another system"}
	cmd.AddCommand(fromKafkaConnect(c))
	return cmd
}

// moved is the outcome of one connector's move.
type moved struct {
	Name  string   `json:"name"`
	Steps []string `json:"steps"`
	Error string   `json:"error,omitempty"`
}

func fromKafkaConnect(c *client) *cobra.Command {
	var apply, back, dry bool
	m, s, connect := &migrate.Migration{}, &shadowFlags{}, &reach{prefix: "connect-", whose: "Kafka Connect"}
	cmd := &cobra.Command{
		Use: "kafka-connect URL [NAME…]", Short: "Move connectors from a running Kafka Connect to Millrace, and back",
		Long:    "Without --apply, --back and --shadow, the command changes nothing. It checks all connectors,\nor the named ones, and lists the keys that work here, the differences, and the connectors\nthat cannot move; it fails if there is one.\n\n--shadow runs copies of the connectors here, with their own topics, and compares their\nrecords with the originals until a limit or Ctrl-C. Then it deletes the copies and reports\nthe differences. Exit code: 0 if there are none, 4 if there are some or if there was\nnothing to compare.\n\n--apply stops each connector there and starts it here at the same position; --back does the\nreverse.",
		Example: "  millrace migrate kafka-connect http://connect:8083\n  millrace migrate kafka-connect http://connect:8083 shop --shadow --for 10m\n  millrace migrate kafka-connect http://connect:8083 shop --apply\n  millrace migrate kafka-connect http://connect:8083 shop --back",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			there, err := connect.there(args[0])
			if err != nil {
				return err
			}
			m.There, m.Here = there, c.api()
			m.Sample = func(ctx context.Context, topic string) (*kafka.Fetched, error) {
				k, a, err := c.kafka(cmd, s.brokers) //nolint:contextcheck // the command has it
				if err != nil {
					return nil, err
				}
				defer a.Close()
				return migrate.Recent(ctx, k, a, topic)
			}
			switch {
			case s.shadow:
				return c.runShadows(cmd, m, args[1:], s)
			case s.limited():
				return fault.New(fault.Invalid, "--records, --for, --caught-up, --keep and --remove need --shadow")
			case apply && dry || !apply && !back:
				return showReports(cmd, c, m, args[1:])
			case dry:
				return fault.New(fault.Invalid, "--dry-run needs --apply")
			case back && len(args) == 1:
				return fault.New(fault.Invalid, "--back needs the names of the connectors to move back")
			case back:
				return c.moveAll(cmd, args[1:], m.Back)
			}
			names := args[1:]
			if len(names) == 0 {
				reports, err := m.Look(cmd.Context(), nil)
				if err != nil {
					return err
				}
				for _, r := range reports {
					names = append(names, r.Name)
				}
			}
			return c.moveAll(cmd, names, m.Apply)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&apply, "apply", false, "Move the connectors here.")
	f.BoolVar(&back, "back", false, "Move the connectors back.")
	f.BoolVar(&dry, "dry-run", false, "With --apply: only show which connectors would move, and with which keys.")
	f.StringToStringVar(&m.Set, "set", nil, "Key to add to the configs or to replace, as KEY=VALUE; repeatable.")
	f.StringSliceVar(&m.Drop, "drop", nil, "Key to remove from the configs; repeatable.")
	s.add(f)
	connect.flags(f)
	cmd.MarkFlagsMutuallyExclusive("apply", "back", "shadow")
	return cmd
}

// there calls Kafka Connect.
func (r *reach) there(address string) (*api.Client, error) {
	if err := r.complete(); err != nil {
		return nil, err
	}
	a, err := r.api(address)
	if err == nil {
		a.Elsewhere = "Give the address of a Kafka Connect worker as the first argument"
	}
	return a, err
}

func showReports(cmd *cobra.Command, c *client, m *migrate.Migration, names []string) error {
	reports, err := m.Look(cmd.Context(), names)
	if err != nil {
		return err
	}
	blocked := 0
	err = c.show(cmd, reports, func(w io.Writer) {
		fmt.Fprintln(w, "CONNECTOR\tTYPE\tSTATE\tOFFSETS\tCAN MOVE\tCLASS")
		for _, r := range reports {
			say(w, "%s\t%s\t%s\t%d\t%s\t%s\n", r.Name, r.Type, r.State, r.Offsets, yesNo(len(r.Blockers) == 0), r.Class)
		}
	})
	for _, r := range reports {
		if len(r.Blockers) > 0 {
			blocked++
		}
		if !c.json {
			printReport(cmd.OutOrStdout(), r)
		}
	}
	if err == nil && blocked > 0 {
		return fault.New(fault.Conflict, "%d of %d connectors cannot move as they are", blocked, len(reports))
	}
	return err
}

func printReport(w io.Writer, r *migrate.Report) {
	say(w, "\n%s\n", r.Name)
	for _, b := range r.Blockers {
		say(w, "  cannot move: %s\n", b)
	}
	same := 0
	for _, k := range r.Keys {
		switch k.Result {
		case migrate.Same:
			same++
		case migrate.Unsupported: // said among the blockers
		default:
			say(w, "  %s %s%s\n", k.Name, k.Result, because(k.Reason))
		}
	}
	if same > 0 {
		say(w, "  %d keys have the same meaning here\n", same)
	}
	for _, n := range r.Notes {
		say(w, "  note: %s\n", n)
	}
}

func because(s string) string {
	if s == "" {
		return ""
	}
	return ": " + s
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// moveAll moves one connector after the other. One that fails does not keep the others.
func (c *client) moveAll(cmd *cobra.Command, names []string, move migrate.Mover) error {
	var done []moved
	var failed []string
	for _, name := range names {
		r := moved{Name: name, Steps: []string{}}
		err := move(cmd.Context(), name, func(step string) {
			r.Steps = append(r.Steps, step)
			if !c.json {
				say(cmd.OutOrStdout(), "%s %s\n", name, step)
			}
		})
		if err != nil {
			r.Error = err.Error()
			failed = append(failed, fmt.Sprintf("%s: %v", name, err))
		}
		done = append(done, r)
	}
	if c.json {
		if err := c.show(cmd, done, nil); err != nil {
			return err
		}
	}
	if len(failed) > 0 {
		return fault.New(fault.Conflict, "%s", strings.Join(failed, "\n"))
	}
	return nil
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// finding is something that is wrong, and what to do about it.
type finding struct {
	Severity string `json:"severity"` // error: it does not work; warning: it will hurt some day
	Part     string `json:"part"`
	Message  string `json:"message"`
	Fix      string `json:"fix"`
}

// codedFinding is a finding with the code of a connector's problem. Nodes and brokers have none.
type codedFinding struct {
	finding
	Code connectors.Code `json:"code,omitempty"`
}

func withoutCodes(list []finding) (out []codedFinding) {
	for _, f := range list {
		out = append(out, codedFinding{finding: f})
	}
	return out
}

const (
	severe = health.Error
	minor  = health.Warning
)

const doctorExit = "Exit code: 0 if there is no problem, 1 if there are only warnings, 5 if there are errors."

func newDoctorCommand(c *client) *cobra.Command {
	var brokers []string
	var trial bool
	cmd := &cobra.Command{
		Use: "doctor", Short: "Find problems of the cluster and its brokers, with fixes", Args: cobra.NoArgs,
		Long: "Check the cluster's quorum and workers, each node's clock, disk and connections to the\n" +
			"others, the connectors (failures, stalls, findings, rejected records), abandoned slots on\n" +
			"their servers, and the Kafka brokers, to which this machine connects.\n" + doctorExit,
		RunE: func(cmd *cobra.Command, _ []string) error {
			whole := cmd.Context()
			ctx, cancel := context.WithTimeout(whole, 30*time.Second)
			defer cancel()
			found, cluster := c.examineCluster(ctx)
			list := withoutCodes(found)
			if cluster != nil {
				list = append(list, withoutCodes(c.examineNodes(ctx, cluster))...)
				list = append(list, c.examineConnectors(ctx)...)
				list = append(list, c.examineSlots(ctx)...)
			}
			ctx, cancel = context.WithTimeout(whole, 30*time.Second)
			defer cancel()
			cmd.SetContext(ctx)
			if len(brokers) > 0 || cluster != nil && (!cluster.EmbeddedBroker || trial) {
				list = append(list, withoutCodes(c.examineBrokers(cmd, brokers, trial))...)
			}
			if cluster != nil && !cluster.EmbeddedBroker {
				list = append(list, withoutCodes(c.examineReplicas(cmd, brokers))...)
			}
			return c.report(cmd, list)
		},
	}
	cmd.Flags().StringSliceVar(&brokers, "brokers", nil, "Kafka brokers. Empty: those of the cluster.")
	cmd.Flags().BoolVar(&trial, "trial", false, "Also write a test transaction, into a topic that is deleted afterwards.")
	addFlags(cmd.Flags(), config.KafkaClient())
	cmd.AddCommand(doctorSource(c))
	return cmd
}

func (c *client) examineCluster(ctx context.Context) (list []finding, k *api.Cluster) {
	k, err := c.api().Cluster(ctx)
	if err != nil {
		return []finding{{severe, "node", err.Error(), "Start the node, or name another with --url; its log says why it has no leader."}}, nil
	}
	if err := c.api().Ready(ctx); err != nil {
		list = append(list, finding{severe, "node", err.Error(), "See the node's log for the cause."})
	}
	voters, alive, workers := 0, 0, 0
	for _, n := range k.Nodes {
		if n.Vote == "voter" {
			voters++
			if n.Alive {
				alive++
			}
		}
		if n.Worker && n.Alive && !n.Drained {
			workers++
		}
		if !n.Alive {
			list = append(list, finding{
				minor, "node " + n.ID, "The node does not answer.",
				"Start the node again, or remove it: millrace cluster remove " + n.ID,
			})
		}
		if n.Alive && n.Version != k.Version {
			list = append(list, finding{
				minor, "node " + n.ID,
				fmt.Sprintf("The node runs version %s, but the node at --url runs version %s.", n.Version, k.Version), "Finish the upgrade.",
			})
		}
	}
	if k.Leader == "" {
		list = append(list, finding{severe, "quorum", "No leader is known.", "Start coordinators until a majority runs."})
	}
	switch {
	case voters > 1 && alive == voters/2+1:
		list = append(list, finding{minor, "quorum", fmt.Sprintf("%d of %d coordinators are alive: if one more fails, the cluster accepts no changes.", alive, voters), "Start the others, or add coordinators."})
	case voters == 2:
		list = append(list, finding{minor, "quorum", "With 2 coordinators, the cluster loses its majority if one fails.", "Add a third."})
	}
	if workers == 0 {
		list = append(list, finding{
			severe, "workers", "No worker is alive and undrained: no task runs.",
			"Start a worker, or run millrace worker undrain NODE.",
		})
	}
	return list, k
}

// examineSlots names the abandoned slots on the servers of the cluster's sources.
func (c *client) examineSlots(ctx context.Context) (list []codedFinding) {
	slots, _ := c.api().AbandonedSlots(ctx) // examineCluster reports a cluster that does not answer
	for _, slot := range slots {
		list = append(list, codedFinding{finding{minor, "sources", slot.Message, slot.Fix}, connectors.CodeLeftover})
	}
	return list
}

func (c *client) examineBrokers(cmd *cobra.Command, brokers []string, trial bool) (list []finding) {
	k, a, err := c.kafka(cmd, brokers)
	if err != nil {
		return []finding{{severe, "brokers", err.Error(), "Check the addresses of the brokers, their advertised.listeners, and the kafka-… settings for TLS and login."}}
	}
	defer a.Close()
	lacks, err := a.Lacks(cmd.Context())
	if err != nil {
		list = append(list, finding{minor, "brokers", fmt.Sprintf("Cannot read which versions the brokers support: %v", err), "Check that this machine can connect to each broker's advertised listener."})
	}
	list = append(list, judgeVersions(lacks)...)
	if trial {
		if err := tryTransaction(cmd.Context(), k, a); err != nil {
			list = append(list, finding{severe, "brokers", fmt.Sprintf("A test transaction failed: %v", err), "Allow the user to create and write topics and to use transactional ids; see the brokers' log for details."})
		}
	}
	in, err := a.Inspect(cmd.Context())
	if err != nil {
		return append(list, finding{
			minor, "brokers", fmt.Sprintf("Cannot read the brokers' settings: %v", err),
			"Allow the user DescribeConfigs on the cluster.",
		})
	}
	return append(list, judgeBrokers(in)...)
}

// judgeVersions says for each broker what it is too old for.
func judgeVersions(lacks []kafka.Lack) (list []finding) {
	for i, l := range lacks {
		has := fmt.Sprintf("only up to version %d", l.Has)
		if l.Has < 0 {
			has = "not at all"
		}
		fix := "See above."
		if i == 0 || lacks[i-1].Broker != l.Broker { // the newest need comes first
			fix = fmt.Sprintf("Upgrade the broker to Kafka %s or newer.", l.Since)
		}
		list = append(list, finding{
			severe, fmt.Sprint("broker ", l.Broker), fmt.Sprintf("The broker is too old: it supports the request %s %s. Millrace needs version %d of the request, which Kafka has since %s: %s.", l.Name, has, l.Version, l.Since, l.For), fix,
		})
	}
	return list
}

// judgeBrokers looks for settings that exactly-once does not go with.
func judgeBrokers(in kafka.Inspection) (list []finding) {
	number := func(key string) (int, bool) {
		n, err := strconv.Atoi(in.Settings[key])
		return n, err == nil
	}
	const factor, isr = "transaction.state.log.replication.factor", "transaction.state.log.min.isr"
	const start = "Start the brokers that do not answer."
	if n, ok := number(factor); ok && n > in.Brokers && in.Transactions {
		list = append(list, finding{
			minor, "brokers",
			fmt.Sprintf("%s=%d, but only %d broker(s) answer.", factor, n, in.Brokers), start,
		})
	} else if ok && n > in.Brokers {
		list = append(list, finding{
			severe, "brokers", fmt.Sprintf("%s=%d with %d broker(s): no transaction can start unless __transaction_state already exists.", factor, n, in.Brokers),
			fmt.Sprintf("Set %s=%d, or add brokers.", factor, in.Brokers),
		})
	} else if ok && n < 3 && in.Brokers >= 3 {
		list = append(list, finding{
			minor, "brokers",
			fmt.Sprintf("%s=%d: all transactions stop if one broker fails.", factor, n),
			"Set it to 3, and add replicas to __transaction_state.",
		})
	}
	if n, ok := number(isr); ok && n > in.Brokers {
		fix := fmt.Sprintf("Set %s to at most %d.", isr, in.Brokers)
		if in.Transactions {
			fix = start
		}
		list = append(list, finding{severe, "brokers", fmt.Sprintf("%s=%d with %d broker(s): no transaction can commit.", isr, n, in.Brokers), fix})
	}
	if n, ok := number("message.max.bytes"); ok && n < 1<<20 {
		list = append(list, finding{minor, "brokers", fmt.Sprintf("message.max.bytes=%d: a row that is larger fails its task.", n), "Raise message.max.bytes to 1048588, Kafka's default, or more."})
	}
	if in.Settings["auto.create.topics.enable"] == "true" {
		list = append(list, finding{minor, "brokers", "auto.create.topics.enable=true: a mistyped topic name creates a topic instead of an error.", "Set auto.create.topics.enable=false; Millrace creates its topics itself."})
	}
	return list
}

func doctorSource(c *client) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "source -f FILE [key=value…]", Short: "Find problems of a connector's database or service, with fixes",
		Long: "Check a connector's config and the system that it connects to, from this machine. The\ncommand resolves references to secrets here, and needs no node.\n" + doctorExit,
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := readDefinition(cmd.InOrStdin(), file, args)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), 30*time.Second)
			defer cancel()
			list, err := examineSource(ctx, withName(d.config, d.name))
			if err != nil {
				return err
			}
			return c.report(cmd, list)
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", fileHelp)
	return cmd
}

func examineSource(ctx context.Context, given map[string]string) (list []codedFinding, err error) {
	p, ok := connectors.Lookup(given[config.ConnectorClass])
	if !ok {
		return nil, fault.New(fault.Invalid, "unknown connector.class %q; `millrace connector plugins` lists the classes. %s",
			given[config.ConnectorClass], config.HowToInstall(given[config.ConnectorClass]))
	}
	for _, x := range config.Check(ctx, p, given) {
		// A problem's message says the way out.
		list = append(list, codedFinding{finding{severe, x.Key, x.Message, ""}, connectors.CodeInvalidConfig})
	}
	if len(list) > 0 || p.Diagnose == nil {
		return list, nil
	}
	_, resolved, _ := config.Parse(config.Full(p), given)
	found, err := p.Diagnose(ctx, resolved)
	if err != nil {
		return nil, fault.New(fault.Unavailable, "%v", config.NewRedactor(given).Error(err))
	}
	for _, d := range found {
		list = append(list, codedFinding{finding{minor, p.Class, d.Message, d.Fix}, d.Code})
	}
	return list, nil
}

// report shows findings and returns the error that sets the exit code.
func (c *client) report(cmd *cobra.Command, list []codedFinding) error {
	if list == nil {
		list = []codedFinding{}
	}
	errs := 0
	err := c.show(cmd, list, func(w io.Writer) {
		for _, f := range list {
			say(w, "%s: %s: %s%s\n", f.Severity, f.Part, lines(f.Message, "  "), codeTag(string(f.Code)))
			if f.Fix != "" {
				say(w, "  fix: %s\n", lines(f.Fix, "    "))
			}
		}
		if len(list) == 0 {
			fmt.Fprintln(w, "no problems found")
		}
	})
	for _, f := range list {
		if f.Severity == severe {
			errs++
		}
	}
	switch {
	case err != nil || len(list) == 0:
		return err
	case errs > 0:
		return fault.New(fault.Unavailable, "%d error(s), %d warning(s)", errs, len(list)-errs)
	}
	return errors.New(strconv.Itoa(len(list)) + " warning(s)")
}

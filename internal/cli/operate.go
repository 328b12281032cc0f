package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/host/atomicfile"
)

func (c *client) members() *cobra.Command {
	return &cobra.Command{Use: "members", Short: "Show the coordinators: voters, leader, and those that do not answer", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		k, err := c.api().Cluster(cmd.Context())
		if err != nil {
			return err
		}
		members := []api.Node{}
		for _, n := range k.Nodes {
			if n.Coordinator {
				members = append(members, n)
			}
		}
		return c.show(cmd, members, func(w io.Writer) {
			fmt.Fprintln(w, "NODE\tVOTE\tSTATE\tCLUSTER\tVERSION\tPROTOCOL")
			for _, n := range members {
				say(w, "%s\t%s\t%s\t%s\t%s\t%d\n", n.ID, n.Vote, nodeState(n), n.Cluster, n.Version, n.Protocol)
			}
		})
	}}
}

func (c *client) remove() *cobra.Command {
	return &cobra.Command{
		Use: "remove NODE", Short: "Remove a node from the cluster: a dead node, or a live coordinator", Args: cobra.ExactArgs(1),
		Long: "Remove a node from the cluster for good. A coordinator no longer counts for the majority. If\nit is alive, its tasks move to other workers and it stops; a leader first transfers its\nleadership. To let the node join again, start it with an empty --data directory.",
		RunE: func(cmd *cobra.Command, args []string) error {
			k, err := c.api().Cluster(cmd.Context())
			if err != nil {
				return err
			}
			id := args[0]
			if k.Leader == id {
				if _, err := c.api().TransferLeadership(cmd.Context(), ""); err != nil {
					return err
				}
				k.Leader = "" // some nodes may still name it
			}
			remove := func() error { return c.api().RemoveNode(cmd.Context(), id) }
			if err := c.onceLed(cmd.Context(), k.Leader, remove); err != nil {
				return err
			}
			say(cmd.OutOrStdout(), "%s is removed\n", id)
			return nil
		},
	}
}

// onceLed calls f again while leadership is on its way from the node former to another one.
func (c *client) onceLed(ctx context.Context, former string, f func() error) error {
	for until := time.Now().Add(5 * time.Second); ; {
		err := f()
		if err == nil || fault.KindOf(err) != fault.Conflict || time.Now().After(until) {
			return err
		}
		if k, unknown := c.api().Cluster(ctx); unknown == nil && k.Leader != "" && k.Leader == former {
			return err // the leader itself has refused
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (c *client) transfer() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another coordinator",
		Args: cobra.MaximumNArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
			to := strings.Join(args, "")
			leader, err := c.api().TransferLeadership(cmd.Context(), to)
			if err != nil {
				return err
			}
			say(cmd.OutOrStdout(), "%s leads\n", leader)
			return nil
		},
	}
}

func (c *client) backup() *cobra.Command {
	return &cobra.Command{
		Use: "backup FILE", Short: "Write the cluster's state to a file; - is standard output", Args: cobra.ExactArgs(1),
		Long: "Write connectors, their target states and task configs to a file. It does not contain\noffsets, which are in Kafka. Secrets stay references, as in the configs. A secret that a\nconfig contains as plain text is also plain text in the file, so only its owner can read it.",
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := c.api().Backup(cmd.Context())
			if err != nil {
				return err
			}
			text, err := json.MarshalIndent(b, "", "  ")
			if err != nil {
				return err
			}
			text = append(text, '\n')
			if args[0] == "-" {
				_, err := cmd.OutOrStdout().Write(text)
				return err
			}
			if err := atomicfile.Write(args[0], text); err != nil {
				return err
			}
			say(cmd.OutOrStdout(), "%s: %d connectors of cluster %s\n", args[0], len(b.Connectors), b.ClusterID)
			return nil
		},
	}
}

func (c *client) restore() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore a backup's connectors into a new cluster", Args: cobra.ExactArgs(1),
		Long: "Restore a backup's connectors into a new cluster. Their tasks continue from their offsets in\nKafka. The cluster of the backup must no longer run: both would run the same tasks.",
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := os.ReadFile(args[0])
			if err != nil {
				return fault.New(fault.Invalid, "cannot read backup: %v", err)
			}
			var b api.Backup
			if err := json.Unmarshal(text, &b); err != nil {
				return fault.New(fault.Invalid, "%s is not a backup: %v", args[0], err)
			}
			out, err := c.api().Restore(cmd.Context(), &b, force)
			if err != nil {
				return err
			}
			say(cmd.OutOrStdout(), "%d connectors are restored\n", len(out.Connectors))
			for _, note := range out.Notes {
				say(cmd.OutOrStdout(), "%s\n", note)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"Replace the cluster's connectors. Pipelines that changed after the backup stay as they are.")
	return cmd
}

func newWorkerCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "worker", Short: "Manage workers"}
	var timeout time.Duration
	drain := &cobra.Command{
		Use: "drain NODE", Short: "Move all tasks off a worker, and assign it none until undrain", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.api().Drain(cmd.Context(), args[0], true); err != nil {
				return err
			}
			takesTasks := func(n api.Node) bool { return n.Worker && n.Alive && !n.Drained && n.ID != args[0] }
			if k, err := c.api().Cluster(cmd.Context()); err == nil && !slices.ContainsFunc(k.Nodes, takesTasks) {
				say(cmd.ErrOrStderr(), "warning: no other worker can take tasks; start one, or run millrace worker undrain %s\n", args[0])
			}
			return c.untilEmpty(cmd, args[0], timeout)
		},
	}
	drain.Flags().DurationVar(&timeout, "timeout", time.Minute, "How long to wait until the tasks have moved; 0: do not wait.")
	cmd.AddCommand(drain, &cobra.Command{
		Use: "undrain NODE", Short: "Assign tasks to a drained worker again", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.api().Drain(cmd.Context(), args[0], false) },
	})
	return cmd
}

// untilEmpty waits until a worker that is being drained has nothing left.
func (c *client) untilEmpty(cmd *cobra.Command, id string, timeout time.Duration) error {
	if timeout == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	var count atomic.Int64
	far := func() string { return fmt.Sprintf("%d tasks and connectors are still on %s", count.Load(), id) }
	if err := during(cmd, far, func() error { return c.waitEmpty(ctx, id, &count) }); err != nil {
		return err
	}
	say(cmd.OutOrStdout(), "%s is drained\n", id)
	return nil
}

// waitEmpty keeps count of what is left.
func (c *client) waitEmpty(ctx context.Context, id string, count *atomic.Int64) error {
	var left []string
	for {
		if k, err := c.api().Cluster(ctx); err == nil {
			left = nil
			for _, n := range k.Nodes {
				if n.ID == id {
					left = n.Units
				}
			}
			if len(left) == 0 {
				return nil
			}
			count.Store(int64(len(left)))
		}
		select {
		case <-ctx.Done():
			return fault.New(fault.Unavailable, "%s still runs %s: either no other worker may run them (placement.labels), or they are still moving", id, strings.Join(left, ", "))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

package cli

import (
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node"
)

func newNodeCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Run a node",
		Long:  "Run a node until it is stopped. Without flags, it is a complete system: coordinator, worker\nand an embedded Kafka broker. Each setting is a flag (--rest), an environment variable\n(MILLRACE_REST) and a key of the config file (rest).",
		Args:  cobra.NoArgs,
	}
	spec := config.Node()
	for _, k := range spec.Keys() {
		usage := k.Doc
		if len(k.OneOf) > 0 {
			usage += " One of: " + strings.Join(k.OneOf, ", ") + "."
		}
		cmd.Flags().String(k.Name, k.Default, usage)
	}
	cmd.Flags().StringVar(&file, "config", os.Getenv("MILLRACE_CONFIG"), "YAML file with settings, which have the same names as the flags.")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		given := map[string]string{}
		for _, k := range spec.Keys() {
			if f := cmd.Flags().Lookup(k.Name); f.Changed {
				given[k.Name] = f.Value.String()
			}
		}
		v, err := config.LoadNode(given, os.Environ(), file)
		if err != nil {
			return fault.New(fault.Invalid, "the node's settings are invalid:\n  %s",
				strings.ReplaceAll(err.Error(), "\n", "\n  "))
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		go func() {
			<-ctx.Done()
			stop() // a second signal ends the process at once
		}()
		return node.Run(ctx, node.Options{Settings: v, File: file, Version: Version, Commit: Commit})
	}
	return cmd
}

package node

import (
	"context"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/host/fileowner"
	"github.com/millrace/millrace/worker/connect"
)

// plugins makes the connectors of plugins known: programs, and plugins of Kafka Connect if the node has any. What it
// returns ends their processes.
func (n *node) plugins(ctx context.Context) (stop func(), err error) {
	path := n.v.List(config.PluginPath)
	programs, err := n.programs(path) //nolint:contextcheck // it has a time limit of its own
	if err != nil || len(path) == 0 && n.v.String(config.PluginProviders) == "" {
		return programs, err
	}
	java, err := n.javaPlugins(ctx, path)
	return func() { java(); programs() }, err
}

// programs makes known the connectors of programs in plugin.path and beside the millrace binary.
func (n *node) programs(path []string) (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if real, err := filepath.EvalSymlinks(self); err == nil {
		self = real
	}
	hosts, err := connect.RegisterPrograms(connect.ProgramOptions{
		Path: path, Beside: filepath.Dir(self), Data: filepath.Join(n.v.String(config.NodeData), "plugins"),
		Memory: n.v.Int(config.PluginMemory) << 20, Logger: n.log.With("component", "plugins"),
	})
	if err != nil {
		return func() {}, fault.New(fault.Invalid, "%v", err)
	}
	return hosts.Close, nil
}

// javaPlugins makes the plugins of Kafka Connect known.
func (n *node) javaPlugins(ctx context.Context, path []string) (stop func(), err error) {
	host := n.v.String(config.PluginHost)
	if host == "" {
		if host, err = findHost(); err != nil {
			return func() {}, err
		}
	}
	hosts, err := connect.Register(ctx, connect.Options{
		Path:        path,
		Discovery:   n.v.String(config.PluginDiscovery),
		Host:        host,
		JavaOptions: n.v.String(config.PluginJavaOptions),
		Data:        filepath.Join(n.v.String(config.NodeData), "plugins"),
		Logger:      n.log.With("component", "plugins"),
	})
	if err != nil {
		return func() {}, fault.New(fault.Invalid, "%v", err)
	}
	if file := n.v.String(config.PluginProviders); file != "" {
		providers, err := config.ReadProviders(file)
		if err == nil {
			err = hosts.Provide(ctx, providers)
		}
		if err != nil {
			hosts.Close()
			return func() {}, fault.New(fault.Invalid, "%s: %v", config.PluginProviders, err)
		}
	}
	return hosts.Close, nil
}

// findHost returns the folder with the Java program: beside this one, or where packages install it. If there is none,
// it returns the first place, which errors then name.
func findHost() (string, error) {
	const name = "connect-host"
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	first := filepath.Join(filepath.Dir(self), name)
	for _, dir := range []string{first, filepath.Join(filepath.Dir(self), "../lib/millrace", name)} {
		if _, err := os.Stat(dir); err == nil {
			return dir, fileowner.Check(dir)
		}
	}
	return first, nil
}

package node

import (
	"path/filepath"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/worker/plugin"
	"github.com/millrace/millrace/worker/runner"
)

// secretData are the files and directories of the data directory that functions have no business with. They may keep
// files of their own beside them.
var secretData = []string{
	"raft",
	"code",
	"functions",
	"kafka",
	"cluster-secret",
	"running.json",
	"crash.log",
	"crash.last.log",
}

// functionRights reads from the settings what functions may do on this node.
func (n *node) functionRights() (runner.FunctionRights, error) {
	r := runner.FunctionRights{User: n.v.String(config.NodeFunctionUser)}
	if r.User != "" {
		own, err := plugin.Own(r.User)
		if err != nil {
			return r, fault.New(fault.Invalid, "setting %s: %v", config.NodeFunctionUser, err)
		}
		if own {
			return runner.FunctionRights{}, nil
		}
	}
	r.Private = config.ReferencedFiles(n.v.Given())
	login := config.NodeLogin(n.v)
	paths := []string{n.file, n.v.String(config.PluginProviders), login.Keytab, login.TokenFile()}
	for _, key := range []string{config.ClusterKey, config.RESTKey, config.KafkaKey, config.RESTLogins} {
		paths = append(paths, n.v.String(key))
	}
	for _, path := range paths {
		if path != "" {
			r.Private = append(r.Private, path)
		}
	}
	for _, name := range secretData {
		r.Private = append(r.Private, filepath.Join(n.v.String(config.NodeData), name))
	}
	return r, nil
}

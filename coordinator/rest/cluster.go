package rest

import (
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// maxBackup bounds the body of a restore (I8): some ten thousand connectors.
const maxBackup = 256 << 20

// clusterRoutes are those that run the cluster itself.
func clusterRoutes() []route {
	const get, put, post, del = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	none := func(status int) map[int]any { return map[int]any{status: nil} }
	const at = api.Prefix + "/cluster"
	return []route{
		{method: get, path: at, handle: cluster, about: "Nodes of the cluster and their tasks.", out: ok(api.Cluster{})},
		{method: get, path: api.Prefix + "/condition", handle: condition, local: true, about: "This node's clock and disk, and whether it can reach the REST API of the other nodes.", out: ok(api.Condition{})},
		{
			method: del, path: at + "/nodes/{node}", handle: removeNode, about: "Remove a node that is dead or will be stopped.",
			out: none(http.StatusNoContent),
		},
		{method: put, path: at + "/nodes/{node}/drain", handle: drain(true), about: "Move a worker's tasks to other workers and assign no new ones to it.", out: none(http.StatusAccepted)},
		{
			method: put, path: at + "/nodes/{node}/undrain", handle: drain(false),
			about: "Assign tasks to a drained worker again.", out: none(http.StatusAccepted),
		},
		{method: post, path: at + "/transfer", handle: transfer, about: "Transfer leadership to the node in the body, or to the coordinator with the newest log.", in: api.Transfer{}, out: ok(api.Transfer{})},
		{method: get, path: at + "/backup", handle: backup, about: "Backup of the cluster's state: connectors, configs, drained workers.", out: ok(api.Backup{})},
		{
			method: post, path: at + "/restore", handle: restoreBackup, maxBody: maxBackup,
			about: "Restore a backup into an empty cluster.",
			query: []param{{name: "force", boolean: true, about: "Also restore into a cluster with connectors; the backup replaces them."}}, in: api.Backup{}, out: ok(api.Restored{}),
		},
	}
}

func cluster(s *Server, _ *http.Request) (int, any, error) {
	return http.StatusOK, s.opts.Herder.NodeManager.Cluster(s.opts.Version), nil
}

func removeNode(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.NodeManager.RemoveNode(r.Context(), seg(r, 4))
}

func drain(drained bool) handler {
	return func(s *Server, r *http.Request) (int, any, error) {
		return http.StatusAccepted, nil, s.opts.Herder.NodeManager.Drain(r.Context(), seg(r, 4), drained)
	}
}

func transfer(s *Server, r *http.Request) (int, any, error) {
	var in api.Transfer
	if r.ContentLength != 0 {
		if err := body(r, &in); err != nil {
			return 0, nil, err
		}
	}
	out, err := s.opts.Herder.NodeManager.Transfer(r.Context(), in.Node)
	return http.StatusOK, out, err
}

func backup(s *Server, r *http.Request) (int, any, error) {
	b, err := s.opts.Herder.BackupManager.Backup(r.Context(), s.opts.Version)
	return http.StatusOK, b, err
}

func restoreBackup(s *Server, r *http.Request) (int, any, error) {
	var in api.Backup
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	force := strings.EqualFold(r.URL.Query().Get("force"), "true")
	out, err := s.opts.Herder.BackupManager.Restore(r.Context(), &in, force)
	return http.StatusOK, out, err
}

package rest

import (
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/api"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// either is a body that has one of several types.
type either []any

// routes is the API: what is served, and what /openapi.json and /docs say of it.
func (s *Server) routes() []route {
	const get, put, post, del, patch = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodPatch
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	none := func(status int) map[int]any { return map[int]any{status: nil} }
	expand := param{name: "expand", many: true, about: "status, info, or both (repeat the parameter). The response is then an object with the names as keys, instead of a list of names."}
	list := []route{
		{method: get, path: "/", raw: rootOrConsole, local: true, about: "Version of the API and the brokers' cluster id. Redirects browsers to the console.", out: ok(api.ServerInfo{})},
		{
			method: get, path: "/health", handle: health, local: true, about: "Whether this node can serve.",
			out: map[int]any{http.StatusOK: api.Health{}, http.StatusServiceUnavailable: api.Health{}, http.StatusInternalServerError: api.Health{}},
		},
		{
			method: get, path: "/connector-plugins", handle: plugins, local: true, about: "Connector classes of this node.",
			out:   ok([]api.PluginInfo{}),
			query: []param{{name: "connectorsOnly", boolean: true, about: "false: also list transformations, predicates and converters. Default: true."}},
		},
		{
			method: get, path: "/connector-plugins/{plugin}/config", handle: pluginConfig, local: true, about: "Keys of a class's config.", out: ok([]api.ConfigKey{}),
			query: []param{{name: "version", about: "A version (1.0.0), a range ([1,2)) or latest."}},
		},
		{
			method: put, path: "/connector-plugins/{plugin}/config/validate", handle: validate, in: nullableConfig{}, out: ok(api.ConfigInfos{}),
			about: "Validate a config and list all problems by key. Nothing changes.",
		},
		{method: get, path: "/connectors", handle: list, about: "Connectors.", query: []param{expand}, out: ok(either{[]string{}, map[string]api.Expanded{}})},
		{method: post, path: "/connectors", handle: create, about: "Create a connector.", in: api.CreateConnector{}, out: map[int]any{http.StatusCreated: api.ConnectorInfo{}}},
		{method: get, path: "/connectors/{connector}", handle: getConnector, about: "A connector's config and tasks.", out: ok(api.ConnectorInfo{})},
		{method: del, path: "/connectors/{connector}", handle: deleteConnector, about: "Delete a connector. Its topics and offsets stay.", out: none(http.StatusNoContent)},
		{method: get, path: "/connectors/{connector}/config", handle: getConfig, about: "A connector's config, with references to secrets unresolved.", out: ok(map[string]string{})},
		{
			method: put, path: "/connectors/{connector}/config", handle: putConfig, about: "Create a connector, or replace its config.", in: api.GivenConfig{},
			out: map[int]any{http.StatusOK: api.ConnectorInfo{}, http.StatusCreated: api.ConnectorInfo{}},
		},
		{method: patch, path: "/connectors/{connector}/config", handle: patchConfig, about: "Change single keys of a config; null removes a key.", in: nullableConfig{}, out: ok(api.ConnectorInfo{})},
		{method: get, path: "/connectors/{connector}/status", handle: status, about: "State of a connector and its tasks.", out: ok(api.ConnectorStatus{})},
		{method: get, path: "/connectors/{connector}/tasks", handle: tasks, about: "A connector's tasks with their configs.", out: ok([]api.TaskInfo{})},
		{method: post, path: "/connectors/{connector}/tasks", handle: unsigned, local: true, about: "Always answers 400. Kafka Connect's workers use this path among themselves, with signed requests."},
		{method: put, path: "/connectors/{connector}/fence", handle: unsigned, local: true, about: "Always answers 400. Kafka Connect's workers use this path among themselves, with signed requests."},
		{method: get, path: "/connectors/{connector}/tasks-config", handle: tasksConfig, about: "Configs of all tasks by name, as in Kafka Connect before 4.0.", out: ok(map[string]map[string]string{})},
		{method: get, path: "/connectors/{connector}/tasks/{task}/status", handle: taskStatus, about: "State of one task.", out: ok(api.TaskState{})},
		{method: post, path: "/connectors/{connector}/tasks/{task}/restart", handle: restartTask, about: "Restart one task.", out: none(http.StatusNoContent)},
		{
			method: post, path: "/connectors/{connector}/restart", handle: restart, about: "Restart a connector.",
			query: []param{
				{name: "includeTasks", boolean: true, about: "true: also restart the connector's tasks."},
				{name: "onlyFailed", boolean: true, about: "true: restart only failed tasks, and the connector if it has failed."},
			},
			out: map[int]any{http.StatusNoContent: nil, http.StatusAccepted: api.ConnectorStatus{}},
		},
		{method: put, path: "/connectors/{connector}/pause", handle: s.setTarget(commandv1.TargetState_TARGET_STATE_PAUSED, http.StatusAccepted), about: "Pause a connector: its tasks stay on their workers but process nothing.", out: none(http.StatusAccepted)},
		{method: put, path: "/connectors/{connector}/resume", handle: s.setTarget(commandv1.TargetState_TARGET_STATE_RUNNING, http.StatusAccepted), about: "Resume a paused or stopped connector.", out: none(http.StatusAccepted)},
		{method: put, path: "/connectors/{connector}/stop", handle: s.setTarget(commandv1.TargetState_TARGET_STATE_STOPPED, http.StatusNoContent), about: "Stop a connector: its tasks end.", out: none(http.StatusNoContent)},
		{
			method: get, path: "/connectors/{connector}/offsets", handle: getOffsets, out: ok(api.Offsets{}),
			about: "Stored offsets of a source, or of the consumer group of a sink or transform. " +
				"For a stopped connector, the node first waits up to 15 s for its tasks to end.",
		},
		{method: patch, path: "/connectors/{connector}/offsets", handle: patchOffsets, about: "Change offsets of a stopped connector. null deletes the offset of a partition; partitions that are not listed keep theirs.", in: api.Offsets{}, out: ok(api.Message{})},
		{
			method: del, path: "/connectors/{connector}/offsets", handle: deleteOffsets,
			about: "Delete all offsets of a stopped connector.", out: ok(api.Message{}),
		},
		{method: get, path: "/connectors/{connector}/topics", handle: topics, about: "Topics that a connector has used since it was created, or since the list was reset.", out: ok(map[string]api.Topics{})},
		{
			method: put, path: "/connectors/{connector}/topics/reset", handle: resetTopics,
			about: "Reset the list of topics that a connector has used.", out: none(http.StatusAccepted),
		},
		{method: get, path: "/admin/loggers", handle: loggers, local: true, about: "Log levels of this node.", out: ok(map[string]api.Logger{})},
		{method: get, path: "/admin/loggers/{logger}", handle: logger, local: true, about: "Level of one logger.", out: ok(api.Logger{})},
		{
			method: put, path: "/admin/loggers/{logger}", handle: setLevel, local: true, in: api.SetLevel{},
			about: "Set the level of a logger and its children, until the node restarts.",
			query: []param{{name: "scope", about: "worker (the default): this node; cluster: all nodes."}},
			out:   map[int]any{http.StatusOK: []string{}, http.StatusNoContent: nil},
		},
		{
			method: get, path: api.Prefix + "/connectors/{connector}/progress", handle: progress,
			about: "Progress of a connector's tasks.", out: ok(api.Progress{}),
		},
		{
			method: get, path: api.Prefix + "/connectors/{connector}/audit", handle: audit,
			about: "Result of comparing a connector's topics with its ledger.", out: ok(api.Audit{}),
		},
		{method: get, path: api.Prefix + "/connectors/{connector}/events", handle: events, about: "Events of a connector's tasks: starts, failures, retries, restarts.", out: ok(api.Events{})},
		{
			method: get, path: api.Prefix + "/connectors/{connector}/logs", handle: logs,
			about: "The latest log lines of a connector on all nodes.", out: ok(api.Logs{}),
		},
		{
			method: get, path: api.Prefix + "/node/logs/{connector}", handle: nodeLogs, local: true,
			about: "The latest log lines of a connector on this node.", out: ok(api.Logs{}),
		},
		{method: post, path: api.Prefix + "/connectors/{connector}/signals", handle: signal, about: "Send a signal to a connector's tasks, for example to read tables again.", in: api.Signal{}, out: none(http.StatusAccepted)},
		{
			method: get, path: api.Prefix + "/live", handle: live, local: true, about: "Whether the process is alive.",
			out: ok(api.Health{}),
		},
		{
			method: get, path: api.Prefix + "/ready", handle: ready, local: true,
			about: "Whether this node is ready; if not, why.",
			out:   map[int]any{http.StatusOK: api.Health{}, http.StatusServiceUnavailable: api.Health{}},
		},
		{method: get, path: "/metrics", raw: metrics, local: true, about: "This node's metrics in Prometheus' text form.", media: "text/plain", out: ok("")},
		{
			method: get, path: "/openapi.json", handle: s.openAPI, local: true, about: "This API description.",
			out: ok(map[string]any{}),
		},
		{
			method: get, path: "/docs", handle: s.docs, local: true, about: "This API description as a web page.",
			media: "text/html", out: ok(""),
		},
	}
	list = append(list, pipelineRoutes()...)
	list = append(list, clusterRoutes()...)
	list = append(list, functionRoutes()...)
	list = append(list, consoleRoutes()...)
	list = append(list, recordRoutes()...)
	list = append(list, pageRoutes()...)
	list = append(list, historyRoutes()...)
	list = append(list, failedInputRoutes()...)
	list = append(list, sourceRoutes()...)
	list = append(list, comparisonRoutes()...)
	list = append(list, operationRoutes()...)
	for i := range list {
		if list[i].path != "/" {
			list[i].segs = strings.Split(strings.TrimPrefix(list[i].path, "/"), "/")
		}
	}
	return list
}

// nullableConfig is a GivenConfig whose values may be null: the key goes, or is found wrong.
type nullableConfig map[string]any

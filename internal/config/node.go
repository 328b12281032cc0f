package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/connectors/configdef"
)

// The node's settings. Each is a flag (--rest), an environment variable (MILLRACE_REST) and a key of the config file (rest).
const (
	NodeID            = "id"
	NodeData          = "data"
	NodeREST          = "rest"
	NodeRESTAdvertise = "rest-advertise"
	NodeCluster       = "cluster"
	NodeClusterAdvert = "cluster-advertise"
	NodeJoin          = "join"
	NodeRoles         = "roles"
	NodeBrokers       = "brokers"
	NodeEmbedded      = "embedded-kafka"
	NodeLabels        = "labels"
	NodeOffsetsTopic  = "offsets-topic"
	NodeReplaces      = "replaces-clusters"
	NodeKeyPartitions = "key-partitions"
	NodeTopicReplicas = "topic-replicas"
	NodeLogLevel      = "log-level"
	NodeLogFormat     = "log-format"
	NodeLease         = "lease-ms"
	NodeHeartbeat     = "heartbeat-ms"
	NodeElection      = "election-timeout-ms"
	NodeGrace         = "shutdown-timeout-ms"
	NodeProfile       = "profile"
	NodeDrain         = "drain-timeout-ms"
	NodeBootstrap     = "bootstrap-expect"
	NodeCapacity      = "capacity"
	NodeMoves         = "moves-max"
	NodeSnapEntries   = "raft-snapshot-entries"
	NodeSnapInterval  = "raft-snapshot-interval-ms"
	NodeTrailing      = "raft-trailing-entries"
	NodeCodeMax       = "code-max-mb"
	NodeCodeCache     = "function-cache-max-mb"
	NodeFunctionUser  = "function-user"
	NodeInstancesMax  = "function-instances-max"
	PluginPath        = "plugin.path"
	PluginDiscovery   = "plugin.discovery"
	PluginHost        = "plugin.host"
	PluginJavaOptions = "plugin.java.options"
	PluginProviders   = "plugin.providers.file"
	PluginMemory      = "plugin.memory.max.mb"
)

// Node declares the settings of a node.
func Node() *configdef.Spec {
	s := func(name, def, group, doc, example string) configdef.Key {
		return configdef.Key{Name: name, Type: configdef.String, Default: def, Group: group, Doc: doc, Example: example}
	}
	keys := []configdef.Key{
		s(NodeID, "", "Node", "Name of the node, unique in the cluster and unchanged after a restart. Empty: the node creates one and stores it in the data directory.", "node1"),
		s(NodeData, "millrace-data", "Node", "Directory for all data of the node: the Raft log, code of functions, and topics of the embedded broker.", "/var/lib/millrace"),
		{Name: NodeRoles, Type: configdef.List, Default: "coordinator,worker", OneOf: []string{"coordinator", "worker"}, Group: "Node", Doc: "Roles of the node: coordinator (stores the cluster's state; use 1, 3 or 5), worker (runs tasks), or both.", Example: "worker"},
		s(NodeREST, "127.0.0.1:8083", "Addresses", "Listen address of the REST API. :8083 listens on all interfaces. Without logins (rest-logins) or client certificates (rest-tls-client-auth), everybody who can reach it can manage the cluster.", ":8083"),
		s(NodeRESTAdvertise, "", "Addresses", "Address at which other nodes reach the REST API. Empty: the listen address.", "node1:8083"),
		s(NodeCluster, "127.0.0.1:8084", "Addresses", "Listen address for other nodes (Raft, worker sessions "+
			"and instances of functions). A node that is only a worker takes a free port if this one "+
			"is not set or is busy.", ":8084"),
		s(
			NodeClusterAdvert, "", "Addresses",
			"Address at which other nodes reach the cluster port. Empty: the listen address, with this machine's name if it has no host (:8084).", "node1:8084",
		),
		{
			Name:    NodeJoin,
			Type:    configdef.List,
			Default: "",
			Group:   "Addresses",
			Check:   hostPorts,
			Doc:     "Cluster addresses of the nodes to join. A node with this setting never creates a cluster alone. Empty: a new node creates its own cluster.",
			Example: "node1:8084,node2:8084",
		},
		{
			Name:    NodeBootstrap,
			Type:    configdef.Int,
			Default: "0",
			Check:   groupSize,
			Group:   "Addresses",
			Doc:     "Number of new coordinators that create a cluster together: 3 or 5. All must have this setting, and the addresses of all in join. They wait for each other; if a cluster already exists, a new node joins it. 0: a new coordinator joins a cluster or creates its own.",
			Example: "3",
		},
		{
			Name:    NodeBrokers,
			Type:    configdef.List,
			Default: "",
			Group:   "Kafka",
			Check:   hostPorts,
			Doc:     "Kafka brokers. Empty: a node that creates a cluster starts the embedded broker; a node that joins uses the cluster's brokers.",
			Example: "kafka1:9092,kafka2:9092",
		},
		s(
			NodeEmbedded, "127.0.0.1:9092", "Kafka",
			"Listen address of the embedded broker, which runs if brokers is not set. It stores its topics in the data directory. It is for tests and small installations, not for production. If a cluster with a single coordinator uses other brokers, setting this key makes it use the embedded broker again.", "127.0.0.1:9092",
		),
		s(
			NodeOffsetsTopic, "millrace-offsets", "Kafka",
			"Topic for source offsets, in Kafka Connect's format.", "connect-offsets",
		),
		{
			Name: NodeReplaces, Type: configdef.List, Default: "", Group: "Kafka",
			Doc: "Ids of stopped clusters whose offsets this cluster takes over. A cluster refuses the offsets of all " +
				"other clusters on the same Kafka. A restored backup does not need this setting.",
			Example: "5f0c1e9ab2d47788c3a1e0",
		},
		{
			Name: NodeKeyPartitions, Type: configdef.List, Default: "", Group: "Kafka",
			Check: func(v string) error { _, err := parseKeyPartitions(strings.Split(v, ",")); return err },
			Doc: "Number of partitions that the keys of a topic use, as topic=number. Other topics keep the number " +
				"that they had at their first key. A new number moves keys, so all readers must be at the topic's end.",
			Example: "shop.public.orders=8",
		},
		{
			Name: NodeTopicReplicas, Type: configdef.Int, Default: "0", HasMin: true, HasMax: true, Max: 32767, Group: "Kafka",
			Doc: "Number of replicas of the topics that Millrace creates, unless a connector sets its own. 0: three, " +
				"or as many as there are brokers, or the brokers' default if that is higher. Use one value on all nodes.",
		},
		{
			Name:    NodeLabels,
			Type:    configdef.List,
			Default: "",
			Check:   labels,
			Group:   "Node",
			Doc:     "Labels of the node, as name=value; connectors select them with placement.labels. The label zone names a failure zone: the cluster spreads a connector's tasks over zones.",
			Example: "zone=a,disk=ssd",
		},
		{
			Name:    NodeCapacity,
			Type:    configdef.Int,
			Default: "1",
			HasMin:  true,
			Min:     1,
			HasMax:  true,
			Max:     1000,
			Group:   "Node",
			Doc:     "Capacity of the worker relative to others. A worker with capacity 2 gets twice the tasks, by weight, of one with capacity 1.",
		},
		{
			Name:    NodeLogLevel,
			Type:    configdef.String,
			Default: "info",
			OneOf:   []string{"debug", "info", "warn", "error"},
			Group:   "Log",
			Doc:     "Lowest level of log lines to write.",
		},
		{
			Name:    NodeLogFormat,
			Type:    configdef.String,
			Default: "text",
			OneOf:   []string{"text", "json"},
			Group:   "Log",
			Doc:     "Format of the log, which goes to standard error.",
		},
		s(
			NodeProfile, "", "Log",
			"Listen address for Go's profiles (/debug/pprof/), which show where time and memory go. Empty: off. Profiles reveal the process's internals: use a local address.", "127.0.0.1:6060",
		),
		{
			Name:    NodeLease,
			Type:    configdef.Int,
			Default: "1500",
			HasMin:  true,
			Min:     500,
			Group:   "Timing",
			Doc: "Lease: how long a worker may run tasks without contact to the leader, in milliseconds. " +
				"The tasks of a dead worker move after this time plus one eighth. " +
				"On a busy machine, a lease below 6 s grows up to four times, and to at most 6 s. " +
				"A single node keeps its tasks however slow it is. Use the same value on all coordinators.",
		},
		{
			Name:    NodeHeartbeat,
			Type:    configdef.Int,
			Default: "200",
			HasMin:  true,
			Min:     50,
			Group:   "Timing",
			Doc:     "Interval of workers' heartbeats, in milliseconds. It must be well below a third of the lease.",
		},
		{
			Name:    NodeElection,
			Type:    configdef.Int,
			Default: "400",
			HasMin:  true,
			Min:     300,
			Group:   "Timing",
			Doc:     "How long coordinators wait for a silent leader before they elect another one, in milliseconds. Raft checks at random intervals, so an election can start up to three times as late. Three times this value must be less than lease-ms, so that tasks keep running.",
		},
		{
			Name:    NodeGrace,
			Type:    configdef.Int,
			Default: "5000",
			HasMin:  true,
			Min:     100,
			Group:   "Timing",
			Doc:     "Time limit for stopping a task, in milliseconds. After that, the worker aborts it.",
		},
		{
			Name:    NodeDrain,
			Type:    configdef.Int,
			Default: "20000",
			HasMin:  true,
			Group:   "Timing",
			Doc:     "How long a stopping worker (SIGTERM) waits until its tasks have moved to other workers, in milliseconds. After that, it stops the remaining tasks, which then move. 0: it stops all tasks at once.",
		},
		{
			Name:    NodeMoves,
			Type:    configdef.Int,
			Default: "8",
			HasMin:  true,
			Min:     1,
			Group:   "Timing",
			Doc:     "Number of running tasks that move at the same time, to a new worker or away from a drained one. Use the same value on all coordinators.",
		},
		sweepRateKey(),
		{
			Name:    NodeSnapEntries,
			Type:    configdef.Int,
			Default: "8192",
			HasMin:  true,
			Min:     1,
			Group:   "Raft log",
			Doc:     "Number of changes after which a coordinator replaces the log of the cluster's state by a Raft snapshot on disk.",
		},
		{
			Name:    NodeSnapInterval,
			Type:    configdef.Int,
			Default: "30000",
			HasMin:  true,
			Min:     5,
			Group:   "Raft log",
			Doc:     "Interval in milliseconds of the check whether a Raft snapshot is due.",
		},
		{
			Name:    NodeTrailing,
			Type:    configdef.Int,
			Default: "4096",
			HasMin:  true,
			Group:   "Raft log",
			Doc:     "Number of changes that stay in the log after a Raft snapshot, so that a coordinator after a short absence does not need the whole snapshot.",
		},
		{
			Name:    NodeCodeMax,
			Type:    configdef.Int,
			Default: "2048",
			HasMin:  true,
			Min:     1,
			Group:   "Functions",
			Doc:     "Limit of stored code of deployed functions on a coordinator, in MiB. When it is reached, uploads fail. Use the same value on all coordinators.",
		},
		{
			Name:    NodeCodeCache,
			Type:    configdef.Int,
			Default: "1024",
			HasMin:  true,
			Min:     1,
			Group:   "Functions",
			Doc:     "Limit of unpacked code of functions in a worker's data directory, in MiB. The worker deletes unused code when it needs space.",
		},
		{
			Name: NodeInstancesMax, Type: configdef.Int, Default: "0", HasMin: true, Group: "Functions", Example: "16",
			Doc: "Largest number of instances of functions with --max auto on this worker. A task's first instance " +
				"counts, but always starts. 0: one for each core, or up to eight if they mostly wait.",
		},
		s(
			NodeFunctionUser, "", "Functions",
			"User that runs functions on this node if their connector sets none (function.user): a name, UID or UID:GID. Only a node that runs as root can use another user. Empty: the node's own user, but if Linux has Landlock, functions cannot read the node's keys, logins, log and environment. If you set the node's own user by name, functions have no such protection.", "millrace-fn",
		),
	}
	keys = slices.Concat(keys, pluginKeys(), kafkaKeys(), tlsKeys(), restKeys(), oidcKeys(), vaultKeys())
	return configdef.New(withEnv(keys)...).Cross(nodeChecks).Cross(kafkaChecks).Cross(tlsChecks).Cross(oidcChecks)
}

// pluginKeys are for Kafka Connect's plugins. The first two are keys of its workers.
func pluginKeys() []configdef.Key {
	return []configdef.Key{
		{
			Name: PluginPath, Type: configdef.List, Default: "", Group: "Plugins", Example: "/usr/share/java,/opt/connectors",
			Doc: "Folders with plugins, comma-separated. Each child is a plugin: a program with connectors, a folder " +
				"with a millrace.json, or a plugin of Kafka Connect (a jar, or a folder with jars), which needs " +
				"Java 17 or later. Connectors run on the workers that have their plugin.",
		},
		{
			Name: PluginDiscovery, Type: configdef.String, Default: "hybrid_warn", Group: "Plugins",
			OneOf: []string{"only_scan", "hybrid_warn", "hybrid_fail", "service_load"},
			Doc:   "How the node finds the classes of a new plugin. service_load is quicker, but only finds classes that the plugin lists in a manifest.",
		},
		{
			Name: PluginHost, Type: configdef.String, Default: "", Group: "Plugins", Example: "/usr/share/millrace/connect-host",
			Doc: "Folder with the jars of the program that runs the plugins. Empty: connect-host beside the millrace binary, or in ../lib/millrace.",
		},
		{
			Name: PluginJavaOptions, Type: configdef.String, Default: "-Xmx1g", Group: "Plugins", Example: "-Xmx4g",
			Doc: "Options of Java for that program. It runs once for each plugin that is in use, with all tasks of that plugin on the node.",
		},
		{
			Name: PluginProviders, Type: configdef.String, Default: "", Group: "Plugins",
			Example: "/etc/kafka/connect-distributed.properties",
			Doc: "Properties file that declares config providers of plugins, with Kafka Connect's keys config.providers*. " +
				"References in connectors' configs can then name them. The node ignores the file's other keys.",
		},
		{
			Name: PluginMemory, Type: configdef.Long, Default: "1024", HasMin: true, Min: 0, Group: "Plugins", Example: "4096",
			Doc: "Memory that the program of one connector may use on the node, in MB. The node kills a program that uses more, and its tasks restart. 0: no limit. Java has a limit of its own (plugin.java.options).",
		},
	}
}

func groupSize(v string) error {
	switch strings.TrimSpace(v) {
	case "0", "1", "3", "5":
		return nil
	}
	return fmt.Errorf("the number of coordinators must be 1, 3 or 5")
}

// KeyPartitions returns the node setting key-partitions by topic.
func KeyPartitions(v configdef.Values) map[string]int32 {
	out, _ := parseKeyPartitions(v.List(NodeKeyPartitions)) // checked by the spec
	return out
}

func parseKeyPartitions(items []string) (map[string]int32, error) {
	out := map[string]int32{}
	for _, item := range items {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		topic, number, _ := strings.Cut(item, "=")
		n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 32)
		if topic = strings.TrimSpace(topic); err != nil || n < 1 || topic == "" {
			return nil, fmt.Errorf("%q is not in the form topic=number, with a number of at least 1", item)
		}
		out[topic] = int32(n)
	}
	return out, nil
}

func hostPorts(v string) error {
	for item := range strings.SplitSeq(v, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(item); err != nil {
			return fmt.Errorf("%q is not in the form host:port", item)
		}
	}
	return nil
}

func nodeChecks(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	roles := v.List(NodeRoles)
	if len(roles) == 0 {
		out = append(out, configdef.Problem{Key: NodeRoles, Message: "Invalid value for configuration roles: use coordinator, worker or both"})
	}
	if !slices.Contains(roles, "coordinator") && len(v.List(NodeJoin)) == 0 {
		out = append(out, configdef.Problem{Key: NodeJoin, Message: "A node with only the role worker needs the cluster address of a coordinator: set join (--join, MILLRACE_JOIN)"})
	}
	if v.OK(NodeBootstrap) && v.Int(NodeBootstrap) > 1 && int64(len(v.List(NodeJoin))) < v.Int(NodeBootstrap)-1 {
		out = append(out, configdef.Problem{Key: NodeBootstrap, Message: fmt.Sprintf("Invalid value %d for configuration bootstrap-expect: join must have the cluster addresses of all these coordinators, but has %d", v.Int(NodeBootstrap), len(v.List(NodeJoin)))})
	}
	if v.OK(NodeBootstrap) && v.Int(NodeBootstrap) > 1 && len(v.List(NodeBrokers)) == 0 {
		out = append(out, configdef.Problem{Key: NodeBrokers, Message: "Coordinators that create a cluster together (bootstrap-expect) cannot use the embedded broker: set brokers (--brokers, MILLRACE_BROKERS)"})
	}
	if v.OK(NodeLease) && v.OK(NodeHeartbeat) && v.Int(NodeHeartbeat)*3 > v.Int(NodeLease) {
		out = append(out, configdef.Problem{Key: NodeHeartbeat, Message: fmt.Sprintf("Invalid value %d for configuration heartbeat-ms: it must be at most a third of lease-ms (%d)", v.Int(NodeHeartbeat), v.Int(NodeLease))})
	}
	if v.OK(NodeLease) && v.OK(NodeElection) && v.Int(NodeElection)*3 > v.Int(NodeLease) {
		out = append(out, configdef.Problem{Key: NodeElection, Message: fmt.Sprintf("Invalid value %d for configuration election-timeout-ms: it must be at most a third of lease-ms (%d), so that an election does not stop tasks", v.Int(NodeElection), v.Int(NodeLease))})
	}
	return out
}

// LoadNode puts a node's settings together: flags over environment over file over defaults. All problems come back at once.
func LoadNode(flags map[string]string, env []string, file string) (configdef.Values, error) {
	spec := Node()
	given := map[string]string{}
	var problems []configdef.Problem
	if file != "" {
		fromFile, err := readFile(file)
		if err != nil {
			return configdef.Values{}, err
		}
		for _, p := range spec.Unknown(fromFile) {
			p.Message = file + ": " + p.Message
			problems = append(problems, p)
		}
		maps.Copy(given, fromFile)
	}
	byEnv := map[string]string{}
	for _, k := range spec.Keys() {
		byEnv[k.Env] = k.Name
	}
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if key, ok := byEnv[name]; ok {
			given[key] = value
		}
	}
	maps.Copy(given, flags)
	v, bad := spec.Parse(given)
	return v, configdef.AsError(append(problems, bad...))
}

// readFile reads a YAML file of settings; lists may be YAML lists. Values stay as they are written: 0071 may be a password.
func readFile(path string) (map[string]string, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("config file %s does not exist", path)
	}
	if err != nil {
		return nil, fmt.Errorf("config file: %w", err)
	}
	var raw map[string]yaml.Node
	if err := yaml.Unmarshal(b, &raw); err != nil {
		return nil, fmt.Errorf("config file %s: %w", path, err)
	}
	out := map[string]string{}
	for k, n := range raw {
		out[k] = written(&n)
	}
	return out, nil
}

// written is the text of a value: a list's with commas between, a map's as NAME=VALUE.
func written(n *yaml.Node) string {
	var parts []string
	switch n.Kind {
	case yaml.AliasNode:
		return written(n.Alias)
	case yaml.SequenceNode:
		for _, item := range n.Content {
			parts = append(parts, written(item))
		}
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			parts = append(parts, n.Content[i].Value+"="+written(n.Content[i+1]))
		}
		slices.Sort(parts)
	case yaml.ScalarNode:
		if n.ShortTag() != "!!null" {
			return n.Value
		}
	case yaml.DocumentNode:
	}
	return strings.Join(parts, ",")
}

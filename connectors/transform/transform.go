// Package transform declares the connector class that runs a user's function between topics. Its loop is the worker's own
// (worker/pipe); here is what users configure.
package transform

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/transform/mapping"
)

// The keys.
const (
	Output       = "transform.output.topic"
	Routes       = "transform.routes"
	Mapping      = "transform.mapping"
	MappingCost  = "transform.mapping.cost.max"
	Name         = "function.name"
	Command      = "function.command"
	Address      = "function.address"
	TLS          = "function.tls"
	TLSCA        = "function.tls.ca"
	TLSCert      = "function.tls.cert"
	TLSKey       = "function.tls.key"
	Dir          = "function.dir"
	EnvPrefix    = "function.env."
	ConfigPrefix = "function.config."
	StartTimeout = "function.start.timeout.ms"
	BatchTimeout = "function.batch.timeout.ms"
	BatchMax     = "function.batch.max.records"
	Crashes      = "function.max.crashes"
	InstancesMin = "function.instances.min"
	InstancesMax = "function.instances.max"
	IdleTimeout  = "function.idle.timeout.ms"
	DrainTarget  = "function.drain.target.ms"
	MemoryMax    = "function.memory.max.mb"
	CPUMax       = "function.cpu.max"
	FilesMax     = "function.files.max"
	ProcessesMax = "function.processes.max"
	User         = "function.user"
)

var rowEffects = configdef.RowEffects{
	Change: []string{
		Output, Routes, Mapping, Name, Command, Address, Dir, EnvPrefix, ConfigPrefix, Tables, MappingDeletes,
		State, Event, Destination, JoinTable, JoinPrefix, AggregateTable, AggregateBy, AggregateSum, AggregateInto,
		EnumNames,
	},
	Stay: []string{
		MappingCost, TLS, TLSCA, TLSCert, TLSKey, StartTimeout, BatchTimeout, BatchMax, Crashes, InstancesMin,
		InstancesMax, DrainTarget, IdleTimeout, MemoryMax, CPUMax, FilesMax, ProcessesMax, User, Renames, Runtime,
		Columns,
	},
}

// Spec is the class's own keys.
func Spec() *configdef.Spec {
	return configdef.New(
		configdef.Key{
			Name:       Output,
			Type:       configdef.String,
			Required:   true,
			Importance: configdef.High,
			Group:      "Transform",
			Example:    "orders.clean",
			Doc:        "Topic for the records that the function keeps or creates.",
		},
		configdef.Key{
			Name:       Routes,
			Type:       configdef.List,
			Default:    "",
			Importance: configdef.Medium,
			Group:      "Transform",
			Doc:        "More topics to which the function may send records. Any other topic fails the task.",
		},
		configdef.Key{
			Name:       Mapping,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.High,
			Group:      "Transform",
			Width:      configdef.WidthLong,
			Example:    `value.type == "DELETE" ? drop : {"value": value.rows(r, r.change("email", "***"))}`,
			Doc:        "CEL expression that decides what happens to each record. The worker evaluates it, so no function is needed. docs/reference/expressions.md describes the language.",
		},
		configdef.Key{
			Name:       MappingCost,
			Type:       configdef.Long,
			Default:    "1000000",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      "Transform",
			Doc:        "Largest number of steps of transform.mapping for one record, as CEL's cost; ten bytes of text are one step. A record that needs more fails; so does one that takes longer than function.batch.timeout.ms.",
		},
		configdef.Key{
			Name:       Name,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.High,
			Group:      "Function",
			Example:    "mask",
			Doc:        "Name of a deployed function (millrace function deploy), instead of a command or an address. The function's version sets the other function.* keys; values here override them. A new version takes over while the connector runs.",
		},
		configdef.Key{
			Name:       Command,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.High,
			Group:      "Function",
			Width:      configdef.WidthLong,
			Begin:      true,
			Example:    "python3 /srv/functions/mask.py",
			Doc:        "Command line of the function; the worker starts and monitors it. Spaces separate words, and quotes keep words together; there is no shell. Users of the machine can see it in ps: pass secrets with function.env.NAME or function.config.NAME.",
		},
		configdef.Key{
			Name:       Address,
			Type:       configdef.List,
			Default:    "",
			Importance: configdef.Medium,
			Group:      "Function",
			Example:    "functions.internal:9000",
			Doc:        "Address of a running function, host:port or unix:///path, instead of a command. With several addresses, the worker spreads instances over them, and uses the next one if one does not answer.",
		},
		configdef.Key{
			Name:       TLS,
			Type:       configdef.Boolean,
			Default:    "false",
			Importance: configdef.Medium,
			Group:      "Function",
			Doc:        "Whether to use TLS for function.address. The certificate must match the host in the address.",
		},
		configdef.Key{
			Name:       TLSCA,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "PEM file on the workers with the certificate authorities for the function's certificate. Empty: those of the system.",
		},
		configdef.Key{
			Name:       TLSCert,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "PEM file on the workers with the client certificate for the function. Empty: none.",
		},
		configdef.Key{
			Name:       TLSKey,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "PEM file on the workers with the private key of function.tls.cert.",
		},
		configdef.Key{
			Name:       Dir,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "Working directory of the command. Empty: a new directory for each instance, which the worker removes afterwards.",
		},
		configdef.Key{
			Name:       EnvPrefix,
			Type:       configdef.String,
			Prefix:     true,
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "function.env.NAME sets the environment variable NAME for the command. In addition, the command gets only PATH, HOME, LANG and TZ of the node.",
		},
		configdef.Key{
			Name:       ConfigPrefix,
			Type:       configdef.String,
			Prefix:     true,
			Importance: configdef.Medium,
			Group:      "Function",
			Doc:        "function.config.NAME sets the function's own setting NAME.",
		},
		configdef.Key{
			Name:       StartTimeout,
			Type:       configdef.Long,
			Default:    "15000",
			HasMin:     true,
			Min:        100,
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "Time in milliseconds that the command may take to start answering.",
		},
		configdef.Key{
			Name:       BatchTimeout,
			Type:       configdef.Long,
			Default:    "30000",
			HasMin:     true,
			Min:        10,
			Importance: configdef.Medium,
			Group:      "Function",
			Doc: "Time in milliseconds that a batch may take. If the function takes longer, the worker " +
				"kills it and tries the batch again. A function with a deadline for each change also gets " +
				"function.change.timeout.ms.",
		},
		configdef.Key{
			Name:       BatchMax,
			Type:       configdef.Int,
			Default:    "1000",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      "Function",
			Doc:        "Largest number of records in one call of the function.",
		},
		configdef.Key{
			Name:       Crashes,
			Type:       configdef.Int,
			Default:    "3",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      "Function",
			Doc: "How often a record alone may crash or hang the function. The worker splits a batch to " +
				"find it. That record then counts as failed, and errors.tolerance applies.",
		},
		configdef.Key{
			Name:       InstancesMin,
			Type:       configdef.Int,
			Default:    "1",
			HasMin:     true,
			Min:        0,
			Importance: configdef.Medium,
			Group:      "Scaling",
			Doc: "Smallest number of instances that each task keeps. 0: none while there is no input; a " +
				"wrong command then only shows with the first batch. If function.instances.max is auto, " +
				"the default is 0.",
		},
		configdef.Key{
			Name:       InstancesMax,
			Type:       configdef.String,
			Default:    "1",
			Check:      checkInstancesMax,
			Importance: configdef.Medium,
			Group:      "Scaling",
			Example:    Auto,
			Doc: "Largest number of instances in each task, from 1 to 64, or auto. With auto, instances follow the " +
				"backlog, and those of a deployed function also run on other workers. Each key keeps its order.",
		},
		configdef.Key{
			Name:       DrainTarget,
			Type:       configdef.Long,
			Default:    "250",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      "Scaling",
			Doc:        "Target time in milliseconds for the remaining input. If the worker predicts a longer time, it starts one more instance.",
		},
		configdef.Key{
			Name:       IdleTimeout,
			Type:       configdef.Long,
			Default:    "60000",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      "Scaling",
			Doc:        "Idle time in milliseconds after which an instance beyond function.instances.min ends.",
		},
		configdef.Key{
			Name:       MemoryMax,
			Type:       configdef.Int,
			Default:    "0",
			HasMin:     true,
			Min:        0,
			Importance: configdef.Medium,
			Group:      "Limits",
			Doc:        "Memory limit of an instance with its child processes, in MiB, on Linux. The worker checks the resident memory 20 times a second and kills an instance that exceeds the limit; that counts as a crash. 0: no limit.",
		},
		configdef.Key{
			Name:       CPUMax,
			Type:       configdef.Double,
			Default:    "0",
			HasMin:     true,
			Min:        0,
			Importance: configdef.Medium,
			Group:      "Limits",
			Example:    "0.5",
			Doc:        "Number of processors that an instance with its child processes may use on average, on Linux. The worker pauses an instance that uses more, for tenths of a second; the pauses count towards function.batch.timeout.ms. 0: no limit.",
		},
		configdef.Key{
			Name:       FilesMax,
			Type:       configdef.Int,
			Default:    "0",
			HasMin:     true,
			Min:        0,
			Importance: configdef.Low,
			Group:      "Limits",
			Doc:        "Limit of open files, including sockets, for each process of the command, on Linux (RLIMIT_NOFILE). Beyond it, opening a file fails. 0: the node's own limit.",
		},
		configdef.Key{
			Name:       ProcessesMax,
			Type:       configdef.Int,
			Default:    "0",
			HasMin:     true,
			Min:        0,
			Importance: configdef.Low,
			Group:      "Limits",
			Doc:        "Limit of processes and threads of function.user, on Linux (RLIMIT_NPROC). The kernel counts all processes of that user on the machine, including those of other instances and functions. Beyond it, starting a process fails. 0: the machine's limit.",
		},
		configdef.Key{
			Name:       User,
			Type:       configdef.String,
			Default:    "",
			Importance: configdef.Medium,
			Group:      "Limits",
			Example:    "millrace-fn",
			Doc:        "User that runs the command: a name, UID or UID:GID. Only a node that runs as root can use another user than its own. The user must be able to read and execute the command. Empty: the node's setting function-user.",
		},
	).With(configdef.New(stepKeys()...), configdef.New(joinKeys()...), selectionKeys(), callKeys()).
		Declare(rowEffects).Cross(checkTables).Cross(checkJoin).
		Cross(oneOf).Cross(tlsFiles).Cross(leastMost).Cross(ownUser).Cross(soundMapping)
}

func oneOf(v configdef.Values) []configdef.Problem {
	given := map[string]string{Mapping: v.String(Mapping), Name: v.String(Name), Command: v.String(Command), Address: strings.Join(v.List(Address), ",")}
	given[JoinTable], given[AggregateTable] = v.String(JoinTable), v.String(AggregateTable)
	given[SelectOrigins] = strings.Join(v.List(SelectOrigins), ",")
	var set []string
	for _, k := range []string{Mapping, Name, Command, Address, JoinTable, AggregateTable, SelectOrigins} {
		if given[k] != "" {
			set = append(set, k)
		}
	}
	switch {
	case len(set) == 0:
		return clash([]string{Mapping, Name, Command, Address}, given, configdef.Problem{
			Message:    "Must configure one of transform.mapping, function.name, function.command or function.address",
			InPipeline: "A step needs one of mapping, function, join and sum",
		})
	case len(set) > 1:
		message := strings.Join(set, " and ") + " are mutually exclusive options, but all of them are set."
		return clash(set, given, configdef.Problem{Message: message})
	}
	if _, err := Split(given[Command]); err != nil {
		return []configdef.Problem{configdef.Invalid(Command, given[Command], err.Error())}
	}
	return nil
}

// clash returns the same problem for each of some keys.
func clash(keys []string, given map[string]string, p configdef.Problem) (out []configdef.Problem) {
	for _, k := range keys {
		p.Key, p.Value = k, given[k]
		out = append(out, p)
	}
	return out
}

// soundMapping says what is wrong with the expression, and where.
func soundMapping(v configdef.Values) []configdef.Problem {
	text := v.String(Mapping)
	if text == "" {
		return nil
	}
	if _, err := mapping.Compile(text, uint64(v.Int(MappingCost))); err != nil {
		return []configdef.Problem{configdef.Invalid(Mapping, text, err.Error())}
	}
	return nil
}

func tlsFiles(v configdef.Values) (out []configdef.Problem) {
	if v.String(Name) != "" {
		return nil // the rest is in the function's version; where all is together it is looked at again
	}
	if !v.Bool(TLS) {
		for _, k := range []string{TLSCA, TLSCert, TLSKey} {
			if v.String(k) != "" {
				out = append(out, configdef.InvalidBecause(k, v.String(k), configdef.Errorf("it has no effect without %s=true",
					configdef.Ref(TLS))))
			}
		}
		return out
	}
	if (v.String(TLSCert) == "") != (v.String(TLSKey) == "") {
		msg := TLSCert + " and " + TLSKey + " must be set together."
		return []configdef.Problem{{Key: TLSCert, Value: v.String(TLSCert), Message: msg}, {Key: TLSKey, Value: v.String(TLSKey), Message: msg}}
	}
	return nil
}

func leastMost(v configdef.Values) []configdef.Problem {
	least, most := Instances(v)
	if least <= most || v.String(Name) != "" {
		return nil
	}
	cause := fmt.Sprintf("it must not be less than %s, which is %d", InstancesMin, least)
	return []configdef.Problem{configdef.Invalid(InstancesMax, strconv.Itoa(most), cause)}
}

// ownUser: a limit of a user's processes that is meant for a function would count the node's own.
func ownUser(v configdef.Values) []configdef.Problem {
	n := v.Int(ProcessesMax)
	if n == 0 || v.String(User) != "" || v.String(Name) != "" {
		return nil
	}
	const cause = "the kernel counts processes per user, so the function needs its own user; set " + User
	return []configdef.Problem{configdef.Invalid(ProcessesMax, strconv.FormatInt(n, 10), cause)}
}

func init() {
	connectors.Register(connectors.Plugin{
		Class: "transform", Kind: connectors.KindTransform, Version: "1.0.0", Spec: Spec(),
		Doc: "Runs your function, in any language, or an expression between topics: it keeps, changes, drops, splits or routes each record, exactly once.",
	})
}

// Split splits a command line at blanks. Single and double quotes hold words together; a backslash outside single quotes takes the next
// character as it is.
func Split(line string) ([]string, error) {
	var out []string
	var word []rune
	in := rune(0)
	have, escaped := false, false
	for _, r := range line {
		switch {
		case escaped:
			word, escaped = append(word, r), false
		case r == '\\' && in != '\'':
			escaped, have = true, true
		case in != 0 && r == in:
			in = 0
		case in == 0 && (r == '\'' || r == '"'):
			in, have = r, true
		case in == 0 && (r == ' ' || r == '\t' || r == '\n'):
			if have {
				out = append(out, string(word))
			}
			word, have = nil, false
		default:
			word, have = append(word, r), true
		}
	}
	if in != 0 || escaped {
		return nil, fmt.Errorf("a quote or backslash is not closed")
	}
	if have {
		out = append(out, string(word))
	}
	return out, nil
}

package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/smt"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// Prefix before a Java class names the plugin where Millrace has a connector of its own by that name.
const Prefix = "java:"

// Options of Hosts.
type Options struct {
	// Path is plugin.path: folders with plugins, or single archives.
	Path []string
	// Discovery is plugin.discovery, for the one time that a plugin is looked through.
	Discovery string
	// Host is the folder with the jars of the host.
	Host string
	// JavaOptions for all hosts, such as -Xmx1g.
	JavaOptions string
	// Data is where the node keeps what it knows of the plugins.
	Data   string
	Logger *slog.Logger
}

func (o Options) java() (string, error) {
	if home := os.Getenv("JAVA_HOME"); home != "" {
		return filepath.Join(home, "bin", "java"), nil
	}
	path, err := exec.LookPath("java")
	if err != nil {
		return "", errNoJava
	}
	return path, nil
}

// Register makes the connectors of plugin.path known, as if they were built in. It takes as long as a new plugin
// needs to be looked through.
func Register(ctx context.Context, o Options) (*Hosts, error) {
	data, err := filepath.Abs(o.Data)
	if err != nil {
		return nil, err
	}
	folders, err := find(o.Path, data)
	if err != nil {
		return nil, fmt.Errorf("plugin.path: %w", err)
	}
	if len(folders) == 0 {
		return &Hosts{opts: o, log: o.Logger, running: map[string]*host{}}, nil
	}
	if _, err := o.java(); err != nil {
		return nil, err
	}
	if jars, _ := filepath.Glob(filepath.Join(o.Host, "*.jar")); len(jars) == 0 {
		return nil, fmt.Errorf("plugin.host: there are no jars in %s; it must be the folder connect-host that comes with Millrace", o.Host)
	}
	h := &Hosts{opts: o, folders: folders, log: o.Logger, running: map[string]*host{}}
	var fresh []*folder
	for _, f := range folders {
		known, err := f.load()
		if err != nil {
			o.Logger.Warn("cannot read the index of a plugin; the node creates it again", "plugin", f.path, "err", err)
		}
		if !known {
			fresh = append(fresh, f)
		}
	}
	if len(fresh) > 0 {
		if err := h.inspect(ctx, fresh); err != nil {
			return nil, err
		}
	}
	h.register()
	return h, nil
}

// inspect has a host look through new plugins, and writes their indexes.
func (h *Hosts) inspect(ctx context.Context, fresh []*folder) error {
	var path []string
	for _, f := range fresh {
		h.log.Info("examining a new plugin of Kafka Connect", "plugin", f.path)
		if err := f.stage(); err != nil {
			return fmt.Errorf("plugin %s: %w", f.path, err)
		}
		path = append(path, f.pathDir())
	}
	x := &host{hosts: h, key: strings.Join(path, ","), ready: make(chan struct{}), logs: map[string]*slog.Logger{}}
	x.start(h.opts.Discovery) //nolint:contextcheck // it has a limit of its own
	defer x.stop(0)
	if x.err != nil {
		return x.err
	}
	d, err := x.Describe(ctx, &connectorv1.DescribeRequest{})
	if err != nil {
		return fmt.Errorf("cannot examine plugin.path: %w", x.gone(err))
	}
	for _, f := range fresh {
		for _, c := range d.Classes {
			if strings.HasPrefix(strings.TrimPrefix(c.Origin, "file:"), f.location()) {
				f.classes = append(f.classes, c)
			}
		}
		if len(f.classes) == 0 {
			h.log.Warn("a folder of plugin.path has no plugin of Kafka Connect", "folder", f.path)
		}
		if err := f.save(); err != nil {
			return fmt.Errorf("cannot write the index of plugin %s: %w", f.path, err)
		}
	}
	return nil
}

// register makes a connector of each class, in its newest version.
func (h *Hosts) register() {
	newest := map[string]*connectorv1.Class{}
	for _, f := range h.folders {
		for _, c := range f.classes {
			if c.Kind != connectorv1.Kind_KIND_SOURCE && c.Kind != connectorv1.Kind_KIND_SINK {
				continue
			}
			if old := newest[c.Name]; old == nil || newer(c.Version, old.Version) > 0 {
				newest[c.Name] = c
			}
		}
	}
	h.registerParts()
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		p := h.plugin(newest[name])
		if built, taken := connectors.Lookup(name); taken {
			p.Class = Prefix + name
			h.log.Debug("a class of plugin.path is also built in; its own name runs the built-in connector", "connector", built.Class, "plugin", p.Class)
		}
		connectors.Register(p)
	}
}

func (h *Hosts) plugin(c *connectorv1.Class) connectors.Plugin {
	p := connectors.Plugin{
		Class: c.Name, Version: known(c.Version), Converts: true, ValidateTime: checkLimit,
		Doc:        "A plugin of Kafka Connect, which runs in a Java program beside the node.",
		Spec:       specOf(c.Config),
		Validate:   h.validate,
		Inspect:    h.examine,
		Delegated:  func(config map[string]string) map[string]string { return h.split(config).own },
		NewPlanner: func() connectors.Planner { return &planner{home: home{hosts: h}} },
	}
	p.AlterOffsets = h.alterOffsets
	if c.Kind == connectorv1.Kind_KIND_SOURCE {
		p.Kind, p.Transactions = connectors.KindSource, true
		p.NewSource = func() connectors.SourceTask { return &source{home: home{hosts: h}} }
		return p
	}
	p.Kind = connectors.KindSink
	p.NewSink = func() connectors.SinkTask { return &sink{hosts: h} }
	return p
}

// specOf declares a plugin's keys, so that forms and lists have them and passwords are hidden. What their values
// may be is checked by the plugin alone.
func specOf(keys []*connectorv1.ConfigKey) *configdef.Spec {
	var out []configdef.Key
	seen := map[string]bool{}
	for _, k := range keys {
		if x, ok := keyOf(k); ok && !seen[k.Name] {
			seen[k.Name] = true
			out = append(out, x)
		}
	}
	return configdef.New(out...)
}

// keyOf is a plugin's key as Millrace declares it; false: it can't.
func keyOf(k *connectorv1.ConfigKey) (configdef.Key, bool) {
	x := configdef.Key{
		Name: k.Name, Type: configdef.Type(k.Type), Doc: strings.TrimSpace(k.Doc),
		Required: k.Required, NoDefault: k.DefaultValue == nil, Default: k.GetDefaultValue(),
		Importance: configdef.Importance(k.Importance), Width: configdef.Width(k.Width),
		Group: k.Group, Display: k.DisplayName,
	}
	if x.Type == "SHORT" {
		x.Type = configdef.Int
	}
	if x.Doc == "" {
		x.Doc = "The plugin does not describe " + k.Name + "."
	}
	if !declares(x) { // a default that is no value of its own key
		x.NoDefault = true
	}
	return x, k.Name != "" && declares(x)
}

// declares reports whether configdef takes a key; of one that is built in, it panics at a mistake.
func declares(k configdef.Key) (ok bool) {
	defer func() { ok = recover() == nil }()
	configdef.New(k)
	return true
}

// needed returns the plugins that a config needs: the connector's own, and those of the converters, transforms
// and predicates that it names.
func (h *Hosts) needed(config map[string]string) []*folder {
	named := map[string]bool{}
	for k, v := range h.split(config).java {
		if k == "connector.class" || strings.HasSuffix(k, ".converter") || strings.HasSuffix(k, ".type") {
			named[strings.TrimSpace(v)] = true
		}
	}
	return h.having(named)
}

// having returns the plugins that have a class with one of the names.
func (h *Hosts) having(named map[string]bool) []*folder {
	return slices.DeleteFunc(slices.Clone(h.folders), func(f *folder) bool { return !f.has(named) })
}

// has reports whether the plugin has a class with one of the names, in full or short.
func (f *folder) has(named map[string]bool) bool {
	return slices.ContainsFunc(f.classes, func(c *connectorv1.Class) bool {
		simple := c.Name[strings.LastIndexByte(c.Name, '.')+1:]
		short := simple
		for _, end := range []string{"Connector", "Converter", "Transformation", "Predicate"} {
			short = strings.TrimSuffix(short, end)
		}
		return named[c.Name] || named[simple] || named[short]
	})
}

// converters are Kafka Connect's classes for Millrace's names of the same forms.
var converters = map[string]string{
	"json":   "org.apache.kafka.connect.json.JsonConverter",
	"string": "org.apache.kafka.connect.storage.StringConverter",
	"bytes":  "org.apache.kafka.connect.converters.ByteArrayConverter",
	"simple": "org.apache.kafka.connect.storage.SimpleHeaderConverter",

	"boolean": "org.apache.kafka.connect.converters.BooleanConverter",
	"short":   "org.apache.kafka.connect.converters.ShortConverter",
	"integer": "org.apache.kafka.connect.converters.IntegerConverter",
	"long":    "org.apache.kafka.connect.converters.LongConverter",
	"float":   "org.apache.kafka.connect.converters.FloatConverter",
	"double":  "org.apache.kafka.connect.converters.DoubleConverter",
}

// javaConfig is a config as Kafka Connect's classes know it.
func javaConfig(config map[string]string) map[string]string {
	out := smt.WithoutStage(config)
	out["connector.class"] = strings.TrimPrefix(out["connector.class"], Prefix)
	for _, key := range []string{"key.converter", "value.converter", "header.converter"} {
		name := out[key]
		if name == "" {
			delete(out, key) // the host's default
			continue
		}
		if class, ok := converters[name]; ok {
			out[key] = class
			if _, set := out[key+".schemas.enable"]; name == "json" && !set {
				out[key+".schemas.enable"] = "false"
			}
		}
	}
	return out
}

// validate has the plugin check a config.
func (h *Hosts) validate(ctx context.Context, config map[string]string) []configdef.Problem {
	problems, _ := h.examine(ctx, config)
	return problems
}

// alterOffsets calls the plugin's method of that name.
func (h *Hosts) alterOffsets(ctx context.Context, config map[string]string, offsets []connectors.Offset) error {
	x, release, err := h.acquire(ctx, h.needed(config))
	if err != nil {
		return err
	}
	defer release()
	q := &connectorv1.CheckOffsetsRequest{Config: h.split(config).java}
	for _, o := range offsets {
		m, err := offsetMessage(o)
		if err != nil {
			return err
		}
		q.Offsets = append(q.Offsets, m)
	}
	r, err := x.CheckOffsets(ctx, q)
	if err != nil {
		return plain(err)
	}
	if r.Error != "" {
		return errors.New(r.Error)
	}
	return nil
}

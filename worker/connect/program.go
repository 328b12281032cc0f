package connect

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/host/fileowner"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
	"github.com/millrace/millrace/worker/plugin"
)

const (
	// manifest is the file that makes a folder of plugin.path a program.
	manifest = "millrace.json"
	// besidePrefix begins the names of the programs that are found beside the millrace binary.
	besidePrefix = "millrace-"
	// programStart is how long a program may take to start, on a busy machine.
	programStart = time.Minute
	// waitForNew is how long the start of a node waits for programs that it does not know yet. A node that
	// starts without a program refuses its connectors, so the limit allows for a busy machine.
	waitForNew = 30 * time.Second
	// checkProgram is how long a program may take to check a config, its start included.
	checkProgram = 20 * time.Second
	// filesMax bounds the files of a folder that are looked at to see whether it has changed.
	filesMax = 10_000
)

// mark is in every program that serves the contract: gRPC sends the name of the service. A script has it as the name of
// the module. Other programs, and scripts that do something else when they are run, are left alone.
var mark = []byte("millrace.connector")

// program is a plugin that speaks connector.v1 itself.
type program struct {
	path    string // file or folder, as the user knows it
	dir     string // where it runs; empty: in a folder of its own
	command []string
	env     map[string]string
	index   string // the file with its classes
	classes []*connectorv1.Class
}

// isProgram reports whether a folder has a manifest.
func isProgram(path string) bool {
	_, err := os.Stat(filepath.Join(path, manifest))
	return err == nil
}

// ProgramOptions of RegisterPrograms.
type ProgramOptions struct {
	// Path is plugin.path.
	Path []string
	// Beside is the folder of the millrace binary.
	Beside string
	// Data is where the node keeps what it knows of the programs.
	Data string
	// Memory bounds each running program, in bytes. 0: no bound.
	Memory int64
	Logger *slog.Logger
}

// RegisterPrograms makes the connectors of programs known, as if they were built in. It waits up to 30 seconds for
// programs that are new or have changed. Those that need longer to describe themselves are registered later.
func RegisterPrograms(o ProgramOptions) (*Hosts, error) {
	h := &Hosts{log: o.Logger, running: map[string]*host{}, memory: o.Memory}
	data, err := filepath.Abs(o.Data)
	if err != nil {
		return nil, err
	}
	programs, err := findPrograms(o, data)
	if err != nil {
		return nil, fmt.Errorf("plugin.path: %w", err)
	}
	var fresh sync.WaitGroup
	for _, p := range programs {
		if p.load() {
			h.add(p)
			continue
		}
		fresh.Go(func() {
			if err := h.describe(p); err != nil {
				h.log.Warn("a plugin does not start; its connectors are missing on this node", "plugin", p.path, "err", err)
				return
			}
			h.add(p)
		})
	}
	done := make(chan struct{})
	go func() {
		fresh.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(waitForNew):
		h.log.Info("some new plugins start slowly; their connectors follow")
	}
	return h, nil
}

// findPrograms lists the programs of plugin.path and those beside the binary.
func findPrograms(o ProgramOptions, data string) ([]*program, error) {
	var out []*program
	seen := map[string]bool{}
	add := func(path string) error {
		p, err := programAt(path, data)
		if p != nil && !seen[path] {
			seen[path] = true
			out = append(out, p)
		}
		return err
	}
	for _, element := range o.Path {
		element, err := filepath.Abs(element)
		if err != nil {
			return nil, err
		}
		info, err := os.Stat(element)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() || isProgram(element) {
			if err := add(element); err != nil {
				return nil, err
			}
			continue
		}
		children, err := os.ReadDir(element)
		if err != nil {
			return nil, err
		}
		for _, c := range children {
			if err := add(filepath.Join(element, c.Name())); err != nil {
				return nil, err
			}
		}
	}
	if o.Beside == "" {
		return out, nil
	}
	paths, _ := filepath.Glob(filepath.Join(o.Beside, besidePrefix+"*"))
	for _, path := range paths {
		err := fileowner.Check(path)
		if err == nil {
			err = add(path)
		}
		if err != nil {
			o.Logger.Warn("a program beside the millrace binary is ignored", "program", path, "err", err)
		}
	}
	return out, nil
}

// programAt returns the program at a path; nil: there is none.
func programAt(path, data string) (*program, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil //nolint:nilerr // a link that leads nowhere
	}
	p := &program{path: path}
	sum := sha256.New()
	if info.IsDir() {
		text, err := os.ReadFile(filepath.Join(path, manifest))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		var m struct {
			Command []string          `json:"command"`
			Env     map[string]string `json:"env"`
		}
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err := d.Decode(&m); err != nil || len(m.Command) == 0 {
			return nil, fmt.Errorf(`%s must be {"command": ["program", "argument"]}, optionally with "env": %w`,
				filepath.Join(path, manifest), errors.Join(err))
		}
		p.dir, p.command, p.env = path, m.Command, m.Env
		if c := m.Command[0]; strings.ContainsRune(c, filepath.Separator) && !filepath.IsAbs(c) {
			p.command[0] = filepath.Join(path, c)
		}
		if err := sumFolder(sum, path); err != nil {
			return nil, err
		}
	} else {
		if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 || isArchive(path) {
			return nil, nil
		}
		if ours, err := marked(path); err != nil || !ours {
			return nil, err
		}
		p.command = []string{path}
		fmt.Fprintf(sum, "%s %d %d\n", path, info.Size(), info.ModTime().UnixNano())
	}
	p.index = filepath.Join(data, filepath.Base(path)+"-"+hex.EncodeToString(sum.Sum(nil))[:12]+".classes")
	return p, nil
}

// sumFolder sums up the files of a folder by name, size and time, without those that its tools make.
func sumFolder(sum io.Writer, path string) error {
	files := 0
	return filepath.WalkDir(path, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if p != path && (strings.HasPrefix(name, ".") || name == "node_modules" || name == "__pycache__" || name == "venv") {
				return fs.SkipDir
			}
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return nil //nolint:nilerr // it was deleted meanwhile
		}
		if files++; files > filesMax {
			return fs.SkipAll
		}
		fmt.Fprintf(sum, "%s %d %d\n", p, info.Size(), info.ModTime().UnixNano())
		return nil
	})
}

// marked reports whether a file has the mark.
func marked(path string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, nil // what the node may not read it does not run
	}
	defer f.Close()
	buffer := make([]byte, 1<<20)
	kept := 0
	for {
		n, err := f.Read(buffer[kept:])
		if bytes.Contains(buffer[:kept+n], mark) {
			return true, nil
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("cannot read %s: %w", path, err)
		}
		end := kept + n
		kept = min(end, len(mark)-1)
		copy(buffer, buffer[end-kept:end])
	}
}

// load reads the classes; false: the node does not know them yet.
func (p *program) load() bool {
	b, err := os.ReadFile(p.index)
	var d connectorv1.DescribeResponse
	if err != nil || proto.Unmarshal(b, &d) != nil {
		return false
	}
	p.classes = d.Classes
	return true
}

// describe starts a program to learn its classes, and stores them.
func (h *Hosts) describe(p *program) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*programStart)
	defer cancel()
	d, err := h.ask(ctx, p)
	if err != nil {
		return err
	}
	b, err := proto.Marshal(d)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.index), 0o755); err != nil {
		return err
	}
	older, _ := filepath.Glob(filepath.Join(filepath.Dir(p.index), filepath.Base(p.path)+"-????????????.classes"))
	for _, path := range older {
		_ = os.Remove(path)
	}
	part := p.index + ".part"
	if err := os.WriteFile(part, b, 0o644); err != nil { //nolint:gosec // no secret
		return err
	}
	return os.Rename(part, p.index)
}

// ask starts a program and sets its classes.
func (h *Hosts) ask(ctx context.Context, p *program) (*connectorv1.DescribeResponse, error) {
	x, release, err := h.program(ctx, p, "")
	if err != nil {
		return nil, err
	}
	defer func() { // a node starts each program to ask it, and may have little memory
		release()
		x.retire()
	}()
	d, err := x.Describe(ctx, &connectorv1.DescribeRequest{})
	if err != nil {
		return nil, x.gone(err)
	}
	p.classes = d.Classes
	return d, nil
}

// program returns the running process of a program for a connector. Each connector has its own, so that a crash or a
// leak hurts no other one.
func (h *Hosts) program(ctx context.Context, p *program, connector string) (*host, func(), error) {
	return h.share(ctx, p.path+"@"+connector, func(x *host) { //nolint:contextcheck // the process outlives the call
		env := environment()
		maps.Copy(env, p.env)
		x.launch(plugin.Options{
			Command: p.command, Dir: p.dir, Env: env, StartTimeout: programStart, Output: x.logLine,
			Limits: plugin.Limits{Memory: h.memory},
		})
	})
}

// add registers the connectors of a program.
func (h *Hosts) add(p *program) {
	for _, c := range p.classes {
		if c.Kind != connectorv1.Kind_KIND_SOURCE && c.Kind != connectorv1.Kind_KIND_SINK {
			continue
		}
		h.adding.Lock()
		taken := ""
		aliases := c.Aliases[:0:0]
		for i, name := range append([]string{c.Name}, c.Aliases...) {
			_, is := connectors.Lookup(name)
			if is && i == 0 {
				taken = name
			} else if !is && i > 0 {
				aliases = append(aliases, name)
			}
		}
		if taken == "" {
			c.Aliases = aliases
			connectors.Register(h.class(p, c))
		} else {
			h.log.Warn("a plugin's connector is ignored, because another connector has the same class", "class", taken, "plugin", p.path)
		}
		h.adding.Unlock()
	}
}

// class is a program's class as the worker and REST know it.
func (h *Hosts) class(p *program, c *connectorv1.Class) connectors.Plugin {
	at := home{hosts: h, program: p}
	out := connectors.Plugin{
		Class: c.Name, Aliases: c.Aliases, Version: c.Version, Doc: c.Doc, Converts: c.Converts,
		KeyConverter: c.KeyConverter, ValueConverter: c.ValueConverter, Rows: c.Rows, Transactions: c.Transactions,
		OffsetsEnd: c.DeletesOffsets, ValidateTime: checkProgram, Spec: declared(c.Config), Validate: at.validate,
	}
	if out.Doc == "" {
		out.Doc = "A connector of the program " + filepath.Base(p.path) + "."
	}
	switch c.Planning {
	case connectorv1.Planning_PLANNING_LIVE:
		out.NewPlanner = func() connectors.Planner { return &planner{home: at} }
	case connectorv1.Planning_PLANNING_ONCE:
		out.Plan = func(ctx context.Context, req connectors.PlanRequest) ([]map[string]string, error) {
			once := &planner{home: at}
			defer once.Close() //nolint:contextcheck // also when ctx has ended
			return once.Plan(ctx, req)
		}
	case connectorv1.Planning_PLANNING_UNSPECIFIED:
	}
	if c.Kind == connectorv1.Kind_KIND_SOURCE {
		out.Kind, out.NewSource = connectors.KindSource, func() connectors.SourceTask { return &source{home: at} }
		if c.ChecksOffsets {
			out.CheckOffset = at.checkOffset
		}
		return out
	}
	out.Kind, out.NewSink = connectors.KindSink, func() connectors.SinkTask { return newTarget(at, c) }
	return out
}

// declared are a program's keys, as far as configdef takes them.
func declared(keys []*connectorv1.ConfigKey) *configdef.Spec {
	var out []configdef.Key
	seen := map[string]bool{}
	for _, k := range keys {
		x := configdef.Key{
			Name: k.Name, Type: configdef.Type(k.Type), Doc: cmp.Or(k.Doc, "The plugin does not say what "+k.Name+" does."),
			Required: k.Required, NoDefault: k.DefaultValue == nil, Default: k.GetDefaultValue(), OneOf: k.OneOf,
			HasMin: k.Min != nil, Min: k.GetMin(), HasMax: k.Max != nil, Max: k.GetMax(), Prefix: k.Prefix, Example: k.Example,
			Importance: configdef.Importance(k.Importance), Width: configdef.Width(k.Width), Group: k.Group,
			Display: k.DisplayName,
		}
		if !seen[k.Name] && declares(x) {
			seen[k.Name] = true
			out = append(out, x)
		}
	}
	return configdef.New(out...)
}

// home is where the tasks of a class run: in a program, or in a host of Kafka Connect's plugins if program is nil.
type home struct {
	hosts   *Hosts
	program *program
}

func (h home) log() *slog.Logger { return h.hosts.log }

// acquire returns the running host for a connector's config. release must be called once.
func (h home) acquire(ctx context.Context, config map[string]string) (x *host, release func(), err error) {
	if h.program == nil {
		return h.hosts.acquire(ctx, h.hosts.needed(config))
	}
	return h.hosts.program(ctx, h.program, config["name"])
}

// config is a connector's config as the program knows it.
func (h home) config(config map[string]string) map[string]string {
	if h.program == nil {
		return h.hosts.split(config).java
	}
	return maps.Clone(config)
}

func (h home) validate(ctx context.Context, config map[string]string) []configdef.Problem {
	bad := func(err error) []configdef.Problem {
		text := fmt.Sprintf("The plugin cannot check the config: %v", err)
		return []configdef.Problem{{Key: "connector.class", Value: config["connector.class"], Message: text}}
	}
	x, release, err := h.hosts.program(ctx, h.program, "") // a check needs no process for each name
	if err != nil {
		return bad(err)
	}
	defer release()
	r, err := x.Validate(ctx, &connectorv1.ValidateRequest{Config: config})
	if err != nil {
		return bad(plain(err))
	}
	var out []configdef.Problem
	for _, k := range r.Keys {
		for _, e := range k.Errors {
			problem := decodeProblem(k.Name, config[k.Name], e)
			problem.Mentions = codec.MentionsOf(k.Mentions)
			out = append(out, problem)
		}
	}
	return out
}

func (h home) checkOffset(config map[string]string, o connectors.Offset) error {
	ctx, cancel := context.WithTimeout(context.Background(), checkProgram)
	defer cancel()
	x, release, err := h.hosts.program(ctx, h.program, "")
	if err != nil {
		return err
	}
	defer release()
	m, err := offsetMessage(o)
	if err != nil {
		return err
	}
	r, err := x.CheckOffsets(ctx, &connectorv1.CheckOffsetsRequest{
		Config:  config,
		Offsets: []*connectorv1.SourceOffset{m},
	})
	if err != nil {
		return plain(err)
	}
	if r.Error != "" {
		return errors.New(r.Error)
	}
	return nil
}

// logLine writes a line that a program printed. JSON as Go's slog writes it keeps its level and attributes.
func (x *host) logLine(line string) {
	log := x.hosts.log
	x.mu.Lock()
	for _, own := range x.logs { // the process has one connector
		log = own
	}
	x.mu.Unlock()
	var m map[string]any
	if !strings.HasPrefix(line, "{") || json.Unmarshal([]byte(line), &m) != nil || m["msg"] == nil {
		log.Info("plugin output", "line", line)
		return
	}
	level, text := slog.LevelInfo, fmt.Sprint(m["msg"])
	_ = level.UnmarshalText([]byte(strings.ToUpper(fmt.Sprint(m["level"]))))
	var attrs []slog.Attr
	for k, v := range m {
		switch k {
		case "msg", "level", "time":
		default:
			attrs = append(attrs, slog.Any(k, v))
		}
	}
	log.LogAttrs(context.Background(), level, text, attrs...) //nolint:sloglint // the text is the program's
}

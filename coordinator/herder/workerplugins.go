package herder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/workerplugins"
)

// pluginCluster is a Cluster whose workers announce their plugins.
type pluginCluster interface {
	WorkerPlugins() map[string][]string
	AskWorker(ctx context.Context, worker, kind, data string) (string, error)
}

// The kinds of a pluginRequest, which is the JSON of a signal to a worker.
const (
	askDescribe = "describe"
	askValidate = "validate"
	askOffsets  = "alter-offsets"
)

type pluginRequest struct {
	Names   []string
	Config  map[string]string
	Offsets []connectors.Offset
	// Limit, if set, is the time for the connector's own check. Offline skips that check.
	Limit   time.Duration
	Offline bool
}

type pluginResponse struct {
	Classes  []workerplugins.Description
	Problems []configdef.Problem
	States   []keyState
}

type keyState struct {
	Key         workerplugins.Key
	Recommended []string
	Hidden      bool
}

// knownPlugins are the announced names that need no description any more.
type knownPlugins struct {
	mu    sync.Mutex // guards names, and is held while a worker describes its plugins
	names map[string]bool
}

func (va *ConfigValidator) announced() workerplugins.Announced {
	if va.workers != nil {
		return va.workers.WorkerPlugins()
	}
	return nil
}

func noWorkerHas(names []string) error {
	return fmt.Errorf("no live worker has the plugin %s: start a worker that has it", strings.Join(names, " and "))
}

// askWorker sends a request to a worker that has the named plugins.
func (va *ConfigValidator) askWorker(
	ctx context.Context, names []string, kind string, q pluginRequest,
) (pluginResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // a Java host may have to start
	defer cancel()
	var r pluginResponse
	worker := va.announced().Find(names...)
	if worker == "" {
		return r, noWorkerHas(names)
	}
	data, err := json.Marshal(q)
	if err != nil {
		return r, err
	}
	text, err := va.workers.AskWorker(ctx, worker, kind, string(data))
	if err != nil {
		return r, fmt.Errorf("worker %s: %w", worker, err)
	}
	err = json.Unmarshal([]byte(text), &r)
	return r, err
}

// followPlugins runs learnPlugins until ctx ends.
func (va *ConfigValidator) followPlugins(ctx context.Context, log *slog.Logger) {
	for tick := time.Tick(lookEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if err := va.learnPlugins(ctx); err != nil {
			log.Warn("cannot read the plugins of a worker", "err", err)
		}
	}
}

// learnPlugins registers stand-ins for the workers' plugins that this node lacks.
func (va *ConfigValidator) learnPlugins(ctx context.Context) (failures error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	va.known.mu.Lock()
	defer va.known.mu.Unlock()
	for _, name := range workerplugins.Names() {
		va.known.names[name] = true
	}
	for _, names := range va.announced() {
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return va.known.names[name] })
		for chunk := range slices.Chunk(names, 30) { // a large response would delay the worker's heartbeats
			r, err := va.askWorker(ctx, chunk, askDescribe, pluginRequest{Names: chunk})
			for _, name := range chunk {
				va.known.names[name] = err == nil
			}
			failures = errors.Join(failures, err)
			for i := range r.Classes {
				failures = errors.Join(failures, r.Classes[i].Register(va.alterOnWorker))
			}
		}
	}
	return failures
}

func (va *ConfigValidator) alterOnWorker(
	ctx context.Context, given map[string]string, offsets []connectors.Offset,
) error {
	_, err := va.askWorker(ctx, va.announced().Needed(given), askOffsets,
		pluginRequest{Config: given, Offsets: offsets})
	return err
}

// inspect validates a config here, or on a worker if this node lacks one of its plugins.
func (va *ConfigValidator) inspect(ctx context.Context, p *connectors.Plugin, q pluginRequest) (
	problems []configdef.Problem, states []connectors.KeyState,
) {
	workers := va.announced()
	names, here := workers.Needed(q.Config), workerplugins.Announced{"": workerplugins.Names()}
	if here.Has("", names...) && !workers.AllLack(names...) {
		return q.inspect(ctx, p)
	}
	r, err := va.askWorker(ctx, names, askValidate, q)
	if err != nil {
		return []configdef.Problem{configdef.Invalid(config.ConnectorClass, names[0], err.Error())}, nil
	}
	for _, s := range r.States {
		states = append(states, connectors.KeyState{Key: s.Key.Key, Recommended: s.Recommended, Hidden: s.Hidden})
	}
	return r.Problems, states
}

func (q *pluginRequest) inspect(ctx context.Context, p *connectors.Plugin) ([]configdef.Problem,
	[]connectors.KeyState,
) {
	if q.Offline {
		p = new(*p)
		p.Inspect = nil
		p.Validate = func(context.Context, map[string]string) []configdef.Problem { return nil }
	}
	return problemsWithin(ctx, p, q.Config, cmp.Or(q.Limit, p.ValidateTime, config.ValidateLimit))
}

func (q *pluginRequest) alterOffsets(ctx context.Context, p *connectors.Plugin) (err error) {
	for _, o := range q.Offsets {
		if err == nil && p.CheckOffset != nil && o.Position != nil {
			err = p.CheckOffset(q.Config, o)
		}
	}
	if err != nil || p.AlterOffsets == nil {
		return err
	}
	return p.AlterOffsets(ctx, q.Config, q.Offsets)
}

// AnswerLeader runs on a worker. It answers the leader's request to a plugin that the leader lacks.
func AnswerLeader(ctx context.Context, kind, data string) (string, error) {
	var q pluginRequest
	decoder := json.NewDecoder(strings.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&q); err != nil {
		return "", err
	}
	var r pluginResponse
	p, err := plugin(q.Config)
	switch {
	case kind == askDescribe:
		r.Classes, err = workerplugins.Describe(q.Names), nil
	case err != nil:
	case kind == askOffsets:
		err = q.alterOffsets(ctx, p)
	case kind == askValidate:
		var states []connectors.KeyState
		r.Problems, states = q.inspect(ctx, p)
		for _, s := range states {
			r.States = append(r.States, keyState{workerplugins.Key{Key: s.Key}, s.Recommended, s.Hidden})
		}
	default:
		err = fmt.Errorf("the request %q is unknown: upgrade the worker", kind)
	}
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(r)
	return string(text), err
}

package worker

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/sink"
	"github.com/millrace/millrace/worker/source"
)

// runMixed runs the task of a plugin that leaves its converters and some transforms to the worker. own has their keys.
func runMixed(
	ctx context.Context, d runner.Deps, p *connectors.Plugin, own map[string]string, start smt.Starter, fn *pipe.Options,
) error {
	if p.Kind == connectors.KindSource {
		return runMixedSource(ctx, d, p.NewSource(), own, start, fn)
	}
	dec, err := convert.NewDecoder(convert.PluginConfig(own))
	if err != nil {
		return err
	}
	chain, err := transforms(own, smt.Options{Start: start})
	if err != nil {
		return err
	}
	bridge := convert.NewBridge()
	d.Settings.Recoded = true
	d.Settings.Transform = func(r *record.Record) (bool, error) {
		if chain != nil {
			if keep, err := chain(r); !keep || err != nil {
				return false, err
			}
		}
		return true, bridge.ToPlugin(r)
	}
	return sink.Run(ctx, d, p.NewSink(), &convert.PluginDecoder{Decoder: dec}, fn)
}

// runMixedSource is runMixed for a source.
func runMixedSource(
	ctx context.Context, d runner.Deps, task connectors.SourceTask, own map[string]string, start smt.Starter,
	fn *pipe.Options,
) error {
	conv := convert.PluginConfig(own)
	enc, err := convert.NewEncoder(conv)
	if err != nil {
		return err
	}
	dead, err := convert.NewEncoder(convert.Config{Key: convert.JSON, Value: convert.CanalJSON})
	if err != nil {
		return err
	}
	o := smt.Options{Source: true, NoTombstones: d.Config["tombstones.on.delete"] == "false", Start: start}
	if conv.Value == convert.CanalJSON { // it writes change events; the others write the plugin's structs as they are
		o.Fold = (&convert.Folder{}).Fold
	}
	chain, err := transforms(own, o)
	if err != nil {
		return err
	}
	bridge := convert.NewBridge()
	d.Settings.Transform = func(r *record.Record) (bool, error) {
		if err := bridge.FromPlugin(r); err != nil || chain == nil {
			return true, err
		}
		keep, err := chain(r)
		if c, ok := r.Value.(*record.ChangeEvent); ok && c.Source.Snapshot {
			r.Headers = append(r.Headers, record.Header{Key: source.SnapshotHeader, Value: []byte("true")})
		}
		return keep, err
	}
	return source.Run(ctx, d, task, enc, dead, fn)
}

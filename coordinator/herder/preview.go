package herder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// Limits of a look into a source (I8).
const (
	previewRecords = 10
	previewTime    = 10 * time.Second
	previewsMost   = 4 // at the same time
)

// SourcePreviewer reads the first records and the tables of a source that has no connector yet.
type SourcePreviewer struct {
	// previews has room for those who look into sources.
	previews chan struct{}
}

// Preview returns the first records that a new source would write. Nothing reaches Kafka, and nothing stays in the
// source.
func (sp *SourcePreviewer) Preview(ctx context.Context, given map[string]string) (*api.Preview, error) {
	p, err := requested(given)
	if err != nil {
		return nil, err
	}
	if p.Preview == nil {
		return nil, fault.New(fault.Invalid, "Connectors of the class %s have no preview, because a preview would remove records from the source, or change the source", p.Class)
	}
	if given[config.Name] == "" {
		if given, err = named("preview", given); err != nil {
			return nil, err
		}
	}
	if problems := tooLong(p, given); len(problems) > 0 {
		return nil, fault.New(fault.Invalid, "%v", configdef.AsError(problems))
	}
	v, resolved, problems := config.Parse(config.Full(p), given)
	if len(problems) > 0 {
		return nil, fault.New(fault.Invalid, "%v", configdef.AsError(problems))
	}
	out := &api.Preview{Records: []api.PreviewRecord{}, Remarks: []string{}}
	enc, err := previewEncoder(p, v, out)
	if err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	start, stop := smt.Plugins(ctx, given[config.Name], nil, nil)
	defer stop()
	unconverted := maps.Clone(resolved) // a plugin's converter could register schemas
	maps.DeleteFunc(unconverted, func(k, _ string) bool {
		return k == config.KeyConverter || k == config.ValueConverter || k == config.HeaderConverter
	})
	chain, err := smt.New(unconverted, smt.Options{Source: true, Unfold: convert.NewUnfolder(), Start: start})
	if err != nil {
		return nil, fault.New(fault.Invalid, "%v", config.NewRedactor(given).Error(err))
	}
	if smt.Stage(given) != nil {
		out.Remarks = append(out.Remarks, "The records are shown as they are before the config's function or mapping processes them.")
	}
	records, err := inSource(ctx, sp.previews, given, func(ctx context.Context) ([]record.Record, error) {
		return p.Preview(ctx, resolved, previewRecords)
	})
	if err != nil {
		return nil, err
	}
	for i := range records {
		r := &records[i]
		if chain != nil {
			keep, err := chain.Apply(r)
			if err != nil {
				return nil, fault.New(fault.Invalid, "A transform rejects a record: %v", config.NewRedactor(given).Error(err))
			}
			if !keep {
				continue
			}
		}
		x, err := shownRecord(enc, r)
		if err != nil {
			return nil, fault.New(fault.Invalid, "A converter rejects a record: %v", config.NewRedactor(given).Error(err))
		}
		out.Records = append(out.Records, x)
	}
	return out, nil
}

// previewEncoder is the config's converter. One that would register schemas gives way to JSON.
func previewEncoder(p *connectors.Plugin, v configdef.Values, out *api.Preview) (*convert.Encoder, error) {
	if p.Converts {
		return convert.NewEncoder(convert.Config{Key: convert.Bytes, Value: convert.Bytes})
	}
	enc, err := convert.NewEncoder(convertersOf(p, v))
	if err == nil && enc.Registers() {
		out.Remarks = append(out.Remarks, "The records are shown as JSON. In the topic they have the format of the config's converter.")
		return convert.NewEncoder(convert.Config{Key: convert.JSON, Value: convert.CanalJSON})
	}
	return enc, err
}

func shownRecord(enc *convert.Encoder, r *record.Record) (api.PreviewRecord, error) {
	out := api.PreviewRecord{Topic: r.Topic}
	if bad, ok := r.Value.(*record.Unreadable); ok {
		return out, bad.Err
	}
	key, hasKey, err := enc.Key(nil, r.Topic, r.Key)
	if err != nil {
		return out, err
	}
	value, hasValue, err := enc.Value(nil, r.Topic, r.Value)
	out.Key, out.Value = jsonOf(key, hasKey), jsonOf(value, hasValue)
	return out, err
}

// jsonOf is the bytes of a message as JSON, or as a text in JSON.
func jsonOf(b []byte, there bool) json.RawMessage {
	if !there {
		return json.RawMessage("null")
	}
	if json.Valid(b) {
		return b
	}
	text, _ := json.Marshal(string(b)) // text can always be
	return text
}

// SourceTables lists the tables that a source could capture. The config may still lack all but how to connect.
func (sp *SourcePreviewer) SourceTables(ctx context.Context, given map[string]string) (*api.SourceTables, error) {
	p, err := requested(given)
	if err != nil {
		return nil, err
	}
	if p.ListTables == nil {
		return nil, fault.New(fault.Invalid, "Connectors of the class %s cannot list tables", p.Class)
	}
	resolved, problems := config.Resolve(given)
	if len(problems) > 0 {
		return nil, fault.New(fault.Invalid, "%v", configdef.AsError(problems))
	}
	list, err := inSource(ctx, sp.previews, given, func(ctx context.Context) ([]connectors.Listed,
		error,
	) {
		return p.ListTables(ctx, resolved)
	})
	if err != nil {
		return nil, err
	}
	out := &api.SourceTables{Tables: make([]api.SourceTable, len(list))}
	for i, t := range list {
		out.Tables[i] = api.SourceTable{Schema: t.Schema, Name: t.Name, Rows: t.Rows, Captured: t.Captured, Topic: t.Topic}
	}
	return out, nil
}

// inSource looks into a source for a moment. What it returns shows no secret.
func inSource[T any](
	ctx context.Context, previews chan struct{}, given map[string]string, look func(context.Context) (T, error),
) (out T, err error) {
	select {
	case previews <- struct{}{}:
	default:
		return out, fault.New(fault.Unavailable, "%d previews are already running: try again in a moment", previewsMost)
	}
	ctx, cancel := context.WithTimeout(ctx, previewTime)
	defer cancel()
	type result struct {
		out T
		err error
	}
	done := make(chan result, 1)
	go func() { // ends with ctx, or a little later where a driver does not heed it
		defer func() { <-previews }()
		var r result
		defer func() {
			if x := recover(); x != nil { // I9: a connector must not take the node along
				r.err = fmt.Errorf("the connector panicked: %v", x)
			}
			done <- r
		}()
		r.out, r.err = look(ctx)
	}()
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		select {
		case r = <-done:
		case <-time.After(2 * time.Second):
			r.err = ctx.Err()
		}
	}
	switch {
	case errors.Is(r.err, context.DeadlineExceeded):
		return out, fault.New(fault.Unavailable, "The source gave no answer within %v", previewTime)
	case r.err != nil:
		return out, fault.New(fault.Invalid, "Cannot read from the source: %v", config.NewRedactor(given).Error(r.err))
	}
	return r.out, nil
}

package sink

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// reportStoredTables shows the tables of a sink that cannot open its target. Otherwise the status
// would lack them until the target is back.
func (f *tableFindings) reportStoredTables(ctx context.Context) {
	if f.Pipeline == "" || !f.Settings.Events || ctx.Err() != nil || f.Progress.HasTables() {
		return
	}
	notes, err := f.earlier.load(ctx, f.notes)
	if err != nil {
		return // the error of the target says more
	}
	out := &clusterv1.StreamProgress{}
	for _, tp := range f.mine {
		out.Tables = append(out.Tables, f.storedTables(notes, tp)...)
	}
	if len(out.Tables) > 0 {
		f.Progress.Streams(out)
	}
}

func (f *tableFindings) storedTables(notes map[string]json.RawMessage, tp kafka.TopicPartition,
) (tables []*clusterv1.TableProgress) {
	for _, name := range slices.Sorted(maps.Keys(notes)) {
		var t table
		if !strings.HasPrefix(name, parked.TableNote+tp.Topic+"/") || json.Unmarshal(notes[name], &t) != nil {
			continue
		}
		if t.Gone != 0 || t.Name == "" || f.Settings.Tables != nil && !f.Settings.Tables.MatchString(t.Name) {
			continue
		}
		p := &clusterv1.TableProgress{
			Source: t.Source, Table: strings.ToValidUTF8(t.Name, "\uFFFD"), State: string(api.TableStreaming),
			RowsLoaded: t.Rows, Changes: t.Changes, ReloadedUnixMs: t.ReloadedMS,
		}
		if h := parked.ReadSinkTable(notes, tp.Topic, t.Name).OpenHold(); h != nil && h.Cause != "" {
			p.State, p.Cause, p.HeldSinceUnixMs = string(api.TableSuspended), h.Cause, h.SinceMS
			p.Mentions = health.MentionsMessage(h.Mentions)
		} else if t.Loaded == 0 && t.Begun > t.Ended {
			p.State = string(api.TableLoading)
		}
		tables = append(tables, p)
	}
	return tables
}

package revision

import (
	"cmp"
	cryptorand "crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/remask"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// ParkedEdits returns an entry for each source that stays, and can have parked changes. It reads
// these as records of its own topic with a negative offset. They have passed no step yet.
func ParkedEdits(old, next *stored.Pipeline) (edits []stored.InputEdit) {
	for _, m := range next.With(api.RoleSource) {
		if former := old.Member(m.Name); former.Config[config.ParkSecret] != "" {
			edits = append(edits, stored.InputEdit{
				Reader: m, Topic: m.Topic(), Old: old.SourcePolicy(former), Now: next.SourcePolicy(m),
			})
		}
	}
	return edits
}

// EndsEras reports whether a change needs the ends of some topics, for which their writers must stop.
func (c *Change) EndsEras() bool {
	edits := slices.Concat(stored.InputEdits(c.Old, c.Next), ParkedEdits(c.Old, c.Next))
	return slices.ContainsFunc(edits, func(e stored.InputEdit) bool { return e.EndsEra(c.Old, c.Next) })
}

// TopicRange has the first offset of a topic, and the one after its last record.
type TopicRange struct{ First, End int64 }

// NoteShapes keeps the tables of a survey, so that readers can find former names.
func (c *Change) NoteShapes(source stored.Member, tables []connectors.SurveyedTable) {
	isPartial := source.AsSource().Records || stored.WithoutSteps(source.Config)[definition.TransformsKey] != ""
	shapes := map[string]remask.Shape{}
	for _, t := range tables {
		shape := remask.Shape{IsPartial: isPartial}
		for i, column := range t.Table.Columns {
			shape.Columns = append(shape.Columns, column.Name)
			if slices.Contains(t.Table.RecordKey(), i) {
				shape.Key = append(shape.Key, column.Name)
			}
		}
		shapes[t.Table.Database+"."+t.Table.Name] = shape
	}
	if c.Shapes == nil {
		c.Shapes = stored.SourceShapes{}
	}
	c.Shapes[source.Part] = shapes
}

// WithEras returns the members of next with the key config.StreamMasks. ranges is nil unless the old
// connectors have stopped. needsAll reports whether a reader has rows that its topic may have lost.
func WithEras(old, next *stored.Pipeline, ranges map[string]TopicRange, shapes stored.SourceShapes,
	needsAll func(stored.Member) bool,
) ([]stored.Member, error) {
	histories := map[string]remask.Histories{}
	for _, e := range slices.Concat(stored.InputEdits(old, next), ParkedEdits(old, next)) {
		stored, err := remask.Decode(old.Member(e.Reader.Name).Config[config.StreamMasks])
		if err != nil {
			return nil, err
		}
		h := stored[e.Topic]
		h.Now, h.Events, h.Salt = e.Now, next.FeedsEvents(e.Reader), cmp.Or(h.Salt, cryptorand.Text())
		if kept, isKnown := ranges[e.Topic]; isKnown {
			isSource := e.Reader.Role == api.RoleSource
			if isSource {
				kept = TopicRange{}
			}
			if e.EndsEra(old, next) && (kept.End > 0 || isSource) {
				h.Eras = append(h.Eras, remask.Era{
					Edit: nextEdit(h.Eras), Before: kept.End, Policy: e.Old, Uncertain: old.Outdated != nil,
				})
			}
			isGone := func(era remask.Era) bool { return era.Before <= kept.First }
			if slices.ContainsFunc(h.Eras, isGone) && !needsAll(e.Reader) {
				h.Eras = slices.DeleteFunc(h.Eras, isGone)
			}
		}
		if len(h.Eras) == 0 {
			continue
		}
		if tables := shapes[next.ChainTo(e.Reader, e.Topic)[0].Part]; tables != nil && e.EndsEra(old, next) {
			h.SetShapes(tables)
		}
		if histories[e.Reader.Name] == nil {
			histories[e.Reader.Name] = remask.Histories{}
		}
		histories[e.Reader.Name][e.Topic] = h
	}
	members := slices.Clone(next.Members)
	for i, m := range members {
		if h := histories[m.Name]; h != nil {
			members[i].Config = maps.Clone(m.Config)
			members[i].Config[config.StreamMasks] = h.Encode()
		}
	}
	return members, nil
}

// nextEdit takes the number from the clock, because parked changes outlast a restored backup.
func nextEdit(eras []remask.Era) uint64 {
	edit := uint64(time.Now().UnixMilli())
	for _, era := range eras {
		edit = max(edit, era.Edit+1)
	}
	return edit
}

// newlyProtected returns the patterns of the tables in which earlier records get NULL for a column,
// because no mapping has masked it. Only a load gives the copies its values back.
func newlyProtected(before, after api.PipelineSpec) (patterns []string) {
	for _, entry := range after.Protect {
		tables, column := remask.SplitProtected(entry)
		masks := func(step api.PipelineStep) bool {
			changed, _ := definition.UsageOf(step.Mapping).Changed()
			return slices.Contains(changed, column) && (len(step.Tables) == 0 || slices.Contains(step.Tables, tables))
		}
		if !slices.Contains(before.Protect, entry) && !slices.ContainsFunc(before.Steps, masks) {
			patterns = append(patterns, tables)
		}
	}
	return patterns
}

// UnmaskableFor returns the causes of unmaskable for the sink of a target.
func UnmaskableFor(old, next *stored.Pipeline, sink stored.Member) (causes []string) {
	for _, e := range stored.InputEdits(old, next) {
		if e.Reader.Name != sink.Name {
			continue
		}
		for _, cause := range e.Unmaskable(old, next) {
			causes = AppendNew(causes, cause)
		}
	}
	return causes
}

// MovesMask reports whether an edit may move a mask from before a topic on a sink's way to behind
// it.
func MovesMask(old, next *stored.Pipeline, sink stored.Member) bool {
	return slices.ContainsFunc(stored.InputEdits(old, next), func(e stored.InputEdit) bool {
		isOnTheWay := e.Reader.Part == sink.Part || e.Reader.Role == api.RoleStep && next.IsShared(e.Reader)
		return isOnTheWay && remask.GapsOf(e.Old, e.Now).Moves
	})
}

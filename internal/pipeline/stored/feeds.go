package stored

import (
	"context"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// Feed has the facts about the input of a target of events that a replay needs. Times are in Unix
// ms, and are 0 if nothing has changed since the pipeline's creation.
type Feed struct {
	// JoinedMS is when the target has begun to read its present topics, at the offsets Joined.
	JoinedMS int64   `json:"joined_ms,omitempty"`
	Joined   Offsets `json:"joined,omitempty"`
	// UpstreamMS is the last edit of the sources or steps whose effect the target cannot repeat for the
	// earlier records in these topics.
	UpstreamMS int64 `json:"upstream_ms,omitempty"`
	// UnrecordedMS is the last edit of the sources or steps whose effect is unknown.
	UnrecordedMS int64 `json:"unrecorded_ms,omitempty"`
	// AddedMS is the last edit that may have added tables to the pipeline.
	AddedMS int64 `json:"added_ms,omitempty"`
	// SelectionMS is the last edit of the steps or the condition inside the sink.
	SelectionMS int64 `json:"selection_ms,omitempty"`
	// ChoiceMS is the last edit that may have changed which changes the target gets: of its tables,
	// origins, condition or steps, in any of its connectors.
	ChoiceMS int64 `json:"choice_ms,omitempty"`
	// WholeMS is the last edit that has let the target take the transactions of further tables.
	WholeMS int64 `json:"whole_ms,omitempty"`
	// Replay is nil unless one runs.
	Replay *Replay `json:"replay,omitempty"`
}

// Offsets has an offset for each stream topic.
type Offsets = map[string]int64

// Senders returns the connectors that deliver a target's changes: its sink, or the steps that call
// its function. A change's id is its position in their input.
func (p *Pipeline) Senders(sink Member) []Member {
	steps := slices.DeleteFunc(MembersOf(p.Members, sink.Part), func(m Member) bool {
		return m.Role != api.RoleStep || m.Config[transform.Destination] != "true"
	})
	if len(steps) > 0 {
		return steps
	}
	return []Member{sink}
}

// InputTopics returns the topics that some members read.
func InputTopics(members ...Member) (topics []string) {
	for _, m := range members {
		topics = append(topics, m.Inputs()...)
	}
	return topics
}

// WithReplay returns a copy of the pipeline in which a sink has a replay, which may be nil.
func (p *Pipeline) WithReplay(sink string, r *Replay) *Pipeline {
	next, feed := *p, p.Feeds[sink]
	feed.Replay = r
	next.Feeds = map[string]Feed{}
	maps.Copy(next.Feeds, p.Feeds)
	next.Feeds[sink] = feed
	return &next
}

// WithFeeds returns a pipeline as it must be stored in place of the present one.
func WithFeeds(ctx context.Context, c Cluster, p *Pipeline) *Pipeline {
	var old *Pipeline
	if found := c.Load(p.Spec.Name); len(found) > 0 {
		old = found[0]
	}
	next := *p
	next.Feeds = NextFeeds(old, p, time.Now(), func(senders []Member) Offsets {
		at, err := CommittedBy(ctx, c, senders)
		if err != nil {
			return nil // a replay then finds the start by its time
		}
		return at
	})
	return &next
}

// NextFeeds returns the feeds of next, which replaces old. old is nil for a new pipeline.
func NextFeeds(old, next *Pipeline, now time.Time, committed func([]Member) Offsets) map[string]Feed {
	feeds := map[string]Feed{}
	for _, sink := range next.With(api.RoleTarget) {
		if !sink.CanReplay() {
			continue
		}
		if old == nil {
			feeds[sink.Name] = Feed{}
			continue
		}
		former, senders := old.Member(sink.Name), next.Senders(sink)
		if former.Name == "" || !next.keepsInputOf(old.Senders(former), senders) {
			feeds[sink.Name] = Feed{JoinedMS: now.UnixMilli(), Joined: committed(senders)}
			continue
		}
		feed, given := next.Feeds[sink.Name]
		if !given {
			feed = old.Feeds[sink.Name]
		}
		if outdatesRecords(old, next, senders) {
			feed.UpstreamMS = now.UnixMilli()
		}
		if MayAddTables(old.Spec, next.Spec) {
			feed.AddedMS = now.UnixMilli()
		}
		if !maps.Equal(RowRules(former), RowRules(sink)) {
			feed.SelectionMS = now.UnixMilli()
		}
		if !maps.Equal(old.choiceRules(former), next.choiceRules(sink)) {
			feed.ChoiceMS = now.UnixMilli()
		}
		if WidensTransactions(old, next, sink.Name) {
			feed.WholeMS = now.UnixMilli()
		} else if !sink.TakesTransactions() {
			feed.WholeMS = 0
		}
		feeds[sink.Name] = feed
	}
	return feeds
}

// keepsInputOf reports whether a target's former senders remain, with all their topics.
func (p *Pipeline) keepsInputOf(former, present []Member) bool {
	isGone := func(m Member) bool { return p.Member(m.Name).Name == "" }
	isUnread := func(topic string) bool { return !slices.Contains(InputTopics(present...), topic) }
	return !slices.ContainsFunc(former, isGone) && !slices.ContainsFunc(InputTopics(former...), isUnread)
}

// UpstreamOf returns the connectors before a target's senders.
func (p *Pipeline) UpstreamOf(sink Member) []Member {
	return slices.DeleteFunc(slices.Clone(p.Members), func(m Member) bool {
		isOwnStep := m.Part == sink.Part && m.Role == api.RoleStep && m.Config[transform.Destination] != "true"
		return !isOwnStep && !p.IsShared(m)
	})
}

// ruleKey matches the keys that decide the results of a step, in its own connector or inside
// another, and the keys of a source's context.
var ruleKey = regexp.MustCompile(`^(transform\.|transforms\.(step\d+|select)\.)?` +
	`(mapping|expression|tables|when|select\.when|select\.origins|(mapping\.)?deletes|` +
	`function\.(name|command|address|dir|(config|env)\..*)|context\.(table|prefix|exclude))$`)

// RowRules returns the keys that decide which rows the members pass on, and their values.
func RowRules(members ...Member) definition.Settings {
	rules := definition.Settings{}
	for _, m := range members {
		for key, value := range m.Config {
			if ruleKey.MatchString(key) {
				rules[m.Name+" "+key] = value
			}
		}
	}
	return rules
}

// choiceRules returns the keys that decide which changes a target gets. Its tables and origins are no
// RowRules, because they apply to whole messages, and so change no row and no id.
func (p *Pipeline) choiceRules(sink Member) definition.Settings {
	rules := RowRules(MembersOf(p.Members, sink.Part)...)
	for _, key := range []string{
		config.StreamTables, definition.TransformsKey + "." + definition.AliasSelect + ".origins",
	} {
		rules[key] = sink.Config[key]
	}
	return rules
}

// CommittedBy returns the offsets that connectors have committed in their present topics, or 0.
func CommittedBy(ctx context.Context, c Cluster, readers []Member) (Offsets, error) {
	ctx, cancel := context.WithTimeout(ctx, CleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	return PassedOffsets(ctx, admin, &Pipeline{Members: readers})
}

// PassedOffsets returns, for each topic of a pipeline, the lowest offset that a reader has committed.
func PassedOffsets(ctx context.Context, admin *kafka.Admin, p *Pipeline) (map[string]int64, error) {
	passed := map[string]int64{}
	for _, m := range p.Members {
		if m.Role == api.RoleSource {
			continue
		}
		offsets, err := admin.GroupOffsets(ctx, admin.Names().Group(m.Name, m.Config[config.GroupOverride]))
		if err != nil {
			return nil, err
		}
		for _, topic := range m.Inputs() {
			lowest, known := passed[topic]
			if !known {
				lowest = math.MaxInt64
			}
			passed[topic] = min(lowest, offsets[kafka.TopicPartition{Topic: topic}])
		}
	}
	return passed, nil
}

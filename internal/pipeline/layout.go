package pipeline

import (
	"cmp"
	cryptorand "crypto/rand"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// requestsMax bounds the reload requests in a source's config. It has served the oldest long ago.
const requestsMax = 100

// layout has the parts of the connectors' configs that come from a pipeline's history, not from its spec.
type layout struct {
	topicPrefix string
	// id ends the names of connectors. A source or target that is older or younger than the others has
	// another in ids, and so have the connectors of its steps in stepIDs.
	id           string
	ids, stepIDs map[string]string
	// stepNames has the aliases in the names of each source's step connectors. They outlast a new
	// mask before them, because a new name would mean a new topic.
	stepNames map[string][]string
	// events has the history of the targets of events.
	events map[string]eventLayout
	// insideMax limits the steps inside a source, so that those of an earlier release stay where they are.
	insideMax int
	// secret encrypts the changes that wait for a step. parks is true if the sources have it.
	secret string
	parks  bool
	// requests are by source, and late has the targets that have joined a running stream.
	requests map[string][]connectors.ReloadRequest
	late     map[string]bool
	// continued has the sources that exist already.
	continued map[string]bool
	// narrow has the targets that keep an earlier release's number of connections and tasks.
	narrow map[string]bool
}

// eventLayout is the part of a layout for one target of events, whose sink outlasts all changes.
type eventLayout struct {
	// label stands for the target in the names of its connectors. It is the target's first name.
	label string
	// destination is the value of config.StreamDestination.
	destination string
	// outsideMin is the number of leading steps that stay in their own connectors, where an earlier
	// release has placed them. A later mapping runs in the sink, so it also applies to waiting changes.
	outsideMin int
}

// newLayout returns the layout of a pipeline's first connectors. Its ID differs from the given one.
func newLayout(topicPrefix, formerID string) *layout {
	return &layout{
		topicPrefix: topicPrefix, id: newID(formerID), ids: map[string]string{}, insideMax: stepsMax,
		secret: cryptorand.Text(), requests: map[string][]connectors.ReloadRequest{}, late: map[string]bool{},
		stepIDs: map[string]string{}, events: map[string]eventLayout{}, continued: map[string]bool{},
		stepNames: map[string][]string{}, narrow: map[string]bool{},
	}
}

func newID(former string) string {
	for {
		if id := fmt.Sprintf("%06x", rand.N(1<<24)); id != former {
			return id
		}
	}
}

// layoutOf reads the layout from the connectors of a stored pipeline.
func layoutOf(p *Pipeline, topicPrefix string) *layout {
	l := newLayout(topicPrefix, "")
	l.id = p.ID
	for _, m := range p.Members {
		l.secret = cmp.Or(m.Config[config.ParkSecret], l.secret)
		id := m.Name[strings.LastIndexByte(m.Name, '.')+1:]
		switch m.Role {
		case api.RoleStep:
			l.stepIDs[m.Part] = id
			if p.isShared(m) {
				l.stepNames[m.Part] = append(l.stepNames[m.Part], m.firstAlias())
			}
		case api.RoleSource:
			l.ids[m.Part], l.continued[m.Part] = id, true
			var requests []connectors.ReloadRequest
			_ = json.Unmarshal([]byte(m.Config[connectors.ReloadRequestsKey]), &requests) // most have none
			l.requests[m.Part], l.parks = requests, l.parks || m.Config[config.ParkSecret] != ""
		case api.RoleTarget:
			l.ids[m.Part], l.late[m.Part] = id, m.Config[config.StreamLate] != ""
			l.narrow[m.Part] = m.Config[connectors.StreamParallelKey] == ""
			label := strings.TrimSuffix(strings.TrimPrefix(m.Name, p.Spec.Name+"."), "."+id)
			l.events[m.Part] = eventLayout{label: label, destination: m.Config[config.StreamDestination]}
		}
	}
	return l
}

// idOf returns the ID in the names of a source's or target's connectors.
func (l *layout) idOf(part string) string { return cmp.Or(l.ids[part], l.id) }

// idOfSteps returns the ID in the names of the step connectors behind a source or before a target.
func (l *layout) idOfSteps(part string) string { return cmp.Or(l.stepIDs[part], l.idOf(part)) }

// labelOf returns the word for a target in the names of its connectors.
func (l *layout) labelOf(target string) string { return cmp.Or(l.events[target].label, target) }

// renewSteps gives the steps of a source or target new connectors and topics.
func (l *layout) renewSteps(part string) {
	l.stepIDs[part] = newID(l.idOfSteps(part))
	delete(l.stepNames, part)
}

// renewTarget gives a target new connectors, which join running streams.
func (l *layout) renewTarget(t target) {
	l.ids[t.Name], l.late[t.Name] = newID(l.idOf(t.Name)), t.loads()
	delete(l.stepIDs, t.Name)
	delete(l.events, t.Name)
}

// inherit gives a source or target the connectors that it has in another layout, by its former name.
func (l *layout) inherit(part string, from *layout, former string) {
	l.ids[part], l.stepIDs[part] = from.idOf(former), from.idOfSteps(former)
	l.stepNames[part] = from.stepNames[former]
	l.events[part], l.late[part] = from.events[former], from.late[former]
	l.requests[part], l.continued[part] = from.requests[former], from.continued[former]
	l.narrow[part] = from.narrow[former]
}

// request adds a request for a source, and gives it its ID. A source that exists may have served
// requests that a restored backup lacks. Only a new one gets the ID 1, which can replace its load.
func (l *layout) request(source string, r connectors.ReloadRequest) {
	list := l.requests[source]
	switch {
	case len(list) > 0:
		r.ID = control.NextID(list[len(list)-1].ID, time.Now())
	case l.continued[source]:
		r.ID = control.NextID(0, time.Now())
	default:
		r.ID = 1
	}
	list = append(list, r)
	l.requests[source] = list[max(0, len(list)-requestsMax):]
}

func encodeRequests(list []connectors.ReloadRequest) string {
	text, _ := json.Marshal(list) // it has only text and numbers
	return string(text)
}

package expansion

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
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// requestsMax bounds the reload requests in a source's config. It has served the oldest long ago.
const requestsMax = 100

// Layout has the parts of the connectors' configs that come from a pipeline's history, not from its spec.
type Layout struct {
	TopicPrefix string
	// ID ends the names of connectors. A source or target that is older or younger than the others has
	// another in ids, and so have the connectors of its steps in stepIDs.
	ID           string
	ids, stepIDs map[string]string
	// stepNames has the aliases in the names of each source's step connectors. They outlast a new
	// mask before them, because a new name would mean a new topic.
	stepNames map[string][]string
	// Events has the history of the targets of events.
	Events map[string]EventLayout
	// Secret encrypts the changes that wait for a step. parks is true if the sources have it.
	Secret string
	Parks  bool
	// Requests are by source, and late has the targets that have joined a running stream.
	Requests map[string][]connectors.ReloadRequest
	Late     map[string]bool
	// Continued has the sources that exist already.
	Continued map[string]bool
}

// EventLayout is the part of a layout for one target of events, whose sink outlasts all changes.
type EventLayout struct {
	// label stands for the target in the names of its connectors. It is the target's first name.
	label string
	// Destination is the value of config.StreamDestination.
	Destination string
}

// NewLayout returns the layout of a pipeline's first connectors. Its ID differs from the given one.
func NewLayout(topicPrefix, formerID string) *Layout {
	return &Layout{
		TopicPrefix: topicPrefix, ID: NewID(formerID), ids: map[string]string{},
		Secret: cryptorand.Text(), Requests: map[string][]connectors.ReloadRequest{}, Late: map[string]bool{},
		stepIDs: map[string]string{}, Events: map[string]EventLayout{}, Continued: map[string]bool{},
		stepNames: map[string][]string{},
	}
}

// NewID returns a random ID that differs from the former one.
func NewID(former string) string {
	for {
		if id := fmt.Sprintf("%06x", rand.N(1<<24)); id != former {
			return id
		}
	}
}

// LayoutOf reads the layout from the connectors of a stored pipeline.
func LayoutOf(p *stored.Pipeline, topicPrefix string) *Layout {
	l := NewLayout(topicPrefix, "")
	l.ID = p.ID
	for _, m := range p.Members {
		l.Secret = cmp.Or(m.Config[config.ParkSecret], l.Secret)
		id := m.Name[strings.LastIndexByte(m.Name, '.')+1:]
		switch m.Role {
		case api.RoleStep:
			l.stepIDs[m.Part] = id
			if p.IsShared(m) {
				l.stepNames[m.Part] = append(l.stepNames[m.Part], m.FirstAlias())
			}
		case api.RoleSource:
			l.ids[m.Part], l.Continued[m.Part] = id, true
			var requests []connectors.ReloadRequest
			_ = json.Unmarshal([]byte(m.Config[connectors.ReloadRequestsKey]), &requests) // most have none
			l.Requests[m.Part], l.Parks = requests, l.Parks || m.Config[config.ParkSecret] != ""
		case api.RoleTarget:
			l.ids[m.Part], l.Late[m.Part] = id, m.Config[config.StreamLate] != ""
			label := strings.TrimSuffix(strings.TrimPrefix(m.Name, p.Spec.Name+"."), "."+id)
			l.Events[m.Part] = EventLayout{label: label, Destination: m.Config[config.StreamDestination]}
		}
	}
	return l
}

// IDOf returns the ID in the names of a source's or target's connectors.
func (l *Layout) IDOf(part string) string { return cmp.Or(l.ids[part], l.ID) }

// idOfSteps returns the ID in the names of the step connectors behind a source or before a target.
func (l *Layout) idOfSteps(part string) string { return cmp.Or(l.stepIDs[part], l.IDOf(part)) }

// LabelOf returns the word for a target in the names of its connectors.
func (l *Layout) LabelOf(target string) string { return cmp.Or(l.Events[target].label, target) }

// RenewSteps gives the steps of a source or target new connectors and topics.
func (l *Layout) RenewSteps(part string) {
	l.stepIDs[part] = NewID(l.idOfSteps(part))
	delete(l.stepNames, part)
}

// RenewTarget gives a target new connectors, which join running streams.
func (l *Layout) RenewTarget(t definition.Target) {
	l.ids[t.Name], l.Late[t.Name] = NewID(l.IDOf(t.Name)), t.Loads()
	delete(l.stepIDs, t.Name)
	delete(l.Events, t.Name)
}

// Inherit gives a source or target the connectors that it has in another layout, by its former name.
func (l *Layout) Inherit(part string, from *Layout, former string) {
	l.ids[part], l.stepIDs[part] = from.IDOf(former), from.idOfSteps(former)
	l.stepNames[part] = from.stepNames[former]
	l.Events[part], l.Late[part] = from.Events[former], from.Late[former]
	l.Requests[part], l.Continued[part] = from.Requests[former], from.Continued[former]
}

// Request adds a request for a source, and gives it its ID. A source that exists may have served
// requests that a restored backup lacks. Only a new one gets the ID 1, which can replace its load.
func (l *Layout) Request(source string, r connectors.ReloadRequest) {
	list := l.Requests[source]
	switch {
	case len(list) > 0:
		r.ID = control.NextID(list[len(list)-1].ID, time.Now())
	case l.Continued[source]:
		r.ID = control.NextID(0, time.Now())
	default:
		r.ID = 1
	}
	list = append(list, r)
	l.Requests[source] = list[max(0, len(list)-requestsMax):]
}

func encodeRequests(list []connectors.ReloadRequest) string {
	text, _ := json.Marshal(list) // it has only text and numbers
	return string(text)
}

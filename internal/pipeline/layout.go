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
	// id ends the names of connectors. A target that was replaced on its own has another in ids,
	// and so have the shared steps in stepsID.
	id, stepsID string
	ids         map[string]string
	// insideMax limits the steps inside a source, so that those of an earlier release stay where they are.
	insideMax int
	// secret encrypts the changes that wait for a step. parks is true if the sources have it.
	secret string
	parks  bool
	// requests are by source, and late has the targets that have joined a running stream.
	requests map[string][]connectors.ReloadRequest
	late     map[string]bool
	// continued is true if the sources exist already.
	continued bool
}

// newLayout returns the layout of a pipeline's first connectors. Its ID differs from the given one.
func newLayout(topicPrefix, formerID string) *layout {
	return &layout{
		topicPrefix: topicPrefix, id: newID(formerID), ids: map[string]string{}, insideMax: stepsMax,
		secret: cryptorand.Text(), requests: map[string][]connectors.ReloadRequest{}, late: map[string]bool{},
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
	l.id, l.continued = p.ID, true
	for _, m := range p.Members {
		l.secret = cmp.Or(m.Config[config.ParkSecret], l.secret)
		id := m.Name[strings.LastIndexByte(m.Name, '.')+1:]
		switch m.Role {
		case api.RoleStep:
			if _, shared := l.requests[m.Part]; shared { // its source comes before it
				l.stepsID = id
			}
		case api.RoleSource:
			var requests []connectors.ReloadRequest
			_ = json.Unmarshal([]byte(m.Config[connectors.ReloadRequestsKey]), &requests) // most have none
			l.requests[m.Part], l.parks = requests, l.parks || m.Config[config.ParkSecret] != ""
		case api.RoleTarget:
			l.ids[m.Part], l.late[m.Part] = id, m.Config[config.StreamLate] != ""
		}
	}
	return l
}

// idOf returns the ID in the names of a source's or target's connectors.
func (l *layout) idOf(part string) string { return cmp.Or(l.ids[part], l.id) }

func (l *layout) idOfSteps() string { return cmp.Or(l.stepsID, l.id) }

// request adds a request for a source, and gives it its ID. A source that exists may have served
// requests that a restored backup lacks. Only a new one gets the ID 1, which can replace its load.
func (l *layout) request(source string, r connectors.ReloadRequest) {
	list := l.requests[source]
	switch {
	case len(list) > 0:
		r.ID = control.NextID(list[len(list)-1].ID, time.Now())
	case l.continued:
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

package connector

import (
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// findings keeps the newest unsent result of each check, so that TaskContext.SetFindings never waits for the stream.
type findings struct {
	changed chan struct{} // signals that take has a result

	mu     sync.Mutex // guards: unsent
	unsent map[string]*connectorv1.Findings
}

func newFindings() *findings {
	return &findings{changed: make(chan struct{}, 1), unsent: map[string]*connectorv1.Findings{}}
}

func (f *findings) set(check string, list []connectors.Finding) {
	m := &connectorv1.Findings{Check: plain(check)}
	for _, x := range list {
		m.Findings = append(m.Findings, codec.FindingMessage(x))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsent[check] = m
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// take returns the unsent results and forgets them.
func (f *findings) take() []*connectorv1.Findings {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer clear(f.unsent)
	return slices.Collect(maps.Values(f.unsent))
}

package herder

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
)

const (
	// earlierLimit bounds how long the answer to a new connector waits for the look at old offsets: it is a help, and the
	// connector runs without it.
	earlierLimit = time.Second
	// earlierMost bounds the looks at the same time. Who makes hundreds of connectors at once does not wait for them.
	earlierMost = 4
)

// connectorNotices finds and keeps the notices that a connector's progress shows.
type connectorNotices struct {
	cluster clusterView
	kafka   *kafkaAccess
	// looks has room for those who look for offsets of earlier connectors.
	looks chan struct{}

	mu sync.Mutex // guards: notes
	// notes are sentences for status, by connector.
	notes map[string]string
}

func newConnectorNotices(cluster clusterView, k *kafkaAccess) *connectorNotices {
	return &connectorNotices{
		cluster: cluster, kafka: k, looks: make(chan struct{}, earlierMost), notes: map[string]string{},
	}
}

// earlier looks whether an earlier connector of a new one's name has left offsets, for the new one goes on there: its
// tables are not read from the beginning. The channel gives a sentence about it, or nothing.
func (cn *connectorNotices) earlier(ctx context.Context, name string, given map[string]string) <-chan string {
	found := make(chan string, 1)
	select {
	case cn.looks <- struct{}{}:
	default:
		close(found)
		return found
	}
	go func() { // ends with ctx
		defer close(found)
		defer func() { <-cn.looks }()
		ctx, cancel := context.WithTimeout(ctx, earlierLimit)
		defer cancel()
		s, err := cn.kafka.storedBy(&state.Connector{Name: name, Config: given})
		if err != nil {
			return // the check says it
		}
		n := 0
		if s.source != nil {
			list, err := s.source.Read(ctx)
			if err != nil {
				return
			}
			for _, o := range list {
				if o.Position != nil {
					n++
				}
			}
		} else if list, err := s.group.Read(ctx); err == nil {
			n = len(list)
		}
		if n > 0 {
			found <- fmt.Sprintf("The connector continues from the offsets of an earlier connector with the same name (%d "+
				"partitions). To start from the beginning: millrace connector stop %s, millrace connector offsets reset %[2]s, "+
				"millrace connector resume %[2]s", n, shell.Word(name))
		}
	}()
	return found
}

// note keeps what was found of a connector for its status, in this node's memory; empty: nothing.
func (cn *connectorNotices) note(name, text string) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if text == "" {
		delete(cn.notes, name)
	} else {
		cn.notes[name] = text
	}
}

// noted returns the notices of a connector.
func (cn *connectorNotices) noted(name string) (notices []string) {
	if c, err := cn.cluster.connector(name); err == nil {
		notices = config.IgnoredNotices(c.Config)
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if text := cn.notes[name]; text != "" {
		notices = append(notices, text)
	}
	return notices
}

package herder

import (
	"context"
	"fmt"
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

// earlier looks whether an earlier connector of a new one's name has left offsets, for the new one goes on there: its
// tables are not read from the beginning. The channel gives a sentence about it, or nothing.
func (h *Herder) earlier(ctx context.Context, name string, given map[string]string) <-chan string {
	found := make(chan string, 1)
	select {
	case h.looks <- struct{}{}:
	default:
		close(found)
		return found
	}
	go func() { // ends with ctx
		defer close(found)
		defer func() { <-h.looks }()
		ctx, cancel := context.WithTimeout(ctx, earlierLimit)
		defer cancel()
		s, err := h.storedBy(&state.Connector{Name: name, Config: given})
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
func (h *Herder) note(name, text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if text == "" {
		delete(h.notes, name)
	} else {
		h.notes[name] = text
	}
}

// noted returns the notices of a connector.
func (h *Herder) noted(name string) (notices []string) {
	if c, err := h.connector(name); err == nil {
		notices = config.IgnoredNotices(c.Config)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if text := h.notes[name]; text != "" {
		notices = append(notices, text)
	}
	return notices
}

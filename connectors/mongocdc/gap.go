package mongocdc

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// afterLostLog returns the state with which a pipeline's source continues at the end of the log. A
// comparison finds the missed changes, but an unfinished snapshot begins again.
func (p *position) afterLostLog() (*position, error) {
	c, err := decodeCopies(p.copies)
	if err != nil {
		return nil, fmt.Errorf("stored offset: %s: %w", offCopies, err)
	}
	c.limitPending()
	if p.snapshot {
		c.Gap, c.Doubted = "", true
	} else {
		c.Gap = rand.Text()
	}
	text, err := json.Marshal(c)
	return &position{
		snapshot: p.snapshot, completed: p.completed, progress: map[string]progress{}, captured: p.captured,
		copies: string(text),
	}, err
}

// limitPending limits the reloads that were requested before a lost log.
func (c *copies) limitPending() {
	for name := range c.Requested {
		c.Terms[name] = c.Terms[name].AfterLostLog()
	}
}

func (c *copies) hasLostLog() bool { return c.Gap != "" || c.Doubted }

// reportGap shows the gap. Its finding stays until the reloads for it have ended too.
func (s *stream) reportGap() {
	lost := s.copies.Gap != ""
	for _, t := range s.copies.Terms {
		lost = lost || t.LostLog
	}
	s.showGap(connectors.Gap{ID: s.copies.Gap, LostLog: true})
	s.setFindings("lost log", cdc.GapFindings(lost, false)...)
}

// closeGap takes a contract.CloseGapSignal. One offset has both its reloads and the end of the gap.
func (s *stream) closeGap(ctx context.Context, data string) error {
	list, _, err := s.set.collections(ctx, s.client)
	if err != nil {
		return err
	}
	var refusal error
	err = s.changeCopies(ctx, func() {
		request, err := cdc.ParseCloseGap(data, s.copies.Gap)
		if refusal = err; err != nil {
			return
		}
		for _, c := range list {
			if request.All || slices.Contains(request.Reload, c.String()) {
				s.requestFor(c.String(), connectors.ReloadRequest{LostLog: true})
			}
		}
		s.copies.Gap = ""
	})
	return cmp.Or(err, refusal)
}

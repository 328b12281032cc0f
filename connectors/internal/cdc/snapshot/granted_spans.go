package snapshot

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

// Gap is a span before Progress.After that was granted to a helper, and is not known to be written.
type Gap struct {
	Lo, Hi []string
	Task   int
	Ticket string
	// Only is set if the helper has written all rows except those whose keys have these digests.
	Only []byte
}

// without returns the progress after a ticket was written. Offsets share the old gaps, so these do not change.
func (p Progress) without(ticket string) Progress {
	p.Gaps = slices.DeleteFunc(slices.Clone(p.Gaps), func(g Gap) bool { return g.Ticket == ticket })
	return p
}

// gapsField is the member of an offset, or of a request in it, that holds gaps.
const gapsField = "snapshot_gaps"

func encodeGaps(gaps []Gap) []any {
	out := make([]any, len(gaps))
	for i, g := range gaps {
		fields := map[string]any{
			"after": literals(g.Lo), "through": literals(g.Hi), "task": strconv.Itoa(g.Task), "ticket": g.Ticket,
		}
		if len(g.Only) > 0 {
			fields["only"] = base64.StdEncoding.EncodeToString(g.Only)
		}
		out[i] = fields
	}
	return out
}

func decodeGaps(literal *regexp.Regexp, table string, stored any) (gaps []Gap, err error) {
	list, _ := stored.([]any)
	for _, item := range list {
		fields, _ := item.(map[string]any)
		var g Gap
		if g.Lo, err = decodeKey(literal, table, fields["after"]); err != nil {
			return nil, err
		}
		if g.Hi, err = decodeKey(literal, table, fields["through"]); err != nil {
			return nil, err
		}
		g.Ticket, _ = fields["ticket"].(string)
		only, _ := fields["only"].(string)
		g.Only, err = base64.StdEncoding.DecodeString(only)
		if err != nil {
			return nil, fmt.Errorf("stored offset: %s of table %s is damaged: %w", gapsField, table, err)
		}
		if g.Task, err = strconv.Atoi(fmt.Sprint(fields["task"])); err != nil || len(g.Hi) == 0 {
			return nil, fmt.Errorf("stored offset: %s of table %s is incomplete", gapsField, table)
		}
		gaps = append(gaps, g)
	}
	return gaps, nil
}

// takeOverPatience is how long a new task 0 lets helpers finish the grants of the previous one, before it fences them.
// Only tests change it.
var takeOverPatience = 3 * time.Second

// takeOver waits until no grant of an earlier task 0 can be written any more, and removes the gaps that were written.
// The grants come from the post, because a new snapshot has lost the gaps of the old one.
func (p *Stored) takeOver(ctx context.Context, peers connectors.Peers) error {
	own, err := lastPost(ctx, peers, 0)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(takeOverPatience)
	for _, t := range own.Tickets {
		if !t.Granted {
			continue
		}
		if err := awaitOutcome(ctx, peers, t, deadline); err != nil {
			return err
		}
	}
	return p.dropWritten(ctx, peers)
}

// awaitOutcome returns when a helper has written a ticket, or cannot write it any more.
func awaitOutcome(ctx context.Context, peers connectors.Peers, t ticketPost, deadline time.Time) error {
	for {
		p, err := lastPost(ctx, peers, t.Task)
		if err != nil || p.Session != t.Session || slices.Contains(p.Written, t.ID) {
			return err
		}
		if time.Now().After(deadline) {
			return peers.Fence(ctx, t.Task)
		}
		if err := backoff.Sleep(ctx, takeOverPatience/20); err != nil {
			return err
		}
	}
}

// narrowed returns the progress after a ticket was written without some rows. The gap loses its
// ticket, because the helper forgets these rows before it forgets the ticket.
func (p Progress) narrowed(ticket string, leftOut []byte) Progress {
	p.Gaps = slices.Clone(p.Gaps)
	for i, g := range p.Gaps {
		if g.Ticket == ticket {
			p.Gaps[i].Ticket, p.Gaps[i].Only = "", leftOut
		}
	}
	return p
}

// dropWritten removes the gaps that helpers have written, or narrows them to the rows that are
// left.
func (p *Stored) dropWritten(ctx context.Context, peers connectors.Peers) (err error) {
	posts := map[int]*post{}
	drop := func(at Progress) Progress {
		for _, g := range at.Gaps {
			if posts[g.Task] == nil && err == nil {
				posts[g.Task], err = lastPost(ctx, peers, g.Task)
			}
			switch helper := posts[g.Task]; {
			case err != nil || !slices.Contains(helper.Written, g.Ticket):
			case len(helper.LeftOut[g.Ticket]) > 0:
				at = at.narrowed(g.Ticket, helper.LeftOut[g.Ticket])
			default:
				at = at.without(g.Ticket)
			}
		}
		return at
	}
	for name, at := range p.Tables {
		p.Tables[name] = drop(at)
	}
	for _, r := range p.Requests {
		r.Progress = drop(r.Progress)
	}
	return err
}

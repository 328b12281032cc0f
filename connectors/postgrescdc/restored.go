package postgrescdc

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// A server that is restored from a snapshot of its disk keeps its system identifier, its timeline and the slot, and
// uses the lost log positions again. Its slot is then behind the stored offset, and has other transactions before it
// than those that the connector has read.

// commitMark identifies the last transaction that the connector has read.
type commitMark struct {
	// at is the position of its commit record.
	at lsn
	// timeUS is its commit time. If it is 0, the connector has started after at, and has read no transaction yet.
	timeUS int64
}

// startTime returns when the server was started, as text that is the same in each session.
func (c *conn) startTime(ctx context.Context) (string, error) {
	row, err := c.one(ctx, "SELECT floor(extract(epoch FROM pg_postmaster_start_time()))::int8")
	if err != nil {
		return "", err
	}
	return row[0], nil
}

// checkNotRestored checks that the last transaction before p is still the one that the connector has read. That takes
// decoding the unconfirmed part of the slot, so it is done only after a restart of the server.
func (s *settings) checkNotRestored(ctx context.Context, c *conn, slot *slotInfo, p *position) error {
	end := p.at
	if p.commit.timeUS != 0 {
		end = max(end, p.commit.at+1) // p can be inside that transaction
	}
	if p.serverStart == "" || s.copySlot || slot.confirmed >= end {
		return nil
	}
	if start, err := c.startTime(ctx); err != nil || start == p.serverStart {
		return err
	}
	last, err := s.lastCommit(ctx, c, end)
	if connectors.IsRetriable(err) {
		return err
	}
	if err != nil {
		return nil //nolint:nilerr // the stream does not need this part of the log, which can be older than the publication
	}
	unread := last.at > p.commit.at
	missing := p.commit.timeUS != 0 && p.commit.at >= slot.confirmed && last != p.commit
	if unread || missing {
		return &slotLostError{configdef.Errorf("the history of the server at %s has changed, as after a restore from a "+
			"snapshot: its log before %s has other transactions than Millrace has read; %s", s.addr(), end, s.lostWay(p))}
	}
	return nil
}

// lastCommit returns the slot's last unconfirmed transaction that commits before end, or the zero value.
func (s *settings) lastCommit(ctx context.Context, c *conn, end lsn) (commitMark, error) {
	// A commit message has its kind and flags, then 8 bytes each: its position, its end and its time.
	const field = "('x' || encode(substr(data, %d, 8), 'hex'))::bit(64)::int8"
	row, err := c.one(ctx, fmt.Sprintf("SELECT at, us FROM (SELECT "+field+" AS at, "+field+" AS us "+
		"FROM pg_logical_slot_peek_binary_changes(%s, '%s', NULL, 'proto_version', '1', 'publication_names', %s) "+
		"WHERE get_byte(data, 0) = ascii('C') OFFSET 0) commits WHERE at < %d ORDER BY at DESC LIMIT 1",
		3, 19, quoteText(s.slot), end, quoteText(quoteName(s.publication)), uint64(end)))
	if err != nil || row == nil {
		return commitMark{}, err
	}
	return commitMark{lsn(atoi(row[0])), atoi(row[1]) + pgEpoch}, nil
}

package cdc

import (
	"context"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/connectors"
)

// Pace slows the snapshots of a connector down, for the database and for the sinks. The zero value
// does not. It is safe for concurrent use.
type Pace struct {
	limiter *rate.Limiter
	loads   connectors.LoadPacer
}

// NewPace returns a Pace. rowsPerSecond may be 0, and loads may be nil.
func NewPace(rowsPerSecond int, loads connectors.LoadPacer) Pace {
	if rowsPerSecond == 0 {
		return Pace{loads: loads}
	}
	return Pace{rate.NewLimiter(rate.Limit(rowsPerSecond), rowsPerSecond), loads}
}

// Wait blocks until the limit allows so many more rows.
func (p Pace) Wait(ctx context.Context, rows int) error {
	for ; p.limiter != nil && rows > 0; rows -= p.limiter.Burst() {
		if err := p.limiter.WaitN(ctx, min(rows, p.limiter.Burst())); err != nil {
			return err
		}
	}
	return nil
}

// Reserve is connectors.LoadPacer.Reserve. Without a pacer, it grants the request at once.
func (p Pace) Reserve(ctx context.Context, r connectors.LoadRequest) (connectors.LoadTicket, error) {
	if p.loads == nil {
		return freeTicket(r.Bytes), nil
	}
	return p.loads.Reserve(ctx, r)
}

// ReserveRows is Reserve for at most so many rows of about rowBytes each. It also returns the number
// of rows that the ticket allows, which is at least one.
func (p Pace) ReserveRows(ctx context.Context, rows, rowBytes int) (connectors.LoadTicket, int, error) {
	ticket, err := p.Reserve(ctx, connectors.LoadRequest{Bytes: rows * rowBytes})
	if err != nil {
		return nil, 0, err
	}
	return ticket, max(1, ticket.Bytes()/rowBytes), nil
}

// ColdRowBytes is the assumed size of a row until a chunk of its table has been read.
const ColdRowBytes = 256

type freeTicket int

func (t freeTicket) Bytes() int    { return int(t) }
func (freeTicket) Send(int) func() { return nil }
func (freeTicket) Release()        {}

package control

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Server is a database server with its budget for routine comparisons.
type Server struct {
	// Name is the address in a pipeline's URL.
	Name          string
	RowsPerSecond int
}

// Budget shares the rate of each server among the sweeps and checks of all pipelines. The leader has
// one. It is not safe for concurrent use.
type Budget struct {
	queues map[queueID]*queue
	// identities joins the names of one server.
	identities map[Server]string
	// demands has the rows that one sweep of each pipeline reads from each server.
	demands map[string]map[Server]int64
	// checks holds each server's load of key checks. turns holds each pipeline's next start.
	checks map[queueID]*checkLoad
	turns  map[string]checkTurn
}

// queueID names a server, or a pipeline with a rate of its own.
type queueID struct {
	server, pipeline string
	isSlowed         bool
}

// reader is the comparison of one copy.
type reader struct {
	pipeline string
	copy     ID
}

// NewBudget returns a budget without pipelines.
func NewBudget() *Budget {
	return &Budget{
		queues: map[queueID]*queue{}, identities: map[Server]string{}, demands: map[string]map[Server]int64{},
		checks: map[queueID]*checkLoad{}, turns: map[string]checkTurn{},
	}
}

// Declare notes the rows that a pipeline's sweep reads from each server. It returns how long that
// takes while all other pipelines sweep too.
func (b *Budget) Declare(pipeline string, demand map[Server]int64, now time.Time) (longest time.Duration) {
	b.demands[pipeline] = demand
	for server, own := range demand {
		var rows int64
		id := b.queueOf(server)
		for _, others := range b.demands {
			for other, theirs := range others {
				if b.queueOf(other) == id {
					rows += min(own, theirs) // a larger sweep gets no more than an equal share meanwhile
				}
			}
		}
		longest = max(longest, timeFor(float64(rows), b.sweepRateOf(server, now)))
	}
	return longest
}

// Forget removes a pipeline.
func (b *Budget) Forget(pipeline string) {
	delete(b.demands, pipeline)
	delete(b.turns, pipeline)
	maps.DeleteFunc(b.queues, func(id queueID, _ *queue) bool { return id.pipeline == pipeline })
}

func (b *Budget) queueOf(s Server) queueID { return queueID{server: cmp.Or(b.identities[s], s.Name)} }

// rateOf returns the lowest rate among the names of a server.
func (b *Budget) rateOf(s Server) int {
	rate := s.RowsPerSecond
	for other, identity := range b.identities {
		if identity == b.identities[s] {
			rate = min(rate, other.RowsPerSecond)
		}
	}
	return rate
}

// request asks a queue for rows, and returns the reader's expected wait for all of its requests.
// sharers is the number of readers that ask for the same read.
func (b *Budget) request(id queueID, rate int, r reader, rows, sharers int, now time.Time) time.Duration {
	if b.queues[id] == nil {
		b.queues[id] = &queue{}
	}
	q := b.queues[id]
	q.serve(rate, now)
	if rows > 0 {
		q.add(r, float64(rows), float64(max(1, sharers)))
		q.serve(rate, now)
	}
	return timeFor(q.rowsUntil(r), rate)
}

// queue is a token bucket with fair queueing. Each reader gets an equal share of the rate, so a small
// table does not wait for the chunks of fifty large ones.
type queue struct {
	// waiting is sorted by finish.
	waiting []request
	// share counts the rows that a reader would have got if it had always been waiting.
	share float64
	// unused is at most the rate of one second.
	unused float64
	served time.Time
}

type request struct {
	reader reader
	// finish is the queue's share at which the request is due.
	rows, finish float64
}

func (q *queue) add(r reader, rows, sharers float64) {
	q.waiting = append(q.waiting, request{reader: r, rows: rows / sharers, finish: q.share + rows})
	slices.SortStableFunc(q.waiting, func(a, b request) int { return cmp.Compare(a.finish, b.finish) })
}

func (q *queue) serve(rate int, now time.Time) {
	q.unused += max(0, now.Sub(q.served).Seconds()) * float64(rate)
	for len(q.waiting) > 0 && q.unused > 0 {
		first := &q.waiting[0]
		rows := min(first.rows, q.unused)
		first.rows, q.unused, q.share = first.rows-rows, q.unused-rows, q.share+rows/float64(len(q.waiting))
		if first.rows <= 0 {
			q.waiting = q.waiting[1:]
		}
	}
	q.unused, q.served = min(q.unused, float64(rate)), now
}

// rowsUntil returns the rows that the queue serves up to a reader's last request.
func (q *queue) rowsUntil(r reader) (rows float64) {
	var ahead float64
	for _, w := range q.waiting {
		if ahead += w.rows; w.reader == r {
			rows = ahead
		}
	}
	return rows
}

// timeFor returns at most ten years, so that multiples of the result do not overflow.
func timeFor(rows float64, rate int) time.Duration {
	const secondsMax = 10 * 365 * 24 * 3600
	return time.Duration(min(rows/float64(max(1, rate)), secondsMax) * float64(time.Second))
}

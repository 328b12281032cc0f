package dispatch

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

var seeds = flag.Uint64("dispatch.seeds", 200, "number of seeds of TestSimulation")

var patient = Options{
	Retry: RetryPolicy{Backoff: backoff.Policy{Min: 300 * time.Millisecond, Max: time.Minute}, For: -1},
}

// message is a job's item. The world checks the calls against its order.
type message struct {
	number int
	order  Order
}

func (m message) precedes(later message) bool {
	shares := slices.ContainsFunc(m.order.Keys, func(k Key) bool { return slices.Contains(later.order.Keys, k) })
	shares = shares || m.order.Table == later.order.Table && (m.order.FencesTable || later.order.FencesTable)
	return m.number < later.number && (shares || m.order.Fence || later.order.Fence)
}

type openCall struct {
	*Call[message]
	endsAt  time.Time
	results []Result
}

// world is a task and a service with simulated time.
type world struct {
	*Dispatcher[message]
	now   time.Time
	slots int
	// bytesMax bounds the window. Each message has one byte.
	bytesMax int
	shape    Shape[message]
	// isSerial adds all messages as fences.
	isSerial bool
	orderOf  func(number int) Order
	serve    func(*Call[message]) (time.Duration, []Result)
	// afterCall may be nil.
	afterCall func(openCall)

	window       []*Job[message]
	open         []openCall
	read, stored int
}

func newWorld(options Options, slots int) *world {
	return &world{
		Dispatcher: New[message](options), now: time.Unix(0, 0), slots: slots, bytesMax: WindowMax,
		orderOf: func(number int) Order { return Order{Keys: []Key{Key(number)}} },
	}
}

// run passes messages through the service, and returns the simulated time that it took.
func (w *world) run(t *testing.T, total int) time.Duration {
	t.Helper()
	began := w.now
	for w.refill(total); w.stored < total; w.refill(total) {
		for len(w.open) < w.slots && w.CanStart(w.now) {
			call := w.Next(w.now, w.shape)
			took, results := w.serve(call)
			w.open = append(w.open, openCall{call, w.now.Add(took), results})
		}
		next, index := w.WakeAt(w.now), -1
		for i, call := range w.open {
			if next.IsZero() || call.endsAt.Before(next) {
				next, index = call.endsAt, i
			}
		}
		if next.IsZero() {
			t.Fatalf("the dispatcher is stuck at message %d with %+v", w.stored, w.Counts())
		}
		w.now = next
		if index >= 0 {
			call := w.open[index]
			w.open = slices.Delete(w.open, index, index+1)
			w.Finish(w.now, call.Call, func(i int) Result { return call.results[i] })
			if w.afterCall != nil {
				w.afterCall(call)
			}
		}
	}
	return w.now.Sub(began)
}

// refill stores the finished prefix, and reads more messages.
func (w *world) refill(total int) {
	for len(w.window) > 0 && w.window[0].State().IsFinal() {
		w.window, w.stored = w.window[1:], w.stored+1
	}
	counts := w.Counts()
	fill := Fill{
		Messages: len(w.window), Bytes: len(w.window), BytesMax: w.bytesMax, Slots: w.slots,
		Active: counts.Ready + counts.Running, Unfinished: counts.Total(),
	}
	for range min(fill.Room(), total-w.read) {
		j := &Job[message]{Item: message{w.read, w.orderOf(w.read)}}
		w.window, w.read = append(w.window, j), w.read+1
		order := j.Item.order
		order.Fence = order.Fence || w.isSerial
		w.Add(j, order)
	}
}

// The simulation checks order by key (I4), that nothing is lost (I2) and bounded memory (I8), under
// delays, failures, lost instances, and changes of the instances and caps.
func TestSimulation(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		if simulate(t, rand.New(rand.NewPCG(seed, 0))); t.Failed() {
			t.Fatalf("seed %d fails", seed)
		}
	}
}

func simulate(t *testing.T, random *rand.Rand) {
	t.Helper()
	const total, slotsMax = 600, 20
	options, keys := patient, 1+random.IntN(60)
	options.Retry.For = []time.Duration{-1, 0, time.Second}[random.IntN(3)]
	w := newWorld(options, 1)
	w.bytesMax, w.isSerial = 100, random.IntN(2) == 0
	w.orderOf = func(int) (order Order) {
		for range random.IntN(3) {
			order.Keys = append(order.Keys, Key(random.IntN(keys)))
		}
		order.Table, order.FencesTable, order.Fence = Key(random.IntN(3)), random.IntN(30) == 0, random.IntN(100) == 0
		return order
	}
	ended := map[int]int{}
	w.serve = func(call *Call[message]) (time.Duration, []Result) {
		checkOrder(t, w, call, ended)
		if len(w.window) > w.bytesMax+2*slotsMax || len(w.queues.tails) > 2*len(w.window) {
			t.Errorf("the window has %d messages and %d keys", len(w.window), len(w.queues.tails))
		}
		return randomAnswer(random, len(call.Jobs))
	}
	w.afterCall = func(call openCall) {
		for i, j := range call.Jobs {
			if j.State() == Finished && call.results[i].Verdict != Done {
				t.Errorf("message %d is finished without a result", j.Item.number)
			}
			if j.State().IsFinal() {
				checkOrder(t, w, &Call[message]{Jobs: call.Jobs[i : i+1]}, ended)
				ended[j.Item.number]++
			}
		}
		switch random.IntN(30) {
		case 0:
			w.slots = 1 + random.IntN(slotsMax)
		case 1:
			w.shape = Shape[message]{Changes: random.IntN(20), Chain: random.IntN(2) == 0, Heads: random.IntN(5)}
		case 2:
			w.SetCaps(Caps{InFlight: random.IntN(10), PerSecond: float64(random.IntN(3) * 100)})
		case 3:
			w.isSerial = false
			w.Relax(func(j *Job[message]) Order { return j.Item.order })
		case 4:
			if j := w.window[random.IntN(len(w.window))]; w.Withdraw(j) {
				ended[j.Item.number]++
			}
		}
	}
	w.run(t, total)
	for number := range total {
		if ended[number] != 1 {
			t.Errorf("message %d has ended %d times", number, ended[number])
		}
	}
	if w.Counts() != (Counts{}) || len(w.queues.tails) > 0 || w.queues.oldest != nil {
		t.Errorf("the empty dispatcher has %+v and %d keys", w.Counts(), len(w.queues.tails))
	}
}

// checkOrder fails if a job of a call overtakes a message that has not ended.
func checkOrder(t *testing.T, w *world, call *Call[message], ended map[int]int) {
	t.Helper()
	for i, j := range call.Jobs {
		for _, earlier := range w.window {
			if !earlier.Item.precedes(j.Item) || ended[earlier.Item.number] > 0 {
				continue
			}
			if !w.shape.Chain || !slices.Contains(call.Jobs[:i], earlier) {
				t.Errorf("message %d overtakes message %d", j.Item.number, earlier.Item.number)
			}
		}
	}
}

func randomAnswer(random *rand.Rand, jobs int) (time.Duration, []Result) {
	took, results := time.Duration(random.IntN(50))*time.Millisecond, make([]Result, jobs)
	switch random.IntN(40) {
	case 0:
		took = time.Minute
	case 1: // the instance is lost
		return took, slices.Repeat([]Result{{Verdict: Repeat}}, jobs)
	}
	for i := range results {
		if random.IntN(10) == 0 {
			results[i].Verdict = Retry
		}
	}
	return took, results
}

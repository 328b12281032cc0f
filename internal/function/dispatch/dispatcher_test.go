package dispatch

import (
	"testing"
	"time"
)

const callTime = 50 * time.Millisecond

var (
	accept = []Result{{}}
	reject = []Result{{Verdict: Retry}}
)

func TestSlowCallsDelayOnlyTheirKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(patient, 128)
	w.orderOf = func(number int) Order { return Order{Keys: []Key{Key(number / 2)}} }
	var busy time.Duration
	w.serve = func(call *Call[message]) (time.Duration, []Result) {
		took := callTime
		if call.Jobs[0].Item.number%100 == 0 {
			took = 2 * time.Second
		}
		busy += took
		return took, accept
	}
	if took := w.run(t, 30_000); took > busy/128+3*time.Second {
		t.Errorf("the calls took %v, but the waiting alone takes %v", took, busy/128)
	}
}

func TestFailingKeyDelaysNoOther(t *testing.T) {
	t.Parallel()
	w := newWorld(patient, 10)
	w.orderOf = func(number int) Order { return Order{Keys: []Key{Key(number % 2 * number)}} }
	w.serve = func(call *Call[message]) (time.Duration, []Result) {
		number := call.Jobs[0].Item.number
		if number%2 == 1 && w.now.Unix() > 5 {
			t.Fatalf("message %d has waited for %d s", number, w.now.Unix())
		}
		if number == 0 && w.now.Unix() < 600 {
			return callTime, reject
		}
		return callTime, accept
	}
	w.run(t, 2000)
}

func TestCallsShrinkToWhatTheServiceAccepts(t *testing.T) {
	t.Parallel()
	testBusyService(t, 0)
	testBusyService(t, 3*time.Second)
}

func testBusyService(t *testing.T, retryAfter time.Duration) {
	t.Helper()
	const total, accepts = 10_000, 20
	options := patient
	options.Retry.For, options.Retry.WhileBusy = 2*time.Second, 6
	w := newWorld(options, 512)
	served, rejected := 0, 0
	w.serve = func(*Call[message]) (time.Duration, []Result) {
		if served == accepts {
			rejected++
			return time.Millisecond, []Result{{Verdict: Retry, After: retryAfter}}
		}
		served++
		return callTime, accept
	}
	w.afterCall = func(call openCall) {
		if call.results[0].Verdict == Done {
			served--
		} else if call.Jobs[0].State() == Exhausted {
			t.Fatalf("message %d has failed at a service that works", call.Jobs[0].Item.number)
		}
	}
	took, ideal := w.run(t, total), total/accepts*callTime
	if rejected > total/8 || took > ideal*5/4+3*retryAfter {
		t.Errorf("%d calls were rejected, and all took %v instead of %v", rejected, took, ideal)
	}
}

func TestOutage(t *testing.T) {
	t.Parallel()
	w := newWorld(patient, 128)
	rejected := 0
	w.serve = func(*Call[message]) (time.Duration, []Result) {
		if w.now.Unix() < 120 {
			rejected++
			return time.Millisecond, []Result{{Verdict: Retry, After: 2 * time.Minute}}
		}
		return callTime, accept
	}
	if took := w.run(t, 10_000); rejected > 128+failingSpare+overloadSigns || took > 126*time.Second {
		t.Errorf("the service has got %d calls while it was down, and all took %v", rejected, took)
	}
}

func TestCaps(t *testing.T) {
	t.Parallel()
	for limit, caps := range map[Limit]Caps{LimitCalls: {InFlight: 5}, LimitRate: {PerSecond: 100}} {
		w := newWorld(patient, 128)
		w.SetCaps(caps)
		seen := map[Limit]bool{}
		w.serve = func(*Call[message]) (time.Duration, []Result) {
			seen[w.Limit(w.now)] = true
			return callTime, accept
		}
		if took := w.run(t, 1000); (took-10*time.Second).Abs() > 2*callTime || !seen[limit] {
			t.Errorf("%+v: the calls took %v, with the limits %v", caps, took, seen)
		}
	}
}

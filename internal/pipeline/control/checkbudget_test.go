package control

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// The test counts for busySeconds, after the budget has learned the demands.
const warmUpSeconds, busySeconds = 100, 210

// busyPipeline has a table that changes at a constant rate, and an endless sweep.
type busyPipeline struct {
	*Pipeline
	name string
	view View
	// unchecked counts the changes that wait, and left the largest rest of a round.
	unchecked, left        int
	rounds, checked, swept int
	lastRound, longestWait int64
	chunk                  int
}

func (p *busyPipeline) play(b *Budget, rate int, second int64) {
	now := time.Unix(second, 0)
	p.unchecked += rate
	p.view.Streams[0].Tables["a"] = TableFacts{State: TableStreaming, Rows: 1e9, Changes: second * int64(rate)}
	p.Advance(p.view, now)
	for p.Grant(b, p.name, Reading{Copy: sweptCopy, Rows: p.chunk}, now).Wait == 0 {
		p.chunk = 200
		p.swept += p.chunk
	}
	p.chunk, p.longestWait = 0, max(p.longestWait, second-p.lastRound)
	for _, batch := range p.scheduleChecks(func(ID, Order) bool { return false }) {
		if !p.Admit(b, p.name, &batch, now) {
			continue
		}
		keys := min(p.unchecked, batch.KeysMax)
		p.unchecked, p.checked, p.rounds, p.lastRound = p.unchecked-keys, p.checked+keys, p.rounds+1, second
		p.left = max(p.left, p.unchecked)
		o := Outcome{Order: batch.Tasks[0].Order.ID, Verdict: Equal, Check: &KeyCheck{HasBacklog: p.unchecked > 0}}
		p.Apply(Input{Outcome: &o}, now, sweptCopy)
	}
}

func playBusyPipelines(rates []int) (all []*busyPipeline) {
	for i := range rates {
		p := &busyPipeline{Pipeline: NewPipeline(nil), name: fmt.Sprint(i), view: sweptView(1e9, "t")}
		p.view.Servers["t"] = Server{p.name, 5000}
		all = append(all, p)
	}
	b := NewBudget()
	for second := range int64(warmUpSeconds + busySeconds) {
		for i, p := range all {
			if second == warmUpSeconds {
				p.rounds, p.checked, p.swept = 0, 0, 0
			}
			p.play(b, rates[i], second)
		}
	}
	return all
}

func TestChecksShareTheBudgetOfAServer(t *testing.T) {
	t.Parallel()
	const flood = 10_000
	for name, rates := range map[string][]int{
		"alone":                {3000},
		"fifty":                slices.Repeat([]int{70}, 50),
		"one busier":           append(slices.Repeat([]int{5}, 49), 3000),
		"one beside the flood": append(slices.Repeat([]int{flood}, 49), 50),
	} {
		var rounds, checked, swept int
		for i, p := range playBusyPipelines(rates) {
			rounds, checked, swept = rounds+p.rounds, checked+p.checked, swept+p.swept
			if p.longestWait > 45 || rates[i] < flood && p.left > 0 {
				t.Errorf("%s: pipeline %d has waited %d s, and left %d changes", name, i, p.longestWait, p.left)
			}
		}
		rounds, checked, swept = 60*rounds/busySeconds, checked/busySeconds, swept/busySeconds
		if rounds > 90 || checked+swept > 5250 || swept < 1200 {
			t.Errorf("%s: %d rounds a minute; %d checked and %d swept rows a second", name, rounds, checked, swept)
		}
	}
}

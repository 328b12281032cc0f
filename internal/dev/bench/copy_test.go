package main

import "testing"

// The median of the rounds' ratios is 2 here, and the ratio of the medians would be 1.5.
func TestCopyTableHasOnlyMeasuredColumns(t *testing.T) {
	var results []copied
	for round, seconds := range [][2]float64{{20, 10}, {30, 30}, {60, 20}} {
		for i, system := range []string{asPipeline, asSubscription} {
			results = append(results, copied{
				Route: "a-b", System: system, Tables: 10, Round: round + 1, Load: cost{Seconds: seconds[i]},
			})
		}
	}
	const want = `| route | tables | system | first load, s | pipeline's time |
|---|---|---|---|---|
| a-b | 10 | pipeline | 30.0 (20.0 – 60.0) |  |
| a-b | 10 | subscription | 20.0 (10.0 – 30.0) | 2.00 × |
`
	if got := copyTable(results); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

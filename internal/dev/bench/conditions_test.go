package main

import "testing"

// The median of the rounds' ratios is 2 here, and the ratio of the medians would be 1.5.
func TestConditionsPairTheirRounds(t *testing.T) {
	var results figures
	for _, rates := range [][2]float64{{20, 10}, {30, 30}, {60, 20}} {
		results.add("far", changeRate, rates[0], rates[1])
	}
	results.add("beside", "s", 2, 0)
	want := "| case | figure | Millrace | baseline | ratio |\n|---|---|---|---|---|\n" +
		"| `far` | changes/s | 30.0 (20.0 – 60.0) | 20.0 (10.0 – 30.0) | 2.00 × |\n| `beside` | s | 2.0 |  |  |\n"
	if got := results.table(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

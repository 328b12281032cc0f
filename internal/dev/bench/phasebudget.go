package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
)

// machineIdle returns the idle time of all cores since the machine's start, in seconds.
func machineIdle() (float64, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, kernel, idle, diskWait float64
	_, err = fmt.Sscanf(string(text), "cpu %f %f %f %f %f", &user, &nice, &kernel, &idle, &diskWait)
	return (idle + diskWait) / 100, err // the kernel counts in hundredths
}

// rest returns the processor time of all other programs. On a quiet machine, these are the databases.
func (c cost) rest() float64 {
	return c.Seconds*float64(runtime.NumCPU()) - c.Worker - c.Broker - c.Idle
}

// phaseTable shows who uses the cores during the first load and the backlog, in medians.
func phaseTable(results []copied) string {
	var b strings.Builder
	b.WriteString("\n| route | tables | system | phase | node, core s | broker | databases | idle |\n" +
		strings.Repeat("|---", 8) + "|\n")
	for phase, name := range []string{"first load", "backlog"} {
		for _, r := range results {
			if r.Round > 1 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %d | %s | %s |", r.Route, r.Tables, r.System, name)
			for column := range 4 {
				values := r.figures(results, func(x copied) float64 {
					c := []cost{x.Load, x.Backlog}[phase]
					return []float64{c.Worker, c.Broker, c.rest(), c.Idle}[column]
				})
				if len(values) > 0 {
					fmt.Fprintf(&b, " %.1f", median(values))
				}
				b.WriteString(" |")
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}

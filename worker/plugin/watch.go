package plugin

import (
	"fmt"
	"time"
)

// How often a process is looked at: seldom to meter it, often when there is a limit to keep. A function can take hundreds of megabytes in a
// second, and all processors at once.
const (
	meterEvery  = time.Second
	memoryEvery = 50 * time.Millisecond
	cpuEvery    = 20 * time.Millisecond
)

// sample is what a process and its descendants hold and have used.
type sample struct {
	bytes int64
	cpu   time.Duration
	procs []proc
}

// proc is a process: its number, and when it began, for numbers come again.
type proc struct {
	pid   int
	began string
}

// watch meters the process until it has exited, and keeps its limits of memory and processor time: it kills the group of one that holds more than it
// may, and has one that computes more than it may stand still. An address space limit would not do for memory: Go and others reserve far more than they use. Quotas of
// cgroups would do for the processor, but few nodes may make some.
func (p *Process) watch(o Options, exited <-chan struct{}) {
	every := meterEvery
	if o.Limits.Memory > 0 {
		every = memoryEvery
	}
	if o.Limits.CPU > 0 {
		every = cpuEvery
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	account := throttle{share: o.Limits.CPU, credit: time.Duration(o.Limits.CPU * float64(burst))}
	last, before, still := time.Now(), look(p.PID()), false
	before.cpu = 0 // the time before this first sample counts too
	// The priority is lowered twice, because a child that was being forked the first time has kept its parent's.
	prioritySet := o.KeepPriority
	if !prioritySet {
		yield(p.cmd)
	}
	for {
		over := false
		select {
		case <-exited:
			over = true
		case <-tick.C:
		}
		now, s := time.Now(), sample{}
		if over {
			s.cpu = p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime() // with all that was not in a sample
		} else {
			s = look(p.PID())
		}
		if !prioritySet && !over {
			prioritySet = yield(p.cmd)
		}
		elapsed := now.Sub(last)
		used := max(s.cpu-before.cpu, 0) // less when descendants are gone whose parent did not wait for them
		if o.Meter != nil {
			m := Metered{Elapsed: elapsed, Bytes: before.bytes, CPU: used}
			if still {
				m.Still = elapsed
			}
			o.Meter(m)
		}
		if over {
			p.seen = before.procs
			return
		}
		last, before = now, s
		if o.Limits.Memory > 0 && s.bytes > o.Limits.Memory {
			limit := fmt.Sprintf("the worker killed it because it used %d MB of memory (function.memory.max.mb is %d); "+
				"--memory-max-mb of function deploy raises the limit", s.bytes>>20, o.Limits.Memory>>20)
			p.over.CompareAndSwap(nil, &limit)
			killAll(p.cmd, s.procs)
		}
		if o.Limits.CPU > 0 {
			stop := account.step(elapsed, used) && !p.ending.Load()
			if stop || still {
				stand(p.cmd, s.procs, stop)
			}
			still = stop
		}
	}
}

package dispatch

import "time"

const (
	// WindowMax bounds the messages between the oldest one that is not stored and the newest (I8).
	WindowMax = 32_768
	// lookahead is how long the unstarted work of a window lasts. Half of it must cover the task's
	// longest wait for Kafka or its target, in which nobody adds messages.
	lookahead = time.Second
)

// Fill describes a caller's window.
type Fill struct {
	// Messages and Bytes include finished messages that wait for older ones.
	Messages, Bytes, BytesMax int
	// Active counts the changes that are ready or running, and Unfinished also all others.
	Active, Unfinished int
	// Slots is the number of changes that can run at a time, and PerSecond their expected rate.
	Slots     int
	PerSecond float64
}

// Room returns how many more messages a window should get. It is 0 until half of the unstarted work
// is gone, so that the caller adds messages in batches.
func (f Fill) Room() int {
	ahead := max(f.Slots, int(min(f.PerSecond*lookahead.Seconds(), WindowMax)), 1)
	if f.Messages > 0 && f.Bytes >= f.BytesMax {
		return 0
	}
	// Changes behind a hot key do not count while slots are free, because later keys can use those.
	busy := f.Unfinished
	if f.Active < f.Slots {
		busy = f.Active
	}
	if busy > f.Slots+ahead/2 {
		return 0
	}
	return max(0, min(f.Slots+ahead-busy, WindowMax-f.Messages))
}

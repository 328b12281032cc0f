package pacing

import "time"

// causeMemory is about how long a cause counts.
const causeMemory = 5 * time.Second

// cause names the stage before which most of a load's rows wait.
type cause struct {
	sink, reader string
	isReading    bool
}

// causes finds the cause for which a load has waited longest of late. A single look would not do:
// each chunk passes all places in turn.
type causes struct {
	// seconds has the decaying time of each cause.
	seconds map[cause]float64
	// present has lasted since the given time.
	present cause
	since   time.Time
}

// add notes the present wait, and returns it with the cause that has prevailed.
func (c *causes) add(now time.Time, w Wait) Wait {
	if c.seconds == nil {
		c.seconds, c.since = map[cause]float64{}, now
	}
	elapsed := min(now.Sub(c.since), causeMemory)
	for key := range c.seconds {
		c.seconds[key] *= 1 - float64(elapsed)/float64(causeMemory)
	}
	c.seconds[c.present] += elapsed.Seconds()
	c.present, c.since = cause{w.Sink, w.Reader, w.IsReading}, now
	if w.Reader == "" { // all sinks wait for the source alike
		c.present.sink = ""
	}
	if w.IsStalled {
		return w
	}
	longest := c.present
	for key, seconds := range c.seconds {
		if seconds > c.seconds[longest] {
			longest = key
		}
	}
	if longest.sink != "" && longest.sink != w.Sink {
		w = Wait{Sink: longest.sink}
	}
	w.Reader, w.IsReading = longest.reader, longest.isReading
	return w
}

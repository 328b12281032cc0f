package sink

import "github.com/millrace/millrace/internal/config"

// A sink of events keeps its offsets and its held changes when its target gets another address. The
// new destination has none of the sink's offsets, and needs a load of its own.

func (c *catalog) destination() string { return c.Config[config.StreamDestination] }

// followDestination updates a stored table if the destination has changed.
func (c *catalog) followDestination(t *table) {
	if t.Destination == c.destination() {
		return
	}
	t.Destination, t.LoadDue = c.destination(), c.Settings.Late
	for _, h := range t.Holds {
		h.Written = 0
	}
	c.touch(t)
}

// hasLoadOf reports whether the present destination has got the load of a stored table.
func (c *catalog) hasLoadOf(t *table) bool {
	return t.Loaded > 0 && !t.LoadDue && t.Destination == c.destination()
}

// beginDueLoad takes the reload that begins now as the load of a new destination.
func (c *catalog) beginDueLoad(t *table) {
	if t.LoadDue && !c.loadedElsewhere[t.lastingName()] {
		t.Loaded = 0
	}
	t.LoadDue = false
}

package snapshot

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/rowstate"
	"github.com/millrace/millrace/connectors/record"
)

// With cdc.Options.Complete, package rowstate follows the source's records. Each load or reload of
// a child table builds its references. A child table without them is read silently: its rows go
// only into the state. The methods in this file are called on the stream's goroutine, and only with
// table events.

const (
	// keysOnly is the Request.Where of a silent read. It selects all rows, and begins no reload.
	keysOnly = "1=1 /* keys for cascades */"
	// silentPause is the least time between two silent reads of a table.
	silentPause = time.Minute
)

// referenceKeeper keeps the stored references of child rows up to date, and requests the reads that
// build them.
type referenceKeeper[K Name, P Place[P]] struct {
	log       tableNames[K]
	logger    *slog.Logger
	only      bool
	at        *Stored
	announcer *announcer[K]
	loads     *loadProgress[K]
	requests  *readRequests[K, P]

	// checked is the sum of the directory's version and the references' changes when no table
	// needed a read.
	checked uint64
	// asked is the time of each table's last silent read.
	asked map[string]time.Time
}

// openState restores the state if the config needs one.
func (n *referenceKeeper[K, P]) openState(ctx context.Context, tc connectors.SourceContext) error {
	a, version := n.announcer, n.at.Events.state
	if n.at.Events.state = ""; !a.Options.Complete { // the state misses all changes from here on
		return nil
	}
	if tc.State == nil {
		n.logger.Warn("without Kafka's transactions, cascades and changes of tables without a key cause reloads")
		return nil
	}
	state, err := tc.State(ctx)
	if err != nil {
		return err
	}
	a.rows = rowstate.Open(state, version, a.told.planOf)
	n.at.Events.state = version
	return nil
}

// planOf returns the values that the cascades to a table need from its rows.
func (d *directory) planOf(name string) (p rowstate.Plan) {
	e := d.byName[name]
	if e == nil {
		return p
	}
	for _, c := range e.Cascades {
		if c.Written && !slices.ContainsFunc(p.Keys, func(key []string) bool { return slices.Equal(key, c.Key.Columns) }) {
			p.Keys = append(p.Keys, c.Key.Columns)
		}
	}
	if len(p.Keys) == 0 {
		return p
	}
	for _, child := range d.childrenOf(name) {
		for _, column := range child.Key.ParentColumns {
			named := func(c connectors.ColumnDefinition) bool { return c.Name == column }
			if slices.ContainsFunc(e.Definition.Columns, named) && !slices.Contains(p.Columns, column) {
				p.Columns = append(p.Columns, column)
			}
		}
	}
	return p
}

// keepsRows reports whether the state needs the rows of a table.
func (n *referenceKeeper[K, P]) keepsRows(id K) bool {
	return n.announcer.isOn && n.announcer.rows != nil && len(n.announcer.told.planOf(id.String()).Keys) > 0
}

// followReferences brings the references up to the end of a batch.
func (n *referenceKeeper[K, P]) followReferences(b *cdc.Batch) *rowstate.References {
	references := n.announcer.rows.References
	for ; b.Followed < len(b.Records); b.Followed++ {
		references.Follow(&b.Records[b.Followed])
	}
	return references
}

// doubtReferences discards the references that miss changes.
func (n *referenceKeeper[K, P]) doubtReferences() {
	references := n.announcer.rows.References
	for name := range n.at.Requests {
		if n.loads.lacksChanges(name) {
			references.Doubt(name)
		}
	}
	for name := range n.at.Events.repeats {
		references.Doubt(name)
	}
	for name := range n.at.Stale {
		references.Doubt(name)
	}
}

// requestKeys requests silent reads of the child tables whose references are not stored yet, and
// frees the references that no cascade needs.
func (n *referenceKeeper[K, P]) requestKeys() {
	a := n.announcer
	if a.rows == nil || n.only || n.checked == a.version()+a.rows.References.Changes() {
		return
	}
	references, needed, waiting := n.followReferences(a.Batch()), map[string]bool{}, false
	for id := range n.log.Captured() {
		name := id.String()
		if needed[name] = n.keepsRows(id); !needed[name] || references.Serves(name) {
			continue
		}
		waiting = true
		if !n.loads.Reading(id) && !n.loads.lacksChanges(name) && time.Since(n.asked[name]) >= silentPause {
			n.asked[name] = time.Now()
			n.logger.Info("the connector reads the keys of a table, so that it can write its cascades", "table", id)
			n.requests.Ask(id, keysOnly)
		}
	}
	for _, name := range references.Tables() {
		if !needed[name] {
			references.Forget(name)
		}
	}
	if !waiting {
		n.checked = a.version() + references.Changes()
	}
}

// beginReferences starts to build the references of a table from a silent read.
func (n *referenceKeeper[K, P]) beginReferences(id K, shape *record.Table) {
	a := n.announcer
	n.followReferences(a.Batch()).Begin(a.told.byName[id.String()].Definition.ID, shape)
}

// absorbKeys takes the rows out of the chunk of a silent read.
func (n *referenceKeeper[K, P]) absorbKeys(c *chunk[K, P]) {
	if n.announcer.isOn && n.announcer.rows != nil {
		if references := n.followReferences(c.batch); c.ends() {
			references.End(c.id.String())
		}
	}
	clear(c.batch.Records)
	c.batch.Records, c.batch.Followed = c.batch.Records[:0], 0
}

package connectorcheck

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// tablePair is a table, its copy, and what connectors know of the way between them.
type tablePair struct {
	*pairing.Pair
	// renamed is true if the copy has another name than the sink's config gives it.
	renamed bool
	mark    func(context.Context) (func(context.Context) (bool, error), error)
	// ask has the source connector read rows anew. keeps: what only the copy has may be meant to be
	// there.
	ask   func(ctx context.Context, where string) error
	keeps bool
}

// end is one of the two databases: what --source and --sink name.
type end struct {
	// Connector has no name if a URL was given.
	Connector
	*pairing.End
	v configdef.Values
}

// endOf finds out what is meant, and connects.
func (c *Cluster) endOf(ctx context.Context, given string, kind connectors.Kind) (e *end, err error) {
	if strings.Contains(given, "://") {
		e = &end{}
		if e.End, err = pairing.OfURL(given, kind); err != nil {
			return nil, fault.New(fault.Invalid, "--%s: %v", kind, err)
		}
	} else if e, err = c.connectorEnd(ctx, given, kind); err != nil {
		return nil, err
	}
	if err := e.Connect(ctx); err != nil {
		return nil, fault.New(fault.Unavailable, "--%s: %v", kind, err)
	}
	return e, nil
}

func (c *Cluster) connectorEnd(ctx context.Context, name string, kind connectors.Kind) (*end, error) {
	info, err := c.API.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	class := info.Config[config.ConnectorClass]
	p, ok := connectors.Lookup(class)
	if !ok || p.Kind != kind || !pairing.Comparable(p) {
		return nil, fault.New(fault.Invalid, "connector %s is not a %s of tables (its class is %s): use another "+
			"connector, or give the database's URL", name, kind, class)
	}
	v, resolved, problems := config.Parse(config.Full(p), info.Config)
	if len(problems) > 0 {
		return nil, fault.New(fault.Invalid, "cannot use the config of connector %s on this machine: %s. Give the "+
			"database's URL instead, or make the references of the config available here",
			name, strings.TrimSuffix(strings.Replace(problems[0].Message, " on this node", "", 1), "."))
	}
	e := &end{Name: name, Config: info.Config, v: v}
	if e.End, err = pairing.OfConnector(p, resolved, name); err != nil {
		return nil, fault.New(fault.Invalid, "connector %s: %v", name, err)
	}
	return e, nil
}

// tablePairs finds the pairs of tables of a comparison. It adds its connections to x, even if it
// fails.
func (c *Cluster) tablePairs(ctx context.Context, x *Comparison) error {
	f := &x.request
	if f.Source == "" || f.Sink == "" {
		return fault.New(fault.Invalid, "set both --source and --sink, each to the name of a connector or to a URL")
	}
	src, err := c.endOf(ctx, f.Source, connectors.KindSource)
	if err != nil {
		return err
	}
	x.open = append(x.open, src.Close)
	dst, err := c.endOf(ctx, f.Sink, connectors.KindSink)
	if err != nil {
		return err
	}
	x.open = append(x.open, dst.Close)
	if f.Repair && src.Stream() != "" { // only the pipeline knows of shards and cut-overs
		return fault.New(fault.Invalid, "connector %s writes a stream topic, so only a reload repairs its copies: "+
			"use millrace pipeline verify --repair, or millrace connector snapshot", src.Name)
	}
	if f.Repair && (src.Name == "" || dst.Name == "" || src.DB == nil || dst.DB == nil || !dst.Tables.Repairs) {
		return fault.New(fault.Invalid, "--repair sends rows through the pipeline again: --source and --sink must be "+
			"connectors whose tables can be read by key, and the sink must have insert.mode=upsert")
	}
	if err := c.matchTables(ctx, x, src, dst); err != nil {
		return err
	}
	if src.Name == "" || dst.Name == "" {
		return nil
	}
	for _, p := range x.pairs {
		p.ask = func(ctx context.Context, where string) error { return c.readAnew(ctx, src.Name, p.Source, where) }
	}
	if c.stopped(ctx, src.Name, dst.Name) || src.DB == nil || src.Tables.Head == nil {
		return nil
	}
	admin, err := c.Admin(ctx)
	if err != nil {
		c.warn(
			"the progress of connector %s is unknown (%v): a row counts as different only if it still differs after %v", dst.Name,
			err, f.Options.Settle,
		)
		return nil
	}
	x.open = append(x.open, func() { _ = admin.Close() })
	for _, p := range x.pairs {
		if topic := src.carrier(p.Table); dst.reads(topic) {
			p.mark = c.marks(src, dst, admin, topic)
		}
	}
	return nil
}

// matchTables finds each table's copy, the tables that are left out, and the rows that a repair
// must keep.
func (c *Cluster) matchTables(ctx context.Context, x *Comparison, src, dst *end) (err error) {
	r := &x.request
	var list, captured, unread []connectors.SurveyedTable
	if src.Name == "" {
		list, err = namedTables(src, r.Tables)
	} else if captured, err = src.capturedTables(ctx, dst); err == nil {
		list, unread, err = chooseTables(src, dst, captured, r)
	}
	if err != nil {
		return err
	}
	if r.SinkTable != "" && len(list) > 1 {
		return fault.New(fault.Invalid, "--sink-table needs exactly one table, but the comparison has %d", len(list))
	}
	if len(r.Options.After) > 0 && len(list) > 1 { // rows before the key would count as equal
		return fault.New(fault.Invalid, "--after is a key of one table: name that table, and compare the other tables separately")
	}
	pairs, err := pairing.Pairs(ctx, src.End, dst.End, list)
	if err != nil {
		return err
	}
	for _, found := range pairs {
		p := &tablePair{Pair: found}
		if r.SinkTable != "" {
			p.UseCopy(r.SinkTable)
			p.renamed = r.Repair && !targets(dst.Tables, p.Table.Table, p.Table.Topic, p.Copy)
		}
		x.pairs = append(x.pairs, p)
	}
	if !r.Repair && len(unread) == 0 {
		return nil
	}
	w, err := c.wire(ctx, src, dst, captured)
	if err != nil {
		return err
	}
	if x.leftOut = c.leftOut(w, unread); r.Repair {
		return c.protect(ctx, w, x.pairs)
	}
	return nil
}

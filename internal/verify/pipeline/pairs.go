package pipeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/clickhousesink"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
)

// tablePair is a table, its copy, and what connectors know of the way between them.
type tablePair struct {
	table        *record.Table
	source, copy verify.Place
	// renamed is true if the copy has another name than the sink's config gives it.
	renamed  bool
	zeroNull bool
	// copied reports whether the configs take a column to the copy unchanged.
	copied func(column string) bool
	mark   func(context.Context) (func(context.Context) (bool, error), error)
	// ask has the source connector read rows anew. keeps: what only the copy has may be meant to be there.
	ask   func(ctx context.Context, where string) error
	keeps bool
}

// end is one of the two databases: what --source and --sink name.
type end struct {
	// Connector has no name if a URL was given.
	Connector
	v      configdef.Values
	tables *connectors.Tables
	// db is nil for ClickHouse. at is the database as a place without a table. Its Schema is the one
	// of tables that name none.
	db    *sqlsink.Database
	at    verify.Place
	close func() error
	// name is the name of the database.
	name string
	// catalog is the database as the connector's records name it beside the schema; Canal's messages have no room for it.
	catalog string
}

// endOf finds out what is meant, and connects.
func (c *Cluster) endOf(ctx context.Context, given string, kind connectors.Kind) (*end, error) {
	e, converter := &end{tables: &connectors.Tables{}}, "canal-json"
	if strings.Contains(given, "://") {
		schemes := []string{"mysql", "mariadb", "postgres", "postgresql", clickhousesink.Scheme}
		if scheme, _, _ := strings.Cut(strings.TrimPrefix(given, "jdbc:"), "://"); !slices.Contains(schemes, scheme) {
			return nil, fault.New(fault.Invalid, "--%s: the URL must begin with mysql, mariadb or postgres, or with clickhouse for a copy", kind)
		}
		e.tables.Database = connectors.Database{URL: given, SSLMode: "preferred"}
	} else {
		e.Name = given
		info, err := c.API.Get(ctx, given)
		if err != nil {
			return nil, err
		}
		p, ok := connectors.Lookup(info.Config[config.ConnectorClass])
		if !ok || p.Kind != kind || p.Tables == nil {
			return nil, fault.New(fault.Invalid, "connector %s is not a %s of tables (its class is %s): use another connector, or give the database's URL", given, kind, info.Config[config.ConnectorClass])
		}
		v, resolved, problems := config.Parse(config.Full(p), info.Config)
		if len(problems) > 0 {
			return nil, fault.New(fault.Invalid, "cannot use the config of connector %s on this machine: %s. Give the database's URL instead, or make the references of the config available here",
				given, strings.TrimSuffix(strings.Replace(problems[0].Message, " on this node", "", 1), "."))
		}
		e.Config = info.Config
		e.v, converter = v, cmp.Or(v.String(config.ValueConverter), p.ValueConverter)
		if e.tables, err = p.Tables(resolved); err != nil {
			return nil, fault.New(fault.Invalid, "connector %s: %v", given, err)
		}
	}
	if err := e.connect(ctx, kind); err != nil {
		return nil, fault.New(fault.Unavailable, "--%s: %v", kind, err)
	}
	if e.at.Postgres && converter != "canal-json" {
		e.catalog = e.db.Name
	}
	return e, nil
}

// connect opens the database. Only a copy can be in ClickHouse.
func (e *end) connect(ctx context.Context, kind connectors.Kind) (err error) {
	if kind == connectors.KindSink && strings.HasPrefix(e.tables.Database.URL, clickhousesink.Scheme+"://") {
		db, err := clickhousesink.Open(ctx, e.tables.Database)
		if err != nil {
			return err
		}
		e.close, e.at = db.Close, verify.Place{Server: db.Server, Schema: db.Name}
		e.at.ClickHouse = &verify.ClickHouse{Query: db.Query, Version: db.VersionColumn, Deleted: db.DeletedColumn}
		return nil
	}
	if e.db, err = sqlsink.Open(ctx, e.tables.Database); err != nil {
		return err
	}
	e.close, e.at = e.db.Close, verify.Place{DB: e.db.DB, Postgres: e.db.Postgres, Server: e.db.Server}
	if e.name = e.db.Name; !e.db.Postgres {
		e.at.Schema = e.db.Name
	}
	return nil
}

// tablePairs finds the pairs of tables of a comparison. It adds its connections to x, even if it fails.
func (c *Cluster) tablePairs(ctx context.Context, x *Comparison) error {
	f := &x.request
	if f.Source == "" || f.Sink == "" {
		return fault.New(fault.Invalid, "set both --source and --sink, each to the name of a connector or to a URL")
	}
	src, err := c.endOf(ctx, f.Source, connectors.KindSource)
	if err != nil {
		return err
	}
	x.open = append(x.open, src.close)
	dst, err := c.endOf(ctx, f.Sink, connectors.KindSink)
	if err != nil {
		return err
	}
	x.open = append(x.open, dst.close)
	if f.Repair && (src.Name == "" || dst.Name == "" || !dst.tables.Repairs) {
		return fault.New(fault.Invalid, "--repair sends rows through the pipeline again: --source and --sink must be connectors, and the sink must have insert.mode=upsert")
	}
	if f.Repair && src.Config[connectors.StreamTopicKey] != "" { // only the pipeline knows of shards and cut-overs
		return fault.New(fault.Invalid, "connector %s writes a stream topic, so only a reload repairs its copies: "+
			"use millrace pipeline verify --repair, or millrace connector snapshot", src.Name)
	}
	if err := c.matchTables(ctx, x, src, dst); err != nil {
		return err
	}
	if src.Name == "" || dst.Name == "" {
		return nil
	}
	for _, p := range x.pairs {
		p.ask = func(ctx context.Context, where string) error { return c.readAnew(ctx, src.Name, p.source, where) }
	}
	if c.stopped(ctx, src.Name, dst.Name) {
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
	x.open = append(x.open, admin.Close)
	for _, p := range x.pairs {
		if topic, _ := src.topic(dst, p.source.Schema, p.source.Table); dst.reads(topic) {
			p.mark = c.marks(src, dst, admin, topic)
		}
	}
	return nil
}

// matchTables finds each table's copy, the tables that are left out, and the rows that a repair must keep.
func (c *Cluster) matchTables(ctx context.Context, x *Comparison, src, dst *end) (err error) {
	r := &x.request
	var list, captured, unread []*record.Table
	if src.Name == "" {
		list, err = namedTables(src, r.Tables)
	} else if captured, err = src.capturedTables(ctx); err == nil {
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
	for _, t := range list {
		x.pairs = append(x.pairs, pairOf(src, dst, t, r.SinkTable))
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

// topic is where the rows of a source's table go. Where the sink reads the name that older versions gave it, that one
// does.
func (e *end) topic(dst *end, schema, table string) (topic string, captured bool) {
	topic, captured = e.tables.Topic(schema, table)
	if dst.Name != "" && e.tables.OldTopic != nil && !dst.reads(topic) {
		if old := e.tables.OldTopic(schema, table); dst.reads(old) {
			return old, captured
		}
	}
	return topic, captured
}

// stopped reports whether one of the connectors does not run, and says so: what has not arrived will not arrive now.
func (c *Cluster) stopped(ctx context.Context, names ...string) (some bool) {
	for _, n := range names {
		if why := c.halted(ctx, n); why != "" {
			c.warn("connector %s is %s, so it will not deliver missing rows", n, why)
			some = true
		}
	}
	return some
}

// halted says in which state a connector is that moves nothing until somebody acts; empty: it does, or that is not
// known.
func (c *Cluster) halted(ctx context.Context, name string) string {
	p, err := c.API.Progress(ctx, name)
	switch {
	case err != nil:
		return ""
	case p.State == "PAUSED", p.State == "STOPPED", p.State == "FAILED":
		return p.State
	}
	for _, t := range p.Tasks {
		if t.State == "FAILED" && t.RetryAtUnixMS == 0 {
			cause, _, _ := strings.Cut(t.Error, "\n")
			return fmt.Sprintf("FAILED (task %d: %s)", t.ID, cause)
		}
	}
	return ""
}

// marks reports when the source's current rows have reached the copy. First the source connector's
// position must pass the log's current end. Then the sink's offsets must pass the topic's end.
func (c *Cluster) marks(src, dst *end, admin *kafka.Admin,
	topic string,
) func(context.Context) (func(context.Context) (bool, error), error) {
	group := admin.Names().Group(dst.Name, dst.v.String(config.GroupOverride))
	return func(ctx context.Context) (func(context.Context) (bool, error), error) {
		stored, err := src.tables.Head(ctx, src.db.DB)
		if err != nil {
			return nil, err
		}
		var ends map[kafka.TopicPartition]int64
		begun, nudged := time.Now(), false
		var looked time.Time
		return func(ctx context.Context) (bool, error) {
			if time.Since(looked) > 2*time.Second {
				looked = time.Now()
				if c.halted(ctx, src.Name) != "" || c.halted(ctx, dst.Name) != "" { // it had its chance
					return true, nil
				}
			}
			if ends == nil {
				at, err := c.API.Offsets(ctx, src.Name)
				if err != nil {
					return false, err
				}
				if !slices.ContainsFunc(at.Offsets, func(o api.Offset) bool { return stored(o.Offset) }) {
					if !nudged && time.Since(begun) > time.Second {
						// A source that has nothing to do stores its position now and then; a signal has it do so at once.
						nudged = true
						_ = c.API.Signal(ctx, src.Name, api.Signal{Type: "log", Data: json.RawMessage(`{"message": "a comparison of tables waits for the position"}`)})
					}
					return false, nil
				}
				if ends, err = admin.CommittedEnds(ctx, topic); err != nil {
					return false, err
				}
			}
			done, err := admin.GroupOffsets(ctx, group)
			if err != nil {
				return false, err
			}
			for tp := range maps.Keys(ends) {
				if done[tp] < ends[tp] {
					return false, nil
				}
			}
			return true, nil
		}, nil
	}
}

// readAnew has a source connector read rows of a table again, which its sinks then write.
func (c *Cluster) readAnew(ctx context.Context, connector string, table verify.Place, where string) error {
	name := regexp.QuoteMeta(table.Schema + "." + table.Table)
	data, err := json.Marshal(map[string]any{
		"data-collections":      []string{name},
		"additional-conditions": []map[string]string{{"data-collection": name, "filter": where}},
	})
	if err != nil {
		return err
	}
	err = c.API.Signal(ctx, connector, api.Signal{Type: "execute-snapshot", Data: data})
	if fault.KindOf(err) == fault.Conflict {
		return errors.Join(fmt.Errorf("connector %s cannot read rows again now; try again later", connector), err)
	}
	return err
}

package proof

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/clickhousesink"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline"
	"github.com/millrace/millrace/internal/verify"
)

// catalogTimeout bounds the logins, and the survey of all sources.
const catalogTimeout = 5 * time.Minute

// session holds the connections to the sources and targets of a pipeline. It belongs to one goroutine.
type session struct {
	cluster *Cluster
	// recent is the cluster as of the last second.
	recent   *Cluster
	pipeline *pipeline.Pipeline
	ends     map[string]*end
	// except and rowsPerSecond are as in api.VerifySettings.
	except        []string
	rowsPerSecond int
	background    bool
	// step tells a user about the present work. Any goroutine may call its argument.
	step func(func() string)
}

// end is a source or a target.
type end struct {
	pipeline.Member
	plugin *connectors.Plugin
	// resolved is the config with its secrets.
	resolved map[string]string
	// tables is nil for a scanned end, and db is nil for anything but MySQL and PostgreSQL.
	tables *connectors.Tables
	db     *sqlsink.Database
	// at is the database as a place without a table.
	at    verify.Place
	close func() error
	// err says why the end cannot be read.
	err error
}

// pair is a source table with one of its copies.
type pair struct {
	id           tableID
	source, sink *end
	table        connectors.SurveyedTable
	copy         verify.Place
	// err says why the pair cannot be compared. Then table and copy may be empty.
	err error
}

func (c *Cluster) open(ctx context.Context, p *pipeline.Pipeline) *session {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	s := &session{cluster: c, recent: c.cached(), pipeline: p, ends: map[string]*end{}, except: settingsOf(p).Except}
	s.step = func(func() string) {}
	for _, m := range slices.Concat(p.With(api.RoleSource), p.With(api.RoleTarget)) {
		e := &end{Member: m}
		s.ends[m.Name], e.err = e, e.connect(ctx)
	}
	return s
}

func (s *session) close() {
	for _, e := range s.ends {
		if e.close != nil {
			_ = e.close() // nothing is left to commit
		}
	}
}

func (s *session) announce(step string) { s.step(func() string { return step }) }

// explain returns the text of an error without the values of secret references.
func (s *session) explain(err error) string {
	text := err.Error()
	for _, e := range s.ends {
		text = config.NewRedactor(e.Config).Text(text)
	}
	return text
}

func (e *end) connect(ctx context.Context) (err error) {
	class := e.Config[config.ConnectorClass]
	if e.plugin, _ = connectors.Lookup(class); e.plugin == nil {
		return fmt.Errorf("the leader lacks the connector class %s", class)
	}
	var problems []configdef.Problem
	if e.resolved, problems = config.Resolve(e.Config); len(problems) > 0 {
		return fmt.Errorf("the leader cannot use the config of %s %s: %s", e.Role, e.Part, problems[0].Message)
	}
	if e.plugin.Tables == nil {
		if e.scanner() == nil {
			return fmt.Errorf("a %s of class %s cannot be compared", e.Role, class)
		}
		e.at.Server = e.Part
		return nil
	}
	if e.tables, err = e.plugin.Tables(e.resolved); err != nil {
		return err
	}
	if strings.HasPrefix(e.tables.Database.URL, clickhousesink.Scheme+"://") {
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
	return nil
}

// scanner returns a task that reads the end's tables itself, or nil. A target must also name its copies.
func (e *end) scanner() (s connectors.TableScanner) {
	if e.Role == api.RoleSource {
		s, _ = e.plugin.NewSource().(connectors.TableScanner)
	} else if planner, ok := e.plugin.NewSink().(connectors.TargetPlanner); ok {
		s, _ = planner.(connectors.TableScanner)
	}
	return s
}

// survey returns all pairs in the order of their names. For a source that it cannot read, it returns the tables that
// the sinks know, or else the table *.
func (s *session) survey(ctx context.Context) (list []*pair) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	known := s.cluster.tables(s.pipeline)
	for _, from := range s.pipeline.With(api.RoleSource) {
		source := s.ends[from.Name]
		tables, err := source.survey(ctx)
		for _, to := range s.pipeline.With(api.RoleTarget) {
			sink, before := s.ends[to.Name], len(list)
			list = append(list, sink.pairs(ctx, source, tables)...)
			for id := range known {
				if err != nil && id.source == from.Name && id.sink == to.Name {
					list = append(list, &pair{id: id, source: source, sink: sink, err: err})
				}
			}
			if err != nil && len(list) == before {
				list = append(list, &pair{id: tableID{from.Name, to.Name, "*"}, source: source, sink: sink, err: err})
			}
		}
	}
	slices.SortFunc(list, func(a, b *pair) int { return cmp.Compare(a.id.key(), b.id.key()) })
	return s.withoutHelpers(list)
}

// withoutHelpers leaves out the tables of online schema changes. A source names them only when it has read their DDL.
func (s *session) withoutHelpers(pairs []*pair) []*pair {
	helpers := map[string][]string{}
	for _, m := range s.pipeline.With(api.RoleSource) {
		helpers[m.Name] = pipeline.HelperTables(s.cluster.tasks(m.Name))
	}
	return where(pairs, func(p *pair) bool { return !slices.Contains(helpers[p.id.source], p.id.table) })
}

func (e *end) survey(ctx context.Context) ([]connectors.SurveyedTable, error) {
	if e.err != nil {
		return nil, e.err
	}
	surveyor, ok := e.plugin.NewSource().(connectors.Surveyor)
	if !ok {
		return nil, fmt.Errorf("a source of class %s cannot be compared", e.plugin.Class)
	}
	found, err := surveyor.Survey(ctx, e.resolved)
	if err != nil {
		return nil, err
	}
	return found.Tables, nil
}

// pairs finds a target's copies of a source's tables.
func (e *end) pairs(ctx context.Context, source *end, tables []connectors.SurveyedTable) (list []*pair) {
	var plans []connectors.TargetPlan
	err := e.err
	if err == nil && e.tables == nil && len(tables) > 0 {
		plans, err = e.scanner().(connectors.TargetPlanner).PlanTargets(ctx, e.resolved, tables)
	}
	for i, t := range tables {
		id := tableID{source.Name, e.Name, t.Table.Database + "." + t.Table.Name}
		p := &pair{id: id, source: source, sink: e, table: t, copy: e.at, err: err}
		p.copy.Filters = e.filters(t.Topic)
		switch {
		case err != nil:
		case e.tables == nil:
			p.copy.Table, p.copy.Scan = plans[i].Name, e.scan(plans[i].Name)
		default:
			schema, table := e.tables.Target(t.Table, t.Topic)
			p.copy.Schema, p.copy.Table = cmp.Or(schema, e.at.Schema), table
		}
		list = append(list, p)
	}
	return list
}

func (e *end) scan(name string) verify.ScanFunc {
	return func(ctx context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error) error {
		return e.scanner().ScanTable(ctx, e.resolved, name, columns, row)
	}
}

// The keys and columns that all table sinks share.
const (
	shapeKey        = "table.shape"
	shardKey        = "shard.column"
	rowNumberColumn = "_millrace_row"
)

// filters select the current rows that a target has from one table's topic.
func (e *end) filters(topic string) (list []verify.Filter) {
	if column := e.Config[shardKey]; column != "" {
		list = append(list, verify.Filter{Column: column, Value: &topic})
	}
	switch e.Config[shapeKey] {
	case "soft-delete":
		list = append(list, verify.Filter{Column: "_millrace_deleted_at"})
	case "history":
		endOfTime := "9999-12-31 00:00:00"
		if e.at.ClickHouse != nil {
			endOfTime = "2299-12-31 00:00:00.000000" // old servers store it as text
		}
		list = append(list, verify.Filter{Column: "_millrace_valid_to", Value: &endOfTime})
	}
	return list
}

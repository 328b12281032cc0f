package pipelinecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/pipeline/wording"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/lockstep"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// catalogTimeout bounds the logins, and the survey of all sources.
const catalogTimeout = 5 * time.Minute

var errIncomparable = errors.New("cannot be compared")

// session holds the connections to the sources and targets of a pipeline. It belongs to one goroutine.
type session struct {
	cluster *Cluster
	// recent is the cluster as of the last second.
	recent   *Cluster
	pipeline *stored.Pipeline
	// supervisor may be nil. A worker has a controller instead.
	supervisor *supervisor.Supervisor
	ends       map[string]*end
	// except and rowsPerSecond are as in api.VerifySettings.
	except        []string
	rowsPerSecond int
	background    bool
	// strict means that the rows which a copy is meant to keep or expire are differences too.
	strict bool
	// differencesMax, marks and repaired are Most, Marks and Repaired of verify.Options. marks may be 0.
	differencesMax, marks int
	repaired              *verify.Report
	// checkpoints is nil unless comparisons continue after an interruption.
	checkpoints *Service
	// changes limits the comparisons of a prepared cut-over. quiet means that writes have stopped.
	changes map[tableID]*changes
	quiet   bool
	// keysOnly and sourceReads are as in verify.Options. They belong to a check of recent changes.
	keysOnly    bool
	sourceReads verify.SourceReads
	// sweep is nil unless the leader sets the pace.
	sweep *sweep
	// share and pace are those of verify.Options. Only the session's copy for one comparison has them.
	share *lockstep.Member
	pace  func(ctx context.Context, rows int) error
	// glance is set only in the session's copy for a glance.
	glance *glanceState
	// engine runs the steps of a preview. For comparisons, each target gets a copy.
	engine derive.Engine
	// step tells a user about the present work. Any goroutine may call its argument.
	step func(func() string)
}

// end is a source or a target.
type end struct {
	stored.Member
	// End is nil if the config cannot be used.
	*pairing.End
	// err says why the end cannot be read.
	err error
	// engine and recent serve the comparisons of a target's copies. They are nil before their first use.
	engine *derive.Engine
	recent *Cluster
}

// pair is a source table with one of its copies.
type pair struct {
	id           tableID
	source, sink *end
	*pairing.Pair
	// route has the steps between the ends, and sources the source's tables that make up the copy.
	route   *derive.Route
	sources []connectors.SurveyedTable
	// err says why the pair cannot be compared. Then Pair and route are nil.
	err error
	// glanced and probed are results that were read together with those of other pairs, or nil.
	glanced *glanced
	probed  *probe
}

func (c *Cluster) open(ctx context.Context, p *stored.Pipeline) *session {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	s := &session{cluster: c, recent: c.cached(), pipeline: p, ends: map[string]*end{}, except: p.Verify().Except}
	if c.leader == nil {
		s.supervisor, _ = c.Supervisor(ctx, p.Spec.Name) // a draft has none
	}
	s.step, s.engine = func(func() string) {}, c.Steps
	s.engine.Protects = len(p.Spec.Protect) > 0
	s.engine.Runtime = &derive.SharedRuntime{Runtime: c.Steps.Runtime}
	for _, m := range slices.Concat(p.With(api.RoleSource), p.With(api.RoleTarget)) {
		e := &end{Member: m}
		s.ends[m.Name], e.err = e, e.connect(ctx)
	}
	return s
}

func (s *session) close() {
	s.closeSteps()
	for _, e := range s.ends {
		e.Close()
	}
}

func (s *session) closeSteps() {
	s.engine.Close()
	for _, e := range s.ends {
		if e.engine != nil {
			e.engine.Close()
		}
	}
}

// controller is valid only on a worker.
func (s *session) controller() controller { return controller{s.cluster.leader} }

func (s *session) announce(step string) { s.step(func() string { return step }) }

// explain returns the text of an error without the values of secret references, and with the keys
// of the pipeline's file. A connection error uses the keys of its own end. For any other error, the
// first end that knows a key words it.
func (s *session) explain(err error) string {
	text, mentions := configdef.PipelineText(err), configdef.MentionsOf(err)
	for _, e := range s.ends {
		hide := config.NewRedactor(e.Config).Text
		text, mentions = hide(text), mentions.Map(hide)
	}
	isOfConnection := false
	for _, e := range s.ends {
		isOfConnection = isOfConnection || errors.Is(err, e.err)
	}
	for _, e := range s.ends {
		if !isOfConnection || errors.Is(err, e.err) {
			text = wording.NewWording(s.pipeline.Spec, e.Member).Word(text, mentions)
		}
	}
	return text
}

func (e *end) connect(ctx context.Context) (err error) {
	class := e.Config[config.ConnectorClass]
	plugin, ok := connectors.Lookup(class)
	if !ok {
		return fmt.Errorf("the node lacks the plugin %s", class)
	}
	resolved, problems := config.Resolve(e.Config)
	if len(problems) > 0 {
		return fmt.Errorf("the node cannot use the config of %s %s: %s", e.Role, e.Part, problems[0].Message)
	}
	if e.AsSource().Records { // only a preview reads it
		plugin = tabular.Adapt(plugin, resolved)
	} else if e.AsTarget().Log {
		return fmt.Errorf("a log of changes in files %w", errIncomparable)
	} else if !pairing.Comparable(plugin) {
		return fmt.Errorf("a %s of class %s %w", e.Role, class, errIncomparable)
	}
	if e.End, err = pairing.OfConnector(plugin, resolved, e.Part); err != nil {
		return err
	}
	return e.Connect(ctx)
}

// survey returns all pairs in the order of their names. For a source that it cannot read, it returns the tables that
// the sinks know, or else the table *.
func (s *session) survey(ctx context.Context) []*pair {
	return s.withoutHelpers(s.surveyWithHelpers(ctx))
}

func (s *session) surveyWithHelpers(ctx context.Context) (list []*pair) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	known := s.cluster.tables(s.pipeline)
	for _, from := range s.pipeline.With(api.RoleSource) {
		source := s.ends[from.Name]
		tables, err := []connectors.SurveyedTable(nil), errNoTables
		if !from.AsSource().Records {
			tables, err = source.survey(ctx)
		}
		for _, to := range s.pipeline.With(api.RoleTarget) {
			if to.AsTarget().Events {
				continue
			}
			sink, before := s.ends[to.Name], len(list)
			list = append(list, s.pairs(ctx, source, sink, tables)...)
			for id := range known {
				if err != nil && id.source == from.Name && id.sink == to.Name && s.pipeline.Copies(to, id.table) {
					list = append(list, &pair{id: id, source: source, sink: sink, err: err})
				}
			}
			if err != nil && len(list) == before {
				list = append(list, &pair{id: tableID{from.Name, to.Name, "*"}, source: source, sink: sink, err: err})
			}
		}
	}
	slices.SortFunc(list, func(a, b *pair) int { return cmp.Compare(a.id.key(), b.id.key()) })
	return list
}

// withoutHelpers leaves out the tables of online schema changes. A source names them only when it has read their DDL.
func (s *session) withoutHelpers(pairs []*pair) []*pair {
	helpers := map[string][]string{}
	for _, m := range s.pipeline.With(api.RoleSource) {
		helpers[m.Name] = status.HelperTables(s.cluster.tasks(m.Name))
	}
	return where(pairs, func(p *pair) bool { return !slices.Contains(helpers[p.id.source], p.id.table) })
}

func (e *end) survey(ctx context.Context) ([]connectors.SurveyedTable, error) {
	if e.err != nil {
		return nil, e.err
	}
	found, err := e.Survey(ctx)
	if err != nil {
		return nil, err
	}
	return found.Tables, nil
}

// pairs finds a target's copies of a source's tables, and of the tables of sums.
func (s *session) pairs(ctx context.Context, source, sink *end, tables []connectors.SurveyedTable) (list []*pair) {
	route := s.engineOf(sink).Route(source.End, tables, s.pipeline.Route(source.Part, sink.Part))
	route.Effects = s.effectsOn(source.Part, sink.Part)
	tables = slices.DeleteFunc(route.Tables(), func(t connectors.SurveyedTable) bool {
		return !s.pipeline.Copies(sink.Member, nameOf(t))
	})
	var found []*pairing.Pair
	err := sink.err
	if err == nil && len(tables) > 0 {
		found, err = pairing.Pairs(ctx, source.End, sink.End, tables)
	}
	for i, t := range tables {
		p := &pair{id: tableID{source.Name, sink.Name, nameOf(t)}, source: source, sink: sink, err: err}
		if err == nil {
			p.Pair, p.route, p.sources = found[i], route, route.Inputs(p.id.table)
		}
		list = append(list, p)
	}
	return list
}

// inputs returns the source's tables, as schema.name, whose reload writes all rows of the copy again.
func (p *pair) inputs() (names []string) {
	if p.err != nil {
		return []string{p.id.table}
	}
	for _, t := range p.route.Inputs(p.id.table) {
		names = append(names, nameOf(t))
	}
	return names
}

// rows estimates the size of the source table.
func (p *pair) rows() int64 {
	if p.err != nil {
		return 0
	}
	return p.Table.Rows
}

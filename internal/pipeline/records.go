package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// This file has the special cases of sources with connectors.SourceEndpoint.Records.

// handOverTime limits the wait for the targets before connectors are replaced.
const handOverTime = 30 * time.Second

var managedRecordKeys = settings{
	config.TopicPrefix: "name", config.TableInclude: "tables", config.TableExclude: "exclude",
	config.ShardColumn: "shard_column", connectors.ReloadRequestsKey: "",
}

// checkRecordFields checks the table, the key and the columns of a source.
func checkRecordFields(path string, s source) error {
	if err := tabular.CheckComplete(s.endpoint.Class, s.Complete, s.Config); err != nil {
		return invalid(path+".complete", "%v", err)
	}
	if !s.endpoint.Source.Records {
		if s.Table != "" || s.Key != nil || s.Columns != nil {
			return invalid(path, "a database has its own tables, so table, key and columns do not apply; select tables "+
				"with the pipeline's key tables")
		}
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.Columns)) {
		at := path + ".columns." + name
		if err := cmp.Or(checkText(at, name), checkText(at, s.Columns[name])); err != nil {
			return err
		}
		if err := tabular.CheckColumn(name, s.Columns[name]); err != nil {
			return invalid(at, "%v", err)
		}
	}
	checkKeyColumn := func(at, name string) error {
		if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, ",") ||
			slices.Contains(s.Key[slices.Index(s.Key, name)+1:], name) {
			return invalid(at, "write each key column once, as an entry of its own")
		}
		return checkText(at, name)
	}
	if strings.Contains(s.Table, ".") {
		return invalid(path+".table", "the name cannot contain a dot; to choose a schema in the target, add a route")
	}
	return cmp.Or(
		checkText(path+".table", s.Table), each(path+".key", s.Key, checkKeyColumn),
		checkManaged(path, s.Config, managedRecordKeys),
	)
}

// addRecordKeys adds the keys with which the worker makes tables of a source's records.
func addRecordKeys(c settings, s source, r connectors.SourceRequest) {
	if !s.endpoint.Source.Records {
		return
	}
	maps.Copy(c, settings{
		config.KeyConverter: "json", config.ValueConverter: "canal-json", config.TopicPrefix: r.Name,
		config.TableInclude: r.Tables, config.TableExclude: r.Exclude, config.ColumnInclude: r.Columns,
		config.ShardColumn:      r.ShardColumn,
		config.TableComplete:    s.Complete,
		connectors.TableNameKey: cmp.Or(s.Table, tabular.TableName(c[connectors.TableNameKey])),
		connectors.TableKeyKey:  cmp.Or(strings.Join(s.Key, ","), c[connectors.TableKeyKey]),
	})
	for name, declaration := range s.Columns {
		c[config.TableColumns+name] = declaration
	}
}

// reloads returns a source's ability to read its records again.
func (m Member) reloads() connectors.Reloads { return m.AsSource().ReloadsOf(m.Config) }

// readsFiles reports whether a source reads files, of which nobody expects transactions.
func (m Member) readsFiles() bool {
	return slices.ContainsFunc(m.endpoint().Schemes, func(s connectors.Scheme) bool { return s.Local })
}

// checkRecordTables says which rows a change cannot load.
func (p *planner) checkRecordTables() {
	for _, m := range p.next.With(api.RoleSource) {
		if m.reloads() == connectors.ReloadsAll {
			continue
		}
		p.checkNewKey(m)
		p.add(api.SeverityWarning, m.Part, p.forgottenTypes(m, p.out.Problems)...)
		var unread, partly, replaced []string
		for i, t := range p.out.Tables {
			for j, c := range t.Copies {
				switch _, isSum := p.owners[i]; {
				case t.Source != m.Part || !c.Load || p.action == api.PlanCreate && !c.Exists:
				case isSum:
					p.checkRestartedSum(m, i, c)
				case m.Config[config.TableComplete] != "":
					replaced = append(replaced, t.Table)
				case !p.surveyed[i].NoReload:
					partly = append(partly, t.Table)
				case !p.readsFromStart(m):
					unread, t.Copies[j].Load = append(unread, t.Table), false
				case c.Exists:
					p.add(api.SeverityError, c.Target, connectors.Finding{
						Code: connectors.CodeNoKey, Table: t.Table,
						Message: fmt.Sprintf("Table %s has no key, so the load would add its rows to %s a second time.",
							t.Table, c.Name),
						Fix: "Drop or rename the copy. A table with a key can be loaded again.",
					})
				}
			}
		}
		p.warnOfKeptRows(m, unread, "The source cannot read %s again. Existing copies keep their rows as they are; new "+
			"targets and changed steps get only later records.")
		p.warnOfKeptRows(m, replaced, "The load of %s removes the rows that the delivery lacks. If they are many, it "+
			"waits for millrace pipeline confirm.")
		p.warnOfKeptRows(m, partly, "The load of %s finds only the records that the source has kept, and removes no "+
			"row. Other rows stay as they are, also with values that a step now masks.")
	}
	p.checkRecordLoops()
}

// readsFromStart reports whether a source gets a new connector that reads all kept records.
func (p *planner) readsFromStart(source Member) bool {
	return source.reloads() == connectors.ReloadsKept && p.old.member(source.Name).Name == ""
}

// checkRestartedSum refuses a sum that would start from zero, and overwrite the totals of earlier
// rows.
func (p *planner) checkRestartedSum(source Member, table int, c api.PlannedCopy) {
	t := p.out.Tables[table]
	input := slices.IndexFunc(p.out.Tables, func(in api.PlannedTable) bool {
		return in.Source == t.Source && in.Table == p.next.inputOf(t.Table)
	})
	restarts := slices.ContainsFunc(membersOf(p.next.Members, cmp.Or(p.owners[table], t.Source)), func(m Member) bool {
		return p.old.member(m.Name).Name == ""
	})
	if c.Exists && restarts && input >= 0 && p.surveyed[input].NoReload && !p.readsFromStart(source) {
		p.add(api.SeverityError, c.Target, connectors.Finding{
			Code: connectors.CodeNoReload, Table: t.Table, Fix: "Drop or rename the copy.",
			Message: fmt.Sprintf("The source cannot read %s again, so the sum would start from zero, and overwrite the "+
				"totals in %s.", p.out.Tables[input].Table, c.Name),
		})
	}
}

// checkNewKey warns of another key for the existing copies of a source's tables.
func (p *planner) checkNewKey(m Member) {
	for _, old := range p.old.With(api.RoleSource) {
		if old.Part == m.Part && old.Config[connectors.TableKeyKey] != m.Config[connectors.TableKeyKey] {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeNoReload,
				Message: "The key changes. If the rows of a copy do not fit the new key, they move to a table " +
					"NAME__old_HASH, and the copy gets only the records that the source can read again.",
			})
		}
	}
}

// forgottenTypes returns a warning if a source that infers types gets a new connector. The earlier
// types are stored with the old one. planned has the notes of the source's survey.
func (c *change) forgottenTypes(source Member, planned []api.PipelineProblem) []connectors.Finding {
	infers := slices.ContainsFunc(planned, func(p api.PipelineProblem) bool {
		return p.Part == source.Part && p.Code == string(connectors.CodeTypesInferred)
	})
	if !infers || !c.isNew(source) || !c.old.End(source.Part).AsSource().Records {
		return nil
	}
	return []connectors.Finding{{
		Code: connectors.CodeTypesInferred,
		Message: "The source forgets its inferred types, and infers them again from the records that it reads now. " +
			"Values that the earlier types refused can then overwrite the copy. " +
			"It waits at numbers that look rounded, such as 4.00012E+15.",
		Fix: "To keep the present types, declare them under the source's columns.",
	}}
}

func (p *planner) warnOfKeptRows(m Member, tables []string, format string) {
	if len(tables) > 0 {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code: connectors.CodeNoReload, Message: fmt.Sprintf(format, enumerate(tables)),
		})
	}
}

// awaitsDelivery reports whether a complete delivery may be on its way before a token. It can end the
// question that an earlier one has raised.
func (o observation) awaitsDelivery(token int64) bool {
	return slices.ContainsFunc(o.streams(), func(s control.Stream) bool {
		return o.member(s.Connectors.Source).Config[config.TableComplete] != "" && s.Marker.Passed < token
	})
}

// loadsOnly reports whether the loads of a table leave the other rows of its copies.
func (p *planner) loadsOnly(t api.PlannedTable) bool {
	return p.sources[slices.Index(p.sourceNames(), t.Source)].endpoint.Source.Records
}

// checkRecordLoops refuses a target whose topics or files a source would read again, without end.
func (p *planner) checkRecordLoops() {
	for _, s := range p.sources {
		for _, t := range p.targets {
			_, sameSystem := s.endpoint.Scheme(t.Scheme.Name)
			if !s.endpoint.Source.Records || !sameSystem || !s.sharesServer(t.address) {
				continue
			}
			if name := p.firstLooping(s, t); name != "" {
				p.add(api.SeverityError, t.Name, connectors.Finding{
					Code:    connectors.CodeTargetIsSource,
					Message: fmt.Sprintf("The source %q would read %s, which the target writes.", s.Name, name),
					Fix:     "Give the target another path or other topics, or let the source read fewer.",
				})
			}
		}
	}
}

var pathWildcards = strings.NewReplacer(`\*`, ".*", `\+`, "[^/]*", "#", ".*", ">", ".*", ",", "|")

// firstLooping returns a topic or file of a target that a source reads, or "".
func (p *planner) firstLooping(s source, t target) string {
	read, can := s.Path, t.endpoint.Target
	switch {
	case can.Log: // a source reads all files below its directory
		directory, _, _ := strings.Cut(read, "*")
		below := strings.HasPrefix("/"+t.Path+"/", strings.TrimSuffix("/"+directory, "/")+"/")
		if below && (directory == read || strings.Contains(read, "**")) {
			return "/" + t.Path
		}
		return ""
	case can.Topics == nil:
		return ""
	case can.Topics(&s.Address) != "":
		read = can.Topics(&s.Address)
	}
	reads := regexp.MustCompile("^(?:" + pathWildcards.Replace(regexp.QuoteMeta(read)) + ")$").MatchString
	for _, table := range p.out.Tables {
		for _, c := range table.Copies {
			if c.Target == t.Name && reads(c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// handOver waits until the targets whose connectors a change replaces have all records of the
// sources that cannot be read again. The new connectors would miss them. These sources take no
// further records meanwhile.
func (s *Service) handOver(ctx context.Context, c *change) error {
	var token int64
	for deadline := time.Now().Add(handOverTime); ; time.Sleep(syncPoll) {
		o := s.observe(c.old)
		if token == 0 {
			token = s.tokenAbove(o)
		}
		source, target := s.findUnfinished(ctx, c, o, token)
		if target == "" {
			return nil
		}
		if o.isPaused() || time.Now().After(deadline) {
			return fault.New(fault.Conflict, "Nothing was changed: the source %q cannot be read again, and the target %q "+
				"may lack some of its records. Repeat the request when the pipeline runs and has caught up. To give up "+
				"these records, give the target another name with millrace apply", source, target)
		}
	}
}

// findUnfinished returns a source and a target for which handOver must still wait, or empty names.
func (s *Service) findUnfinished(ctx context.Context, c *change, o observation, token int64) (from, to string) {
	targets := slices.DeleteFunc(c.replaced().With(api.RoleTarget), func(m Member) bool {
		return !slices.Contains(c.targetNames(), m.Part)
	})
	barrier := control.Barrier{Token: token, Level: control.ChangesArrived}
	for _, source := range o.With(api.RoleSource) {
		if source.reloads() != connectors.ReloadsNever || len(targets) == 0 {
			continue
		}
		waits := func(t Member) bool {
			return o.withholds(source, t) || len(o.queuesBetween(source.Part, t.Part).tables) > 0
		}
		if i := slices.IndexFunc(targets, waits); i >= 0 {
			return source.Part, targets[i].Part // a hold would only turn senders away
		}
		holds := o.runs(source) && s.cluster.Signal(ctx, source.Name, api.Signal{Type: tabular.HoldSignal}) == nil &&
			s.cluster.Signal(ctx, source.Name, TokenSignal(token)) == nil
		for _, target := range targets {
			stream := o.stream(source, target)
			stream.Drained = o.hasFailed(source) && o.isIdle(source.Part) && o.isIdle(target.Part)
			if !holds && !stream.Drained || !barrier.Check([]control.Stream{stream}, nil).Passed() {
				from, to = source.Part, target.Part
			}
		}
	}
	return from, to
}

func (o observation) hasFailed(m Member) bool {
	return slices.ContainsFunc(o.reports[m.Name].Tasks, func(t api.TaskProgress) bool { return t.State == "FAILED" })
}

// isIdle reports whether the steps and the sink of a source or target run, and have read their
// topics.
func (o observation) isIdle(part string) bool {
	lags := func(t api.TaskProgress) bool { return t.LagRecords != 0 }
	return !slices.ContainsFunc(membersOf(o.Members, part), func(m Member) bool {
		return m.Role != api.RoleSource && (!o.runs(m) || slices.ContainsFunc(o.reports[m.Name].Tasks, lags))
	})
}

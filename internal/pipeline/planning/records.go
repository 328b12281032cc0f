package planning

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// recordCheck checks the sources of records, which cannot read all their rows again.
type recordCheck struct{ *planRun }

// checkRecordTables says which rows a change cannot load.
func (p recordCheck) checkRecordTables() {
	for _, m := range p.Next.With(api.RoleSource) {
		if m.Reloads() == connectors.ReloadsAll {
			continue
		}
		p.checkNewKey(m)
		p.add(api.SeverityWarning, m.Part, forgottenTypes(p.Change, m, p.out.Problems)...)
		var unread, partly, replaced []string
		for i, t := range p.out.Tables {
			for j, c := range t.Copies {
				switch _, isSum := p.owners[i]; {
				case t.Source != m.Part || !c.Load || p.Action == api.PlanCreate && !c.Exists:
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
func (p recordCheck) readsFromStart(source stored.Member) bool {
	return source.Reloads() == connectors.ReloadsKept && p.Old.Member(source.Name).Name == ""
}

// checkRestartedSum refuses a sum that would start from zero, and overwrite the totals of earlier
// rows.
func (p recordCheck) checkRestartedSum(source stored.Member, table int, c api.PlannedCopy) {
	t := p.out.Tables[table]
	input := slices.IndexFunc(p.out.Tables, func(in api.PlannedTable) bool {
		return in.Source == t.Source && in.Table == p.Next.InputOf(t.Table)
	})
	restarts := slices.ContainsFunc(stored.MembersOf(p.Next.Members, cmp.Or(p.owners[table], t.Source)),
		func(m stored.Member) bool {
			return p.Old.Member(m.Name).Name == ""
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
func (p recordCheck) checkNewKey(m stored.Member) {
	for _, old := range p.Old.With(api.RoleSource) {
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
func forgottenTypes(c *revision.Change, source stored.Member, planned []api.PipelineProblem) []connectors.Finding {
	infers := slices.ContainsFunc(planned, func(p api.PipelineProblem) bool {
		return p.Part == source.Part && p.Code == string(connectors.CodeTypesInferred)
	})
	if !infers || !c.IsNew(source) || !c.Old.End(source.Part).AsSource().Records {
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

func (p recordCheck) warnOfKeptRows(m stored.Member, tables []string, format string) {
	if len(tables) > 0 {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code: connectors.CodeNoReload, Message: fmt.Sprintf(format, definition.Enumerate(tables)),
		})
	}
}

// loadsOnly reports whether the loads of a table leave the other rows of its copies.
func (p *planRun) loadsOnly(t api.PlannedTable) bool {
	return p.Sources[slices.Index(p.SourceNames(), t.Source)].Endpoint.Source.Records
}

// checkRecordLoops refuses a target whose topics or files a source would read again, without end.
func (p recordCheck) checkRecordLoops() {
	for _, s := range p.Sources {
		for _, t := range p.Targets {
			_, sameSystem := s.Endpoint.Scheme(t.Scheme.Name)
			if !s.Endpoint.Source.Records || !sameSystem || !s.SharesServer(t.Location) {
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
func (p recordCheck) firstLooping(s definition.Source, t definition.Target) string {
	read, can := s.Path, t.Endpoint.Target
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

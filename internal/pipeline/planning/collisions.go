package planning

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// collisionCheck finds the tables of a target that something else reads or writes too.
type collisionCheck struct{ *planRun }

// checkHostAliases finds a target that is the source's database under another address.
func (p collisionCheck) checkHostAliases(ctx context.Context) {
	for _, s := range p.Sources {
		for _, t := range p.Targets {
			if !p.Down[t.Name] && definition.Overlaps(s, t) && !s.SharesServer(t.Location) &&
				revision.SiteOf(s.Location, p.Next.Members, s.Name).IsAliasOf(ctx,
					revision.SiteOf(t.Location, p.Next.Members, t.Name)) {
				p.add(api.SeverityError, t.Name, connectors.Finding{
					Code:    connectors.CodeTargetIsSource,
					Message: fmt.Sprintf("The target has the server and the database of the source %q.", s.Name),
					Fix:     "Choose another database, or write the host and the port in the same way in both URLs.",
				})
			}
		}
	}
}

// checkCollisions refuses two writers of one target table, unless they are shards. Each would delete the other's rows.
func (p collisionCheck) checkCollisions(ctx context.Context, foreign map[string]string) {
	owners := map[string]string{}
	for _, t := range p.Targets {
		if t.Endpoint.Target.Events {
			continue
		}
		t, names, shards := p.unalias(ctx, t, p.Next.Members), p.NamingOf(t), map[string]bool{}
		for _, i := range p.tablesFor(t) {
			table := p.out.Tables[i]
			name := names.Name(table.Source, table.Table)
			location, writer := locate(t, name), fmt.Sprintf("%s (%s to %s)", table.Table, table.Source, t.Name)
			owner, taken := owners[location]
			if !taken && !p.recordDecides(t, table) {
				owner, taken = foreign[location]
			}
			if taken && !shards[location] {
				p.add(api.SeverityError, t.Name, connectors.Finding{
					Code:    connectors.CodeNameConflict,
					Table:   table.Table,
					Message: fmt.Sprintf("%s and %s would both be written to %s.", owner, writer, name),
					Fix: "Add a route that renames one of them. " +
						"To merge shards within one pipeline, set shard_column.",
				})
			}
			owners[location], shards[location] = writer, p.Spec.ShardColumn != ""
		}
	}
}

// recordDecides reports whether the target's record settles a table's collision with another
// pipeline: the table exists, and this pipeline takes tables over, or has the table already.
func (p collisionCheck) recordDecides(t definition.Target, table api.PlannedTable) bool {
	return slices.ContainsFunc(table.Copies, func(c api.PlannedCopy) bool {
		continues := !c.Load && !c.Repair
		return c.Target == t.Name && c.Exists && (len(t.TakeOver) > 0 || continues)
	})
}

// unalias gives a target the hosts of the first of the plan's own targets that is in the same database.
// members has the target's connectors.
func (p collisionCheck) unalias(ctx context.Context, t definition.Target, members []stored.Member) definition.Target {
	for _, own := range p.Targets {
		if own.Location == t.Location {
			break
		}
		isAlike := own.Endpoint == t.Endpoint && own.Path == t.Path && !t.Endpoint.Target.Events
		if isAlike && !p.Down[own.Name] &&
			revision.SiteOf(own.Location, p.Next.Members, own.Name).IsAliasOf(ctx,
				revision.SiteOf(t.Location, members, t.Name)) {
			t.Location = t.On(own.Location)
			t.Tunnel = own.Tunnel
			break
		}
	}
	return t
}

// sharedWith returns the planned tables that another pipeline copies too. That one reports none while it is down.
func (p collisionCheck) sharedWith(other *definition.Definition) (shared []api.PipelineTable) {
	selected, names := definition.Selection(other.Spec), p.SourceNames()
	for _, table := range p.out.Tables {
		own := p.Sources[slices.Index(names, table.Source)]
		for _, s := range other.Sources {
			if s.SharesServer(own.Location) && s.Path == own.Path && selected(table.Table) {
				shared = append(shared, api.PipelineTable{Source: s.Name, Table: table.Table})
			}
		}
	}
	return shared
}

// foreignCopies describes the tables that other pipelines write, by their locations.
func (s *Planner) foreignCopies(ctx context.Context, p collisionCheck) map[string]string {
	owners := map[string]string{}
	for _, other := range s.live.All() {
		d, err := definition.Define(other.Spec)
		if err != nil || other.Spec.Name == p.Spec.Name {
			continue
		}
		tables := append(s.live.Observe(other).Tables(), p.sharedWith(d)...)
		for _, t := range d.Targets {
			t, names := p.unalias(ctx, t, other.Members), d.NamingOf(t)
			for _, table := range tables {
				if !t.Endpoint.Target.Events && other.Delivers(t.Name, table.Table) {
					location := locate(t, names.Name(table.Source, table.Table))
					owners[location] = table.Table + " of pipeline " + other.Spec.Name
				}
			}
		}
	}
	return owners
}

// locate identifies a table of a target across pipelines.
func locate(t definition.Target, name string) string {
	if locate := t.Endpoint.Target.Locate; locate != nil {
		name = locate(&t.Address, t.Config, name)
	}
	return fmt.Sprintf("%q", append(t.Servers(), t.Endpoint.Class, t.Path, name))
}

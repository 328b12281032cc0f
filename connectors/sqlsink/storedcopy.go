package sqlsink

import (
	"cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// copyDetails are the follow.State.Details of a stream's table.
type copyDetails struct {
	// Connector and ID identify the source's table.
	Connector string `json:"connector"`
	ID        string `json:"id"`
	Dialect   string `json:"dialect,omitempty"`
	// Digest identifies the last description that was applied completely.
	Digest string `json:"digest,omitempty"`
	// Cascades are the source's unlogged foreign keys, and Unique its second unique indexes.
	Cascades []connectors.ForeignKey `json:"cascades,omitempty"`
	Unique   [][]string              `json:"unique,omitempty"`
	// Hazards are properties of the target that can make the copy wrong.
	Hazards []connectors.Finding `json:"hazards,omitempty"`
	// Expressions has the source's generated columns, by their IDs.
	Expressions map[int]string `json:"expressions,omitempty"`
	// NotNull has all columns of an originalTarget, by their IDs. Created and Altered are as in
	// migration.Copy.
	NotNull map[int]bool `json:"not_null,omitempty"`
	Created bool         `json:"created,omitempty"`
	Altered bool         `json:"altered,omitempty"`
	// FollowsCollations is true if the sink has created the table with its source's collations. Answers
	// names the columns that lack them.
	FollowsCollations bool                 `json:"follows_collations,omitempty"`
	Answers           []connectors.Finding `json:"answers,omitempty"`
	// KeyFollowsCollations is true once the sink has given the key of such a table its collations too.
	KeyFollowsCollations bool `json:"key_follows_collations,omitempty"`
	// KeyCollations has the source's collations of the key, by the target's names of the columns.
	KeyCollations map[string]string `json:"key_collations,omitempty"`
	// TextRules has the rules that the sink has given to columns in PostgreSQL. RulesDigest identifies
	// those of the source at that time.
	TextRules   map[string]collation.Rules `json:"text_rules,omitempty"`
	RulesDigest string                     `json:"rules_digest,omitempty"`
	// relax are columns that must accept NULL when the present event ends.
	relax []string
}

func detailsOf(s *follow.State) *copyDetails { return s.Details.(*copyDetails) }

// newCopy returns the empty state of a source's table.
func newCopy(d copyDetails) *follow.State {
	return &follow.State{Key: sqldb.ShortHash(d.Connector, d.ID), ID: d.Connector + "/" + d.ID, Details: &d}
}

// storedCopy is the stored form of a stream's table. readState decodes it.
type storedCopy struct {
	copyDetails
	// Source is the table's present name, as schema.name. Shard is its value in the shard column.
	Source  string            `json:"source"`
	Origin  string            `json:"origin,omitempty"`
	Shard   string            `json:"shard,omitempty"`
	Target  string            `json:"target"`
	Dropped bool              `json:"dropped,omitempty"`
	Naming  follow.Naming     `json:"naming,omitzero"`
	Layout  tables.Layout     `json:"layout"`
	Aliases map[string]string `json:"aliases,omitempty"`
	Todo    storedTodo        `json:"todo,omitzero"`
	// Reload is in progress, and Reloaded is the ID of the last finished one.
	Reload   *storedReload `json:"loading,omitempty"`
	Reloaded string        `json:"reloaded,omitempty"`
	// Flaw says why the copy is wrong until its next reload.
	Flaw  *connectors.Finding `json:"flaw,omitempty"`
	Guard follow.Guard        `json:"guard,omitzero"`

	Continuity follow.Continuity `json:"continuity,omitzero"`
}

type storedTodo struct {
	follow.Todo
	Relax []string `json:"relax,omitempty"`
}

type storedReload struct {
	ID string `json:"id"`
	// Method is a follow.Side, or withoutSide.
	Method follow.Side `json:"method"`
	Keeps  string      `json:"keeps,omitempty"`
	// Heals means that the copy will be right at the end.
	Heals bool `json:"heals,omitempty"`
}

const withoutSide = "direct"

func storedCopyOf(s *follow.State, shardColumn string) storedCopy {
	c := storedCopy{
		copyDetails: *detailsOf(s), Source: s.Name, Origin: s.Origin, Target: s.Target, Dropped: s.Dropped, Naming: s.Naming,
		Layout: s.Layout, Aliases: s.Aliases, Todo: storedTodo{s.Todo, detailsOf(s).relax}, Flaw: s.Flaw,
		Guard: s.Guard, Continuity: s.Continuity,
	}
	if s.Layout.Has(shardColumn) {
		c.Shard = s.Origin
	}
	if !s.Complete {
		c.Digest = ""
	}
	switch r := s.Begun; {
	case s.Ended.Side != "": // its event comes again, and ends it again
		c.Reload = &storedReload{ID: s.Ended.ID, Method: s.Ended.Side, Heals: s.Flaw == nil}
		return c
	case s.Loading():
		c.Reload = &storedReload{ID: r.ID, Method: cmp.Or(r.Side, withoutSide), Keeps: r.Keeps, Heals: s.Heals}
	}
	c.Reloaded = s.Ended.ID
	return c
}

func (c *storedCopy) state() *follow.State {
	c.relax = c.Todo.Relax
	s := newCopy(c.copyDetails)
	s.Name, s.Origin, s.Target, s.Dropped, s.Naming = c.Source, c.Origin, c.Target, c.Dropped, c.Naming
	s.Layout, s.Aliases, s.Todo, s.Complete = c.Layout, c.Aliases, c.Todo.Todo, c.Digest != ""
	s.Ended.ID, s.Guard, s.Continuity, s.Flaw = c.Reloaded, c.Guard, c.Continuity, c.Flaw
	if r := c.Reload; r != nil {
		if s.Begun, s.Heals = (follow.Reload{ID: r.ID, Keeps: r.Keeps}), r.Heals; r.Method != withoutSide {
			s.Begun.Side, s.Begun.Stamp = r.Method, 1
		}
	}
	return s
}

// sideTableOf returns the name of the side table of a stream's table.
func (t *session) sideTableOf(d *copyDetails) string {
	return t.besideOffsets("millrace_reload_" + sqldb.ShortHash(t.tc.Connector, d.Connector, d.ID))
}

// shardOf selects the rows of a stream's table.
func shardOf(t *session, s *follow.State) follow.Shard {
	if !s.Layout.Has(t.following.Shard) {
		return follow.Shard{}
	}
	return follow.Shard{Column: t.following.Shard, Value: s.Origin}
}

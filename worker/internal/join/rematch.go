package join

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// The entries of indexes depend on the columns' types, above all on their collations. The ID of a
// change.Matching is a part of their keys, and the state names the ID that is complete. If the types
// give another ID, the operator builds the new entries beside the old ones, writes the results that
// change, and only then switches. So it can begin again after a crash.

func matchingKey(name string) string { return stateKey("x", name) }

// rematch follows a change of the inputs' types. It must run before the next use of an index.
func (g *engine) rematch(ctx context.Context) error {
	if !slices.ContainsFunc(g.inputs, func(in *input) bool { return in.hasNewTypes }) {
		return nil
	}
	if err := g.match(ctx); err != nil {
		return err
	}
	for _, in := range g.inputs {
		in.hasNewTypes = false
	}
	return nil
}

// switchMatching runs rebuild if the state has another matching for an index. Its results correct
// the copies, and are no changes of the source.
func (g *engine) switchMatching(
	ctx context.Context, name string, m change.Matching, rebuild func(formerID string) error,
) error {
	former := string(g.tx.Get(matchingKey(name)))
	if former == m.ID {
		return nil
	}
	if err := g.write(ctx); err != nil {
		return err
	}
	origin, to := g.origin, g.audience
	g.origin, g.audience = tableevent.OriginReload, audience{}
	defer func() { g.origin, g.audience = origin, to }()
	if err := rebuild(former); err != nil {
		return err
	}
	if m.ID == "" {
		g.tx.Put(matchingKey(name), nil)
	} else {
		g.tx.Put(matchingKey(name), []byte(m.ID))
	}
	return g.write(ctx)
}

// eachEntry visits the entries of the state with a prefix. It commits after each chunk, so visit must
// be safe to repeat.
func (g *engine) eachEntry(ctx context.Context, prefix string, visit func(key string, value []byte) error) (err error) {
	for after := ""; err == nil; err = g.tx.Checkpoint(ctx) {
		entries := g.tx.Scan(prefix, after, chunkRows)
		if len(entries) == 0 {
			break
		}
		for _, entry := range entries {
			after = entry.Key
			if err := visit(entry.Key[len(prefix):], entry.Value); err != nil {
				return err
			}
		}
	}
	return err
}

func (g *engine) deleteEntries(ctx context.Context, prefix string) error {
	return g.eachEntry(ctx, prefix, func(key string, _ []byte) error {
		g.tx.Put(prefix+key, nil)
		return nil
	})
}

// matchParts implements engine.match.
func (j *joiner) matchParts(ctx context.Context) error {
	matchings := make([]change.Matching, len(j.parts))
	for i, p := range j.parts {
		var err error
		matchings[i], err = change.NewMatching(j.root.types, p.RootOn, p.rows.types, p.On)
		if err != nil {
			return fmt.Errorf("cannot join %s: %w", p.Name, err)
		}
		p.setMatching(matchings[i])
	}
	// A result needs all parts, so all indexes are built before the first one is written.
	for _, p := range j.parts {
		if string(j.tx.Get(matchingKey(p.Name))) == p.rows.matching.ID {
			continue
		}
		for _, x := range []*index{&p.rows, &p.roots} {
			if err := x.eachRow(ctx, func(e *edit, _ []byte) error {
				x.update(&edit{key: e.key, row: e.old})
				return nil
			}); err != nil {
				return err
			}
		}
	}
	for i, p := range j.parts {
		rebuild := func(formerID string) error { return j.correctResults(ctx, p, formerID) }
		if err := j.switchMatching(ctx, p.Name, matchings[i], rebuild); err != nil {
			return err
		}
	}
	return nil
}

func (p *part) setMatching(m change.Matching) {
	p.rows.matching, p.roots.matching = m, m
	p.clearCache()
}

// correctResults marks the roots whose matches may have changed, and deletes the former indexes.
func (j *joiner) correctResults(ctx context.Context, p *part, formerID string) error {
	err := j.root.eachRow(ctx, func(e *edit, _ []byte) error {
		value, ok := p.roots.valueOf(e.old)
		if !ok {
			return nil
		}
		// The former matches of the plain matching are those with the root's own text.
		isSame, text := formerID == "", j.root.keyText(e.old, p.RootOn)
		for keys := range p.rows.chunks(value) {
			for _, key := range keys {
				row, err := p.rows.row(key)
				if err != nil {
					return err
				}
				isSame = isSame && (row == nil || p.rows.keyText(row, p.On) == text)
			}
		}
		if !isSame {
			j.mark(e.key, nil)
		}
		return nil
	})
	for _, x := range []*index{&p.rows, &p.roots} {
		if err == nil {
			err = j.deleteEntries(ctx, stateKey("i", x.name+formerID, ""))
		}
	}
	return err
}

// matchGroups implements engine.match.
func (a *aggregator) matchGroups(ctx context.Context) error {
	m, err := change.NewMatching(a.rows.types, a.By, a.rows.types, a.By)
	if err != nil {
		return fmt.Errorf("cannot group the rows: %w", err)
	}
	a.matching = m
	return a.switchMatching(ctx, "", m, func(formerID string) error {
		eachSpelling := func(visit func(key string, t *totals) error) error {
			return a.eachEntry(ctx, stateKey("g", ""), func(key string, stored []byte) error {
				t := &totals{}
				if err := json.Unmarshal(stored, t); err != nil {
					return fmt.Errorf("cannot read the state: %w", err)
				}
				return visit(key, t)
			})
		}
		if err := eachSpelling(func(key string, t *totals) error {
			a.indexSpelling(key, t)
			return nil
		}); err != nil {
			return err
		}
		correct := func(key string, t *totals) error { return a.correctGroup(ctx, key, t, formerID) }
		if err := eachSpelling(correct); err != nil {
			return err
		}
		return a.deleteEntries(ctx, stateKey("s", formerID, ""))
	})
}

// correctGroup writes the result of a spelling's new group, or deletes the spelling's former result.
func (a *aggregator) correctGroup(ctx context.Context, key string, t *totals, formerID string) error {
	spellings := a.spellingsOf(key, t)
	if formerID == "" && len(spellings) == 1 {
		return nil
	}
	if err := a.shapeResults(); err != nil {
		return err
	}
	if key != spellings[0] {
		return a.emit(ctx, change.Delete, a.resultOf(key, t), nil, a.label(), nil)
	}
	g, err := a.readGroup(spellings)
	if err != nil {
		return err
	}
	return a.emit(ctx, change.Update, a.resultOf(g.key, g.totals), nil, a.label(), nil)
}

package verify

import (
	"context"
	"database/sql"
	"hash/maphash"
	"slices"
)

// seenKeysMax bounds the hashes of the source's keys in memory, to 32 MB.
const seenKeysMax = 4 << 20

// lookups compares tables whose keys have different orders. It walks each side in its own order, and
// looks the rows up on the other side.
func (c *Comparison) lookups(ctx context.Context) error {
	if err := c.beginWalk(ctx, byLimit); err != nil {
		return err
	}
	w := unorderedWalk{Comparison: c, seed: maphash.MakeSeed()}
	if err := w.walkSource(ctx); err != nil {
		return err
	}
	c.endWalk()
	slices.Sort(w.seen)
	return w.walkCopy(ctx)
}

// unorderedWalk is the state of lookups.
type unorderedWalk struct {
	*Comparison
	// seen has the hashes of the keys that walkSource has compared. They need no second read of the source.
	seen []uint64
	seed maphash.Seed
}

func (w *unorderedWalk) walkSource(ctx context.Context) error {
	for after, isLast := w.start.after, false; !isLast; {
		var list []*row
		err := w.patiently(ctx, func() (err error) { list, isLast, err = w.readSource(ctx, after); return err })
		if err != nil {
			return err
		}
		for part := range slices.Chunk(list, lookupRows) {
			if err := w.patiently(ctx, func() error { return w.compareWithCopy(ctx, part) }); err != nil {
				return err
			}
			after = part[len(part)-1].position()
		}
		for _, r := range list[:min(len(list), seenKeysMax-len(w.seen))] {
			w.seen = append(w.seen, maphash.String(w.seed, id(r.key)))
		}
		if err := w.between(ctx, after, w.kept, len(list)); err != nil {
			return err
		}
	}
	return nil
}

// readSource returns the next chunk. Behind steps, its rows have only their keys.
func (w *unorderedWalk) readSource(ctx context.Context, after []string) (list []*row, isLast bool, err error) {
	s, n := w.sides[0], w.o.ChunkRows
	if s.share == nil {
		n = min(n, lookupRows)
	}
	chunk, ends, err := w.nextChunk(ctx, s, after, n)
	if err != nil {
		return nil, false, err
	}
	chunk.expressions = s.reads(len(s.columns))
	if s.Derived != nil {
		chunk.expressions = chunk.expressions[:s.keys]
	}
	chunk.each = func(v []sql.RawBytes) { list = append(list, s.row(v, false)) }
	err = s.read(ctx, chunk)
	return list, ends(len(list)), err
}

func (w *unorderedWalk) compareWithCopy(ctx context.Context, list []*row) (err error) {
	source, copied := w.sides[0], w.sides[1]
	here, keys := source.byKeys(list)
	if source.Derived != nil { // a row that a step drops is then extra in the copy
		if here, err = w.readChunk(ctx, source, source.among(keys)); err != nil {
			return err
		}
	}
	there, err := copied.rows(ctx, copied.among(keys), false)
	if err != nil {
		return err
	}
	if err := w.confirm(ctx, source.among(keys), here, there); err != nil {
		return err
	}
	if err := w.markExpired(ctx, here, there); err != nil {
		return err
	}
	w.compare(here, there)
	w.rows.Add(int64(len(list)))
	return nil
}

// walkCopy finds the rows that only the copy has. A later comparison repeats this whole walk.
func (w *unorderedWalk) walkCopy(ctx context.Context) error {
	for after := []string(nil); ; {
		var list []*row
		err := w.patiently(ctx, func() (err error) { list, err = w.findExtra(ctx, after); return err })
		if err != nil || len(list) == 0 {
			return err
		}
		after = list[len(list)-1].position()
		if err := w.between(ctx, w.start.after, w.start.kept, len(list)); err != nil {
			return err
		}
	}
}

// findExtra checks the copy's next keys, and returns them.
func (w *unorderedWalk) findExtra(ctx context.Context, after []string) ([]*row, error) {
	source, copied := w.sides[0], w.sides[1]
	list, err := copied.firstKeys(ctx, copied.span(after, nil), min(w.o.ChunkRows, lookupRows))
	here, keys := copied.byKeys(slices.DeleteFunc(slices.Clone(list), func(r *row) bool {
		_, isSeen := slices.BinarySearch(w.seen, maphash.String(w.seed, id(r.key)))
		return isSeen
	}))
	if err != nil || len(keys) == 0 {
		return list, err
	}
	there, err := source.firstKeys(ctx, source.among(keys), len(keys)+1)
	if err != nil {
		return nil, err
	}
	for _, r := range there {
		delete(here, id(r.key))
	}
	w.compare(nil, here)
	return list, nil
}

func (s *side) byKeys(list []*row) (rows map[string]*row, keys [][]string) {
	rows = make(map[string]*row, len(list))
	for _, r := range list {
		keys = append(keys, r.key)
		if r.stored == nil {
			rows[id(r.key)] = r
		} else {
			s.collect(rows, r)
		}
	}
	return rows, keys
}

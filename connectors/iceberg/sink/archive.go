package sink

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

var _ follow.Archive = (*task)(nil)

// digestsPerPass bounds the memory of DropEqual.
const digestsPerPass = 2 << 20

// keyRows returns some keys as rows of their copy. A row is nil if the copy cannot store its key.
func (t *task) keyRows(ctx context.Context, tgt *target, keys follow.Keys) ([][]record.Datum, error) {
	rows := make([][]record.Datum, len(keys.Rows))
	p, err := tgt.plan(ctx, t, &record.ChangeEvent{Table: keys.Table, Op: record.OpDelete, Before: keys.Rows[0]})
	if p == nil || err != nil {
		return rows, err
	}
	for i, key := range keys.Rows {
		if row, err := t.converter.row(p, key, true); err == nil {
			rows[i] = cloneRow(row)
		}
	}
	return rows, nil
}

// lookUp passes on the stored rows with the keys of some rows.
func (tgt *target) lookUp(ctx context.Context, rows [][]record.Datum, use lake.RowFunc) error {
	var keys []lake.Key
	for _, row := range rows {
		if row != nil {
			keys = append(keys, tgt.KeyOf(row))
		}
	}
	return failure(tgt.Lookup(ctx, keys, use))
}

// HasKeys implements follow.Archive.
func (t *task) HasKeys(ctx context.Context, copyName string, keys follow.Keys, table string) ([]bool, error) {
	found := make([]bool, len(keys.Rows))
	return found, t.with(ctx, copyName, func(tgt *target) error {
		rows, err := t.keyRows(ctx, tgt, keys)
		if err != nil {
			return err
		}
		stored, identity := map[digest]bool{}, tgt.digester(tgt.keyNames())
		if table == copyName {
			err = tgt.lookUp(ctx, rows, func(row []record.Datum) error {
				stored[identity(row)] = true
				return nil
			})
		} else {
			stored, err = t.identitiesIn(ctx, table)
		}
		for i, row := range rows {
			found[i] = row != nil && stored[identity(row)]
		}
		return err
	})
}

// SaveKeys implements follow.Archive.
func (t *task) SaveKeys(ctx context.Context, from string, keys follow.Keys, to follow.Destination) error {
	return t.with(ctx, from, func(src *target) error {
		rows, err := t.keyRows(ctx, src, keys)
		if err != nil {
			return err
		}
		return t.addMissing(ctx, src, to, func(add lake.RowFunc) error { return src.lookUp(ctx, rows, add) })
	})
}

// SaveAll implements follow.Archive.
func (t *task) SaveAll(ctx context.Context, from string, rows follow.Stale, to follow.Destination) error {
	exists, err := t.HasTable(ctx, to.Table)
	if err != nil {
		return err
	}
	if !exists && rows.Only == "" && !to.KeysOnly {
		return t.CopyRows(ctx, from, to.Table, rows.Shard)
	}
	keys, err := t.readStaleKeys(ctx, rows)
	if err != nil {
		return err
	}
	return t.with(ctx, from, func(src *target) error {
		selects := src.keySelector(rows, keys)
		return t.addMissing(ctx, src, to, func(add lake.RowFunc) error {
			return src.Scan(ctx, func(row []record.Datum) error {
				if !selects(row) {
					return nil
				}
				return add(row)
			})
		})
	})
}

// addMissing appends those of some rows of src that the destination lacks.
func (t *task) addMissing(
	ctx context.Context, src *target, to follow.Destination, rows func(add lake.RowFunc) error,
) error {
	exists, err := t.HasTable(ctx, to.Table)
	if err == nil && !exists {
		err = failure(src.Copy(ctx, strings.Split(to.Table, "."), func([]record.Datum) bool { return false }))
	}
	if err != nil {
		return err
	}
	return t.with(ctx, to.Table, func(dst *target) error {
		for _, name := range src.valueNames() {
			if !to.KeysOnly && !slices.Contains(dst.columnNames(), name) {
				return fmt.Errorf("table %s lacks column %s", dst.name, name)
			}
		}
		identity, missing := src.digester(src.identityNames()), map[digest]bool{}
		err := rows(func(row []record.Datum) error {
			missing[identity(row)] = true
			return nil
		})
		if stored := dst.digester(src.identityNames()); err == nil {
			err = dst.Scan(ctx, func(row []record.Datum) error {
				delete(missing, stored(row))
				return nil
			})
		}
		if err == nil {
			err = dst.SetKey(ctx, nil)
		}
		if len(missing) == 0 || err != nil {
			return failure(err)
		}
		insert := dst.taking(src, func(row []record.Datum) error { return dst.Insert(ctx, row) })
		err = rows(func(row []record.Datum) error {
			if !missing[identity(row)] {
				return nil
			}
			if to.KeysOnly {
				row = src.withoutValues(row)
			}
			return insert(row)
		})
		if err == nil && dst.Pending() {
			err = dst.Commit(ctx, nil)
		}
		return failure(err)
	})
}

// withoutValues returns a row with NULL in each optional column outside the key.
func (tgt *target) withoutValues(row []record.Datum) []record.Datum {
	key, row := tgt.identityNames(), slices.Clone(row)
	for i, name := range tgt.columnNames() {
		if !slices.Contains(key, name) && !tgt.Schema().Field(i).Required {
			row[i] = record.Null()
		}
	}
	return row
}

// DropEqual implements follow.Archive.
func (t *task) DropEqual(ctx context.Context, saved follow.Destination, copyName string) error {
	return t.with(ctx, saved.Table, func(old *target) error {
		return t.with(ctx, copyName, func(present *target) error {
			names := slices.DeleteFunc(old.valueNames(), func(name string) bool {
				return !slices.Contains(present.columnNames(), name)
			})
			if saved.KeysOnly {
				names = old.identityNames()
			}
			lacking, err := findLacking(ctx, old, present, names)
			if err != nil {
				return failure(err)
			}
			digestOf := old.digester(names)
			isEqual := func(row []record.Datum) bool { return !lacking[digestOf(row)] }
			return old.update(ctx, isEqual, func([]record.Datum, lake.RowFunc) error { return nil })
		})
	})
}

// findLacking returns the digests of the rows that old has more often than present.
func findLacking(ctx context.Context, old, present *target, names []string) (map[digest]bool, error) {
	var rows uint64
	if err := old.Scan(ctx, func([]record.Datum) error { rows++; return nil }); err != nil {
		return nil, err
	}
	lacking, passes := map[digest]bool{}, rows/digestsPerPass+1
	ofOld, ofPresent := old.digester(names), present.digester(names)
	for pass := range passes {
		surplus := map[digest]int{}
		errOld := old.Scan(ctx, func(row []record.Datum) error {
			if d := ofOld(row); binary.LittleEndian.Uint64(d[:])%passes == pass {
				surplus[d]++
			}
			return nil
		})
		errPresent := present.Scan(ctx, func(row []record.Datum) error {
			if d := ofPresent(row); surplus[d] > 0 {
				surplus[d]--
			}
			return nil
		})
		if err := cmp.Or(errOld, errPresent); err != nil {
			return nil, err
		}
		for d, n := range surplus {
			if n > 0 {
				lacking[d] = true
			}
		}
	}
	return lacking, nil
}

// Restore implements follow.Archive. The target has no constraints.
func (t *task) Restore(ctx context.Context, saved, copyName string) (refused int64, err error) {
	return 0, t.restore(ctx, saved, copyName)
}

// restore writes saved rows to their copy. It writes the copy again, in one snapshot.
func (t *task) restore(ctx context.Context, saved, copyName string) error {
	return t.with(ctx, saved, func(src *target) error {
		return t.with(ctx, copyName, func(dst *target) error {
			restored, err := src.digestsOf(ctx, dst.identityNames())
			if err != nil || len(restored) == 0 {
				return err
			}
			identity := dst.digester(dst.identityNames())
			rows := func(write lake.RowFunc) error {
				if err := src.Scan(ctx, dst.taking(src, write)); err != nil {
					return err
				}
				return dst.Scan(ctx, func(row []record.Datum) error {
					if restored[identity(row)] {
						return nil
					}
					return write(row)
				})
			}
			return failure(dst.Replace(ctx, dst.Schema().Fields(), dst.Schema().IdentifierFieldIDs, rows))
		})
	})
}

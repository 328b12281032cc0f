package sink

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// digest identifies some values of a row. It is the same in all tables that print them alike.
type digest [16]byte

// digester returns the function that computes a row's digest from some columns.
func (tgt *target) digester(names []string) func(row []record.Datum) digest {
	fields := tgt.Schema().Fields()
	places := make([]int, len(names))
	for i, name := range names {
		places[i] = slices.Index(tgt.columnNames(), name)
	}
	var text []byte
	return func(row []record.Datum) digest {
		text = text[:0]
		for _, at := range places {
			if at < 0 || row[at].IsNull() {
				text = append(text, 0)
				continue
			}
			value := printValue(fields[at].Type, row[at])
			text = append(binary.AppendUvarint(text, uint64(len(value))+1), value...)
		}
		sum := sha256.Sum256(text)
		return digest(sum[:len(digest{})])
	}
}

// keyNames returns the identifier fields in the order of their names.
func (tgt *target) keyNames() (names []string) {
	for _, f := range tgt.Schema().Fields() {
		if slices.Contains(tgt.Schema().IdentifierFieldIDs, f.ID) {
			names = append(names, f.Name)
		}
	}
	slices.Sort(names)
	return names
}

// valueNames returns all columns but the stamp.
func (tgt *target) valueNames() []string {
	return slices.DeleteFunc(slices.Clone(tgt.columnNames()), func(name string) bool { return name == follow.StampColumn })
}

// identityNames returns the columns that tell rows apart. Without a key, all do.
func (tgt *target) identityNames() []string {
	if key := tgt.keyNames(); len(key) > 0 {
		return key
	}
	return tgt.valueNames()
}

// digestsOf returns the digests of all rows.
func (tgt *target) digestsOf(ctx context.Context, names []string) (map[digest]bool, error) {
	all, digestOf := map[digest]bool{}, tgt.digester(names)
	return all, failure(tgt.Scan(ctx, func(row []record.Datum) error {
		all[digestOf(row)] = true
		return nil
	}))
}

// identitiesIn returns the digests of a table's identityNames. The name may be empty.
func (t *task) identitiesIn(ctx context.Context, name string) (all map[digest]bool, _ error) {
	if name == "" {
		return nil, nil
	}
	err := t.with(ctx, name, func(tgt *target) (err error) {
		all, err = tgt.digestsOf(ctx, tgt.identityNames())
		return err
	})
	return all, err
}

package verify

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// sampledKeysMax is the number of suspects above which Options.KeysOnly samples each less often.
const sampledKeysMax = 200

// SourceReads lets the comparisons of one table with several copies read each changed row once. The
// copies must have the same steps. It belongs to one goroutine.
type SourceReads map[string]map[string]*row

// checkLookups returns a contract.NoLookupError unless both sides can read rows by their keys.
func (c *Comparison) checkLookups() error {
	source, copied := c.sides[0], c.sides[1]
	isComplex := func(key *column) bool { return !key.hasPlainText() }
	switch d := source.Derived; {
	case source.keys == 0:
		return contract.NoLookupError("the table has no key that both sides can look up")
	case d != nil && !d.ByKey && d.Lookup == nil:
		return contract.NoLookupError("a step changes the keys, or needs a scan for each row")
	case source.Scan != nil && source.Lookup == nil, copied.Scan != nil && copied.Lookup == nil:
		return contract.NoLookupError("the table or its copy can only be read as a whole")
	case copied.Scan != nil && slices.ContainsFunc(source.columns[:source.keys], isComplex):
		return contract.NoLookupError("the target can only look up keys of integers, text and UUIDs")
	}
	return nil
}

// hasPlainText reports whether each value of a key column has only one text.
func (c *column) hasPlainText() bool {
	isInteger := c.is(whole...) && !c.is(record.FamilyBoolean, record.FamilyBit)
	isPadded := c.pg && c.is(record.FamilyChar)
	isText := c.is(texts...) && !isPadded || c.is(record.FamilyUUID)
	return c.neutral || isInteger || isText
}

// lookUp reads at most lookupRows rows by their keys. A scanned side must have passed checkLookups.
func (c *Comparison) lookUp(ctx context.Context, s *side, keys [][]string, keep bool) (map[string]*row, error) {
	if !s.scanOnly() {
		return s.rows(ctx, s.among(keys), keep)
	}
	named, wanted, found := contract.Keys{Values: keys}, map[string]bool{}, map[string]*row{}
	for _, key := range c.sides[0].columns[:s.keys] {
		named.Columns = append(named.Columns, key.Column)
	}
	for _, key := range keys {
		wanted[id(key)] = true
	}
	take := func(r *row, _ []sql.RawBytes) {
		if wanted[id(r.key)] {
			s.collect(found, r)
		}
	}
	narrow := *s
	if s.Derived != nil {
		narrow.Derived = s.Derived.Lookup(named)
		return found, narrow.readDerived(ctx, "", keep, take)
	}
	narrow.Scan = s.Lookup(named)
	return found, narrow.scanRows(ctx, func(values []sql.RawBytes) error {
		take(s.row(values, keep), values)
		return nil
	})
}

// lookUpOnce is lookUp through Options.SourceReads. An outdated row only causes another look.
func (c *Comparison) lookUpOnce(ctx context.Context, s *side, keys [][]string) (map[string]*row, error) {
	if s.at == 1 || c.o.SourceReads == nil || s.expiry != nil {
		return c.lookUp(ctx, s, keys, false)
	}
	var forms []string // the sum of a row depends on the types of both sides
	for i, column := range s.columns {
		forms = append(forms, column.Name, column.Type, c.sides[1].columns[i].Type)
	}
	name := fmt.Sprintf("%q %q", forms, keys)
	if rows, known := c.o.SourceReads[name]; known {
		return rows, nil
	}
	rows, err := c.lookUp(ctx, s, keys, false)
	if err == nil {
		c.o.SourceReads[name] = rows
	}
	return rows, err
}

// CountCopy counts the rows of the copy, up to a limit. It must follow a successful Run.
func (c *Comparison) CountCopy(ctx context.Context, limit int64) (n int64, err error) {
	s := c.sides[1]
	if s.Scan == nil {
		q := fmt.Sprintf("%s LIMIT %d", s.selects(0, "1=1"), limit)
		err = s.query(ctx, q, func([]sql.RawBytes) { n++ })
		return n, err
	}
	err = s.scanRows(ctx, func([]sql.RawBytes) error {
		if n++; n >= limit {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return n, nil
	}
	return n, err
}

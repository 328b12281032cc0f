package verify

import (
	"bytes"
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
)

// compareKeys compares the rows with some keys, and returns how many of them the source has.
func (c *Comparison) compareKeys(ctx context.Context, keys [][]string) (int, error) {
	var rows [2]map[string]*row
	err := c.patiently(ctx, func() error {
		return c.both(ctx, func(ctx context.Context, s *side) (err error) {
			rows[s.at], err = c.lookUpOnce(ctx, s, keys)
			return err
		})
	})
	if err == nil {
		err = c.markExpired(ctx, rows[0], rows[1])
	}
	if err == nil {
		c.compare(rows[0], rows[1])
	}
	return len(rows[0]), err
}

// compareOnly compares the rows of Options.Only. done is false if the whole table must be compared.
func (c *Comparison) compareOnly(ctx context.Context) (done bool, err error) {
	if c.o.Only == nil {
		return false, nil
	}
	if err := c.checkLookups(); err != nil && c.o.KeysOnly {
		return false, err
	}
	var keys [][]string
	flush := func() error {
		if len(keys) == 0 {
			return nil
		}
		found, err := c.compareKeys(ctx, keys)
		read := len(keys)
		if keys = nil; err != nil {
			return err
		}
		c.rows.Add(int64(found))
		return c.between(ctx, nil, c.kept, read)
	}
	c.report.Limited = true
	for fields := range c.o.Only {
		if c.needsScans() && !c.o.KeysOnly {
			c.report.Limited = false
			return false, nil
		}
		key, err := c.sides[0].keyFrom(fields)
		if keys = append(keys, key); err == nil && len(keys) == lookupRows {
			err = flush()
		}
		if err != nil {
			return false, err
		}
	}
	return true, flush()
}

// keyFrom returns the key that a read of the source's row with these fields would give.
func (s *side) keyFrom(fields change.Row) ([]string, error) {
	key := make([]string, s.keys)
	for i, c := range s.columns[:s.keys] {
		text := c.render(s.pairs[i], fields.Get(c.Name))
		if text == nil {
			return nil, fmt.Errorf("a change of table %s lacks the key column %s", s.Place, c.Name)
		}
		if fold := s.pairs[i].fold[s.at]; fold != nil {
			text = fold(text)
		}
		if s.pairs[i].kind == asUUID && c.is(record.FamilyUUID) && len(bytes.Trim(text, "-0123456789abcdef")) > 0 {
			return nil, fmt.Errorf("a change of table %s has no UUID in the key column %s", s.Place, c.Name)
		}
		key[i] = string(text)
	}
	return key, nil
}

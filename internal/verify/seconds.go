package verify

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// markCutSeconds sets cutsSeconds on both sides, if a column of the copy has fewer digits of a
// second than the source's. MariaDB cuts such digits off, while MySQL and PostgreSQL round.
func (c *Comparison) markCutSeconds(ctx context.Context, all [2][]*column) error {
	losesDigits := func(a *column) bool {
		if !a.is(moments...) && !a.is(clocks...) {
			return false
		}
		b := find(all[1], a.Name)
		return b != nil && !b.neutral && b.Scale < a.Scale
	}
	if !slices.ContainsFunc(all[0], losesDigits) {
		return nil
	}
	for i, place := range []Place{c.o.Source, c.o.Copy} {
		if place.DB == nil || place.Postgres {
			continue
		}
		second, err := place.value(ctx, "SELECT SECOND(CAST('00:00:00.9' AS TIME(0)))")
		if err != nil {
			return err
		}
		for _, x := range all[i] {
			x.cutsSeconds = second == "0"
		}
	}
	return nil
}

// beforeShortening returns an expression for a source's time. Its cast to the copy's digits gives
// the value that the copy's server stores.
func (c *column) beforeShortening(p pair) string {
	q := c.quoted
	switch {
	case c.cutsSeconds == p.cutsSeconds:
		return q
	case c.pg:
		return fmt.Sprintf(`regexp_replace(%s::text,'(?<=[.][0-9]{%d})[0-9]+','0')`, q, p.scale)
	case p.cutsSeconds:
		return fmt.Sprintf("CONCAT(LEFT(%s,CHAR_LENGTH(%[1]s)-%d),'0')", q, c.Scale-p.scale)
	}
	half := int(math.Pow10(6-p.scale)) / 2
	// The sum is NULL for a zero date.
	return fmt.Sprintf("COALESCE(%s+INTERVAL IF(LEFT(%[1]s,1)='-',-%[2]d,%[2]d) MICROSECOND,%[1]s)", q, half)
}

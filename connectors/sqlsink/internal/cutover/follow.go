package cutover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// pgParts returns the parts of types and tables that decide which rows fit. Its columns are the
// copied table (empty for a type), the owner of the part, the part's identity, and a statement. An
// owner itself has an empty identity. The last column says whether the statement adds the part, or
// drops it.
const pgParts = `WITH RECURSIVE
  t AS (SELECT y.oid, typtype, typrelid, typnotnull, format('%I.%I', nspname, typname) name
    FROM pg_type y JOIN pg_namespace n ON n.oid=typnamespace WHERE y.oid>=16384 AND (typtype IN ('e','d')
      OR typtype='c' AND typrelid IN (SELECT oid FROM pg_class WHERE relkind='c'))),
  r AS (SELECT c.oid, relkind, relispartition, relpartbound, nspname||'.'||relname plain,
      format('%I.%I', nspname, relname) name
    FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace WHERE relkind IN ('r','p') AND c.oid>=16384),
  tree(oid, root) AS (SELECT oid, plain FROM r WHERE relkind='p' AND NOT relispartition
    UNION ALL SELECT inhrelid, root FROM tree JOIN pg_inherits ON inhparent=tree.oid)
SELECT copy, owner, part, statement, adds FROM (
  SELECT '', name, '', '', 1, 0 FROM t
  UNION ALL SELECT plain, name, '', '', 1, 0 FROM r
  UNION ALL SELECT plain, 'partitioned '||name, '', '', 1, 0 FROM r WHERE relkind='p'
  UNION ALL SELECT '', name, quote_literal(enumlabel), format('ALTER TYPE %s ADD VALUE IF NOT EXISTS %L %s', name,
      enumlabel, coalesce('AFTER '||quote_literal(lag(enumlabel) OVER (PARTITION BY t.oid ORDER BY enumsortorder)),
        (SELECT 'BEFORE '||quote_literal(enumlabel) FROM pg_enum WHERE enumtypid=t.oid AND oid<e.oid
          ORDER BY enumsortorder LIMIT 1))), 1, enumsortorder
    FROM t JOIN pg_enum e ON enumtypid=t.oid
  UNION ALL SELECT '', name, attnum::text,
    format('ALTER TYPE %s ADD ATTRIBUTE %I %s', name, attname, declared), 1, attnum
    FROM t, LATERAL (SELECT row_number() OVER (ORDER BY attnum) attnum, attname,
      format_type(atttypid, atttypmod) declared FROM pg_attribute WHERE attrelid=typrelid AND NOT attisdropped) a
  UNION ALL SELECT root, 'partitioned '||p.name, pg_get_expr(c.relpartbound, c.oid),
    format('CREATE TABLE %s PARTITION OF %s %s %s', c.name, p.name, pg_get_expr(c.relpartbound, c.oid),
      'PARTITION BY '||pg_get_partkeydef(c.oid)), 1, 0
    FROM tree JOIN r p USING (oid) JOIN pg_inherits ON inhparent=p.oid JOIN r c ON c.oid=inhrelid
  UNION ALL SELECT plain, name, pg_get_constraintdef(x.oid),
    format('ALTER TABLE %s DROP CONSTRAINT %I', name, conname), 0, 0
    FROM r JOIN pg_constraint x ON conrelid=r.oid WHERE contype='c'
  UNION ALL SELECT '', name, pg_get_constraintdef(x.oid),
    format('ALTER DOMAIN %s DROP CONSTRAINT %I', name, conname), 0, 0
    FROM t JOIN pg_constraint x ON contypid=t.oid WHERE contype='c'
  UNION ALL SELECT '', name, 'NOT NULL', format('ALTER DOMAIN %s DROP NOT NULL', name), 0, 0 FROM t WHERE typnotnull
  UNION ALL SELECT '', oid::regprocedure::text, part, part, 1, 0
    FROM (SELECT oid, unnest(ARRAY['', pg_get_functiondef(oid)]) part FROM pg_proc WHERE provolatile='i' AND oid IN (
      SELECT refobjid FROM pg_depend WHERE refclassid='pg_proc'::regclass
        AND (classid='pg_attrdef'::regclass OR classid='pg_class'::regclass AND objsubid>0)
      EXCEPT SELECT objid FROM pg_depend WHERE classid='pg_proc'::regclass AND deptype='e')) f
) p(copy, owner, part, statement, adds, place) ORDER BY place`

// Follow applies the changes of a PostgreSQL source that its log lacks, and without which the
// target would reject rows. It adds labels of enums, attributes of types and partitions, and drops
// the checks that the source no longer has. New checks wait for the cut-over, because the sink may
// still have older rows to write. It replaces the functions of generated columns, and returns the
// statements that it has run.
func (c Cutover) Follow(ctx context.Context) (done []string, err error) {
	if !c.wantsOwnSchema() || !c.Target.Postgres {
		return nil, nil
	}
	statements, err := c.pendingChanges(ctx)
	if err != nil || len(statements) == 0 {
		return nil, err
	}
	session := &ddlSession{target: c.Target}
	defer session.close()
	if err := session.open(ctx); err != nil {
		return nil, err
	}
	for _, statement := range statements {
		if failure := session.runScript(ctx, statement); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", statement, failure))
		} else {
			done = append(done, statement)
		}
	}
	return done, err
}

func (c Cutover) pendingChanges(ctx context.Context) (statements []string, err error) {
	var rows [2][][]string
	var pending [][]string
	has := [2]map[[2]string]bool{{}, {}}
	for side, d := range []*Pool{c.Source, c.Target} {
		rows[side], err = d.tryScript(ctx, nil, pgParts)
		if err != nil {
			return nil, err
		}
		for _, v := range rows[side] {
			has[side][[2]string{v[1], v[2]}] = true
		}
	}
	copied := map[string]bool{}
	for _, t := range c.Tables {
		unmoved := t.Name == t.Table.Name && (t.Schema == "" || t.Schema == t.Table.Database)
		copied[t.Table.Database+"."+t.Table.Name] = unmoved
	}
	// Without a table under its own name, the target's types may belong to something else.
	copied[""] = slices.Contains(slices.Collect(maps.Values(copied)), true)
	for side, adds := range []string{"1", "0"} {
		other := has[1-side]
		for _, v := range rows[side] {
			isAlone := other[[2]string{v[1], ""}] && !other[[2]string{v[1], v[2]}]
			isRespelled := func(w []string) bool {
				return w[1] == v[1] && w[3] == v[3] && pgPrinter{server: c.Target}.sameCondition(ctx, v[1], w[2], v[2])
			}
			isPending := v[4] == adds && copied[v[0]] && isAlone
			if isPending && !slices.ContainsFunc(rows[1-side], isRespelled) {
				pending = append(pending, v)
			}
		}
	}
	return c.sparingAddedChecks(ctx, pending, rows[1])
}

package migration

import (
	"cmp"
	"context"
	_ "embed" // for postgres.sql
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

//go:embed postgres.sql
var pgParts string

// PostgresSession has the settings under which two servers print equal definitions equally.
const PostgresSession = "SET search_path=pg_catalog; SET TimeZone=UTC; SET DateStyle=ISO; " +
	"SET check_function_bodies=off; SELECT set_config(name, 'off', false) FROM pg_settings WHERE name='jit'"

// Query returns the rows of a statement. NULL is an empty text.
type Query func(ctx context.Context, statement string, args ...any) ([][]string, error)

// Name is a table's schema and name.
type Name struct{ Schema, Table string }

func (n Name) String() string { return n.Schema + "." + n.Table }

// Places has the target's names of the source's tables. A name without a table stands for all other
// objects of its schema.
type Places map[Name]Name

func (p Places) of(n Name) Name {
	return cmp.Or(p[n], Name{cmp.Or(p[Name{Schema: n.Schema}].Schema, n.Schema), n.Table})
}

const pgIdentifier = `("(?:[^"]|"")+"|\w+)`

var (
	pgQualified = regexp.MustCompile(pgIdentifier + `\.` + pgIdentifier)
	pgPlain     = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)
)

func unquote(name, quote string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(name, quote), quote), quote+quote, quote)
}

// Relocate replaces the qualified names in PostgreSQL's SQL.
func (p Places) Relocate(sql string) string {
	if len(p) == 0 {
		return sql
	}
	spell := func(name, former string) string {
		switch {
		case name == unquote(former, `"`):
			return former
		case pgPlain.MatchString(name):
			return name
		}
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return pgQualified.ReplaceAllStringFunc(sql, func(name string) string {
		m := pgQualified.FindStringSubmatch(name)
		to := p.of(Name{unquote(m[1], `"`), unquote(m[2], `"`)})
		return spell(to.Schema, m[1]) + "." + spell(to.Table, m[2])
	})
}

// ReadPostgres returns the parts of a database, under the target's names. It needs PostgresSession.
func ReadPostgres(ctx context.Context, query Query, places Places) (parts []*Part, err error) {
	rows, err := query(ctx, pgParts)
	for _, v := range rows {
		var f map[string]string
		if err := json.Unmarshal([]byte(v[4]), &f); err != nil {
			return nil, fmt.Errorf("cannot read %s %s: %w", v[0], v[3], err)
		}
		for name, text := range f {
			f[name] = places.Relocate(text)
		}
		at := places.of(Name{v[1], v[2]})
		p := &Part{
			Kind: Kind(v[0]), Name: places.Relocate(v[3]), Schema: at.Schema, definition: f["definition"],
			create: f["create"], alter: f["alter"], drop: f["drop"], rename: f["rename"], identifier: f["identifier"],
			object: f["object"], access: f["access"], catalogID: f["id"],
		}
		if at.Table != "" {
			p.Table = at.String()
		}
		parts = append(parts, p)
	}
	return parts, err
}

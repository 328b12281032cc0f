package migration

import (
	"regexp"
	"slices"
)

// An application's target gets its constraints and partitions from the source, but a user may add
// others. Only a record tells these from the ones that the source has dropped since.

var (
	constraintKinds = []Kind{kindForeignKey, kindCheck, kindUnique, kindNotNull}
	inheritedKinds  = append([]Kind{kindPartition, kindTable}, constraintKinds...)
	mysqlPartition  = regexp.MustCompile(`PARTITION (` + mysqlIdentifier + `|\S+) VALUES `)
)

// members returns the keys under which a record has a part. MySQL's partitions belong to the part
// of their table.
func members(p *Part) []Key {
	if p == nil || p.definition == "" {
		return nil
	}
	keys := []Key{p.Key}
	for _, m := range mysqlPartition.FindAllStringSubmatch(p.definition, -1) {
		keys = append(keys, Key{kindPartition, p.Table, unquote(m[1], "`")})
	}
	return keys
}

// shares reports whether the source has a member of the target's part, possibly under another name.
func (s Schema) shares(p *Part, member Key) bool {
	return p.Kind != kindNotNull && p.Table != "" && s.hasEqual(p) || slices.Contains(members(s.byKey[p.Key]), member)
}

// Inherit adds the constraints and partitions that both schemas have to a record, which may be nil.
func Inherit(record *Baseline, source, target Schema) *Baseline {
	if record == nil {
		record = NewBaseline(Schema{}, Schema{})
	}
	for _, p := range target.of(inheritedKinds...) {
		for _, key := range members(p) {
			if source.shares(p, key) {
				record.parts[key] = versions{Key: key}
			}
		}
	}
	return record
}

// Added returns the target's constraints and partitions that the source never had, as far as a
// record tells. The record may be nil.
func Added(record *Baseline, source, target Schema) []*Part {
	return slices.DeleteFunc(target.of(inheritedKinds...), func(p *Part) bool {
		inSource := members(source.byKey[p.Key])
		return !slices.ContainsFunc(members(p), func(key Key) bool {
			return !slices.Contains(inSource, key) && !record.Inherits(key, target.hasTable)
		})
	})
}

// Inherits reports whether a record has a key, also under a former name of its table. exists reports
// whether the target has a table.
func (b *Baseline) Inherits(key Key, exists func(table string) bool) bool {
	if b == nil {
		return false
	}
	for was := range b.parts {
		isNamesake := was.Kind == key.Kind && was.Name == key.Name
		if was == key || isNamesake && !exists(was.Table) {
			return true
		}
	}
	return false
}

// ConstraintKey returns the key of a PostgreSQL check. Without a table it belongs to the quoted
// domain, and without a name it is that domain's NOT NULL.
func ConstraintKey(table, domain, name string) Key {
	switch {
	case table != "":
		return Key{kindCheck, table, name}
	case name == "":
		return Key{Kind: kindNotNull, Name: domain}
	}
	return Key{Kind: kindCheck, Name: domain + "." + name}
}

// Restoration returns the statement that gives a schema a former part again. It is empty if the
// schema still has the part, or lacks its column.
func (s Schema) Restoration(p *Part) string {
	isLost := slices.ContainsFunc(members(p), func(key Key) bool { return !s.shares(p, key) })
	switch {
	case isLost && p.create != "":
		return p.create
	case isLost && s.byKey[p.Key] != nil:
		return p.alter
	}
	return ""
}

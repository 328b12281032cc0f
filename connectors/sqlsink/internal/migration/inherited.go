package migration

import "strings"

// An application's target gets its constraints from the source, but a user may add others. Only a
// record tells these from the constraints that the source has dropped since.

var constraintKinds = []Kind{kindForeignKey, kindCheck, kindUnique, kindNotNull}

// Inherit adds the constraints that both schemas have to a record, which may be nil.
func Inherit(record *Baseline, source, target Schema) *Baseline {
	if record == nil {
		record = NewBaseline(Schema{}, Schema{})
	}
	for _, p := range target.of(constraintKinds...) {
		isRenamed := p.Kind != kindNotNull && source.hasEqual(p)
		if p.definition != "" && (source.defines(p.Key) || isRenamed) {
			record.advance(p.Key, target, target)
		}
	}
	return record
}

func (s Schema) defines(key Key) bool { return s.byKey[key] != nil && s.byKey[key].definition != "" }

// inherits reports whether a record has a constraint, also under a former name of its table.
func (b *Baseline) inherits(key Key, target Schema) bool {
	if b == nil {
		return false
	}
	for was := range b.parts {
		isNamesake := was.Kind == key.Kind && was.Name == key.Name
		if was == key || isNamesake && !target.hasTable(was.Table) {
			return true
		}
	}
	return false
}

// InheritsCheck reports whether a record has a PostgreSQL check of a name, in any table.
func (b *Baseline) InheritsCheck(name string) bool {
	for key := range b.parts {
		if key.Kind == kindCheck && strings.HasSuffix("."+key.Name, "."+name) {
			return true
		}
	}
	return false
}

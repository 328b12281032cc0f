// Package migration carries the schema changes that a database's log lacks to a copy in the same
// engine.
//
// The sink follows tables and columns in the order of the rows. All other objects are parts, which
// this package reads from both catalogs. Making the target equal to the source would destroy the
// objects that only the target has. So a Baseline records both schemas at the cut-over, and only
// the source's later changes are merged into the target. No DROP cascades.
package migration

import (
	"regexp"
	"slices"
	"strings"
)

// Kind is the class of a part. Baselines store its values, and the catalog queries return them.
type Kind string

const (
	kindSchema    Kind = "schema"
	kindExtension Kind = "extension"
	kindEnum      Kind = "enum"
	kindType      Kind = "type"
	kindAttribute Kind = "attribute"
	kindRoutine   Kind = "routine"
	kindSequence  Kind = "sequence"
	// kindTable has the partitioning of a table.
	kindTable       Kind = "table"
	kindPartition   Kind = "partition"
	kindOptions     Kind = "options"
	kindColumn      Kind = "column"
	kindCollation   Kind = "collation"
	kindExpression  Kind = "expression"
	kindColumnOrder Kind = "column order"
	kindNotNull     Kind = "not null"
	// kindSetting is a property that each object of its class has, such as a column's default.
	kindSetting     Kind = "setting"
	kindPrimaryKey  Kind = "primary key"
	kindUnique      Kind = "unique index"
	kindIndex       Kind = "index"
	kindIndexOrder  Kind = "index order"
	kindCheck       Kind = "check"
	kindForeignKey  Kind = "foreign key"
	kindView        Kind = "view"
	kindPolicy      Kind = "policy"
	kindParameter   Kind = "parameter"
	kindRowSecurity Kind = "row security"
	// kindTrigger includes rules and events.
	kindTrigger Kind = "trigger"
	kindComment Kind = "comment"
)

var (
	// creationOrder suits most dependencies. Further rounds resolve the others.
	creationOrder = []Kind{
		kindSchema, kindExtension, kindEnum, kindType, kindAttribute, kindRoutine, kindOptions, kindColumn, kindExpression,
		kindColumnOrder, kindTable, kindPartition, kindSequence, kindNotNull, kindSetting, kindPrimaryKey, kindUnique,
		kindIndex, kindIndexOrder, kindCheck, kindForeignKey, kindView, kindPolicy, kindTrigger, kindRowSecurity,
		kindParameter, kindComment,
	}
	// earlyDrops make way for other parts. The parts in lateDrops are in use until those have changed.
	earlyDrops = []Kind{
		kindComment, kindTrigger, kindPolicy, kindView, kindForeignKey, kindCheck, kindIndex, kindUnique, kindPrimaryKey,
	}
	lateDrops = []Kind{kindParameter, kindSequence, kindRoutine, kindType, kindEnum, kindExtension, kindSchema}
	// properties exist as long as their table, column or type does.
	properties = []Kind{
		kindTable, kindOptions, kindColumn, kindCollation, kindExpression, kindColumnOrder, kindNotNull, kindSetting,
		kindIndexOrder, kindRowSecurity,
	}
)

// Key identifies a part in both databases.
type Key struct {
	Kind Kind `json:"kind"`
	// Table is the target's table as schema.name. It is empty for a part outside the tables.
	Table string `json:"table,omitempty"`
	Name  string `json:"name,omitempty"`
}

// Label returns the name of a part for users.
func (k Key) Label() string { return strings.Trim(k.Table+"."+k.Name, ".") }

// Part is an object, or a property of one.
type Part struct {
	Key
	Schema string
	// definition changes with the part's meaning, but not with its name or that of its table.
	definition string
	// create, alter and drop are statements. alter gives an existing part the definition, and may be
	// empty.
	create, alter, drop string
	// rename is completed by the identifier of another part.
	rename, identifier string
	// object is the quoted table of the part, or else its own kind and name as in ALTER.
	object string
	// access restores the owner and the grants of a view or routine.
	access string
	// catalogID has the OIDs of PostgreSQL's catalog and of the object.
	catalogID string
}

// Schema has the parts of a database, in the order of their creation.
type Schema struct {
	byKind  map[Kind][]*Part
	byTable map[string][]*Part
	byKey   map[Key]*Part
}

// NewSchema returns the parts that pass a test.
func NewSchema(parts []*Part, keep func(*Part) bool) Schema {
	s := Schema{map[Kind][]*Part{}, map[string][]*Part{}, map[Key]*Part{}}
	for _, p := range parts {
		if keep(p) {
			s.byKind[p.Kind], s.byKey[p.Key] = append(s.byKind[p.Kind], p), p
			s.byTable[p.Table] = append(s.byTable[p.Table], p)
		}
	}
	return s
}

func (s Schema) of(kinds ...Kind) (list []*Part) {
	for _, kind := range kinds {
		list = append(list, s.byKind[kind]...)
	}
	return list
}

func (s Schema) in(table string, kinds ...Kind) []*Part {
	return slices.DeleteFunc(slices.Clone(s.byTable[table]), func(p *Part) bool { return !slices.Contains(kinds, p.Kind) })
}

func (s Schema) hasTable(table string) bool {
	return s.byKey[Key{Kind: kindTable, Table: table}] != nil
}

// hasEqual reports whether the schema has a part's definition, under any name.
func (s Schema) hasEqual(p *Part) bool {
	return slices.ContainsFunc(s.in(p.Table, p.Kind), func(o *Part) bool { return o.definition == p.definition })
}

// Tables returns the tables among some parts, as schema.name, with their schemas.
func Tables(parts []*Part) map[string]string {
	tables := map[string]string{}
	for _, p := range parts {
		if p.Kind == kindTable {
			tables[p.Table] = p.Schema
		}
	}
	return tables
}

// mentions reports whether SQL has a name as a whole word.
func mentions(sql, name string) bool {
	if !strings.Contains(sql, name) {
		return false
	}
	found, err := regexp.MatchString(`(^|\W)`+regexp.QuoteMeta(name)+`($|\W)`, sql)
	return found || err != nil
}

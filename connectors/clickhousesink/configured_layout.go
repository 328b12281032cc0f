package clickhousesink

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
)

// This file gives tables the types, the order and the partitions that a user has chosen.

const (
	// typeComment marks a column whose type the sink would not choose by itself.
	typeComment = "Millrace has set this type from its config"
	// arrangedComment ends ownComment in a table with an order or partitions from the config.
	arrangedComment = ", as its config says"
	// keyIndex lets the server skip rows when the sink looks for keys in a table with another order.
	keyIndex    = "millrace_key"
	nullableKey = "allow_nullable_key = 1"
)

var (
	typeLayers   = regexp.MustCompile(`^((?:Array\(|Nullable\(|LowCardinality\()*)(.*?)$`)
	writableType = regexp.MustCompile(`^(U?Int(8|16|32|64|128|256)|Float(32|64)|Bool|String|UUID|IPv[46]|Date(32)?|` +
		`FixedString\(\d{1,4}\)|Decimal\(\d+, \d+\)|DateTime(\('[^']+'\))?|DateTime64\(\d(, '[^']+')?\))$`)
)

// parseChoice returns a user's type as the server prints it. It takes null unless it is for a key.
func parseChoice(text string, inKey bool) (string, error) {
	m := typeLayers.FindStringSubmatch(strings.NewReplacer(" ", "", ",", ", ").Replace(text))
	if m == nil {
		m = make([]string, 3)
	}
	typ, closed := strings.CutSuffix(m[2], strings.Repeat(")", strings.Count(m[1], "(")))
	depth, dictionary := strings.Count(m[1], "Array("), strings.Contains(m[1], "LowCardinality(")
	if !closed || !writableType.MatchString(typ) || dictionary && (typ != "String" || depth > 0) {
		return "", fmt.Errorf("the sink cannot create columns of type %s: use a type such as UInt32, Float64, "+
			"Decimal(18, 2), Bool, String, LowCardinality(String), FixedString(2), Date32, DateTime64(3), UUID, IPv6 or "+
			"Array(String)", text)
	}
	if dictionary {
		typ = "LowCardinality(String)"
	}
	if !inKey {
		typ = nullable(typ)
	}
	return strings.Repeat("Array(", depth) + typ + strings.Repeat(")", depth), nil
}

func checkChoice(text string) error {
	_, err := parseChoice(text, false)
	return err
}

// partitionFunctions has the server's function for each of the config's.
var partitionFunctions = map[string]string{"year": "toYear", "month": "toYYYYMM", "day": "toYYYYMMDD"}

// arrange gives a blueprint an arrangement of its columns. It leaves out a part that does not suit
// their types, and returns why.
//
// The order ends with the key, so that it tells all rows apart. It also has the partition's column,
// so that a row and its delete in another partition never replace each other.
func (b *blueprint) arrange(a tables.Arrangement) (err error) {
	b.order, b.partition, b.partitionFunction = nil, nil, ""
	add := func(columns ...*plannedColumn) {
		for _, c := range columns {
			if !slices.Contains(b.order, c) {
				b.order = append(b.order, c)
			}
		}
	}
	for _, name := range a.Order {
		c := b.column(name)
		if typ := parseType(c.typ); typ.nested() || typ.kind == kindOther {
			b.order, err = nil, fmt.Errorf("the sink cannot sort by column %s of type %s", name, c.typ)
			break
		}
		add(c)
	}
	if c := b.column(a.Partition.Column); c != nil {
		typ, function := parseType(c.typ), partitionFunctions[a.Partition.Function]
		isTime := typ.kind == kindDate || typ.kind == kindDateTime || typ.kind == kindDateTime64
		if function != "" && !isTime || typ.nested() || typ.kind == kindFloat || typ.kind == kindOther {
			err = fmt.Errorf("the partition %s does not suit the column's type %s", a.Partition, c.typ)
		} else {
			b.partition, b.partitionFunction = c, function
		}
	}
	if len(b.order) > 0 || b.partition != nil {
		add(b.key...)
	}
	if b.partition != nil {
		add(b.partition)
	}
	return err
}

// partitionSQL returns the clause PARTITION BY behind a space, or "".
func (b *blueprint) partitionSQL() string {
	switch {
	case b.partition == nil:
		return ""
	case b.partitionFunction == "":
		return " PARTITION BY " + quote(b.partition.name)
	}
	return " PARTITION BY " + b.partitionFunction + "(" + quote(b.partition.name) + ")"
}

// layoutSQL returns the order and the partitions as a part of the table's comment.
func (b *blueprint) layoutSQL() string {
	order := strings.Join(b.keySQL(), ", ")
	if len(b.order) == 0 {
		return order
	}
	return order + b.partitionSQL() + arrangedComment
}

var partitionCall = regexp.MustCompile(`^(\w+)\((.*)\)$`)

// readArrangement separates the key of a table with arrangedComment from its order.
func (b *blueprint) readArrangement(partitionKey string) {
	if slices.Contains(b.key, nil) {
		return
	}
	b.order = b.key
	b.key = slices.DeleteFunc(slices.Clone(b.order), func(c *plannedColumn) bool { return parseType(c.typ).nullable })
	if m := partitionCall.FindStringSubmatch(partitionKey); m != nil {
		b.partitionFunction, partitionKey = m[1], m[2]
	}
	name, _ := unquote([]byte(partitionKey))
	b.partition = b.column(string(name))
	b.indexes = slices.DeleteFunc(b.indexes, func(x skipIndex) bool { return x.name == keyIndex })
}

package convert

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/jsonscan"
	"github.com/millrace/millrace/internal/format/value"
)

// canalRules is the member "rules" of a Canal message. Steps need it to compare values as the
// source does, because mysqlType lacks these rules. It is in each message, because a retry or a replay can
// begin at any one. Later releases read it: only add fields.
type canalRules struct {
	Dialect record.Dialect `json:"dialect,omitempty"`
	Zone    string         `json:"zone,omitempty"`
	// Collation is that of all columns with texts, except those in Collations.
	Collation  string            `json:"collation,omitempty"`
	Collations map[string]string `json:"collations,omitempty"`
	// Labels has the members of PostgreSQL's enums in their order.
	Labels map[string][]string `json:"labels,omitempty"`
	// HasEnumNames means that ENUM and SET values are names, although some look like numbers.
	HasEnumNames bool `json:"enumNames,omitempty"`
}

const rulesPrefix = `"rules":`

// EnumNamesMember is the first member of a message whose ENUM and SET values are names.
const EnumNamesMember = rulesPrefix + `{"enumNames":true},`

// hasTexts reports whether a reader takes a declaration for one with a collation.
func hasTexts(declaration string) bool {
	c := record.ParseCanalType(declaration)
	t := value.TypeOf(value.Source{}, &c)
	return t.Kind == value.Text || t.Kind == value.Array && t.Item.Kind == value.Text
}

// renderRules returns the member with its comma, or nil for a table without rules.
func renderRules(t *record.Table) []byte {
	if t.Dialect == "" {
		return nil
	}
	rules := canalRules{Dialect: t.Dialect, Zone: t.Zone, Collations: map[string]string{}, Labels: map[string][]string{}}
	counts := map[string]int{}
	for i := range t.Columns {
		c := &t.Columns[i]
		if hasTexts(c.Type) {
			rules.Collations[c.Name] = c.Collation
			counts[c.Collation]++
			if counts[c.Collation] > counts[rules.Collation] {
				rules.Collation = c.Collation
			}
		}
		if c.Items != nil {
			c = c.Items
		}
		if len(c.Values) > 0 && c.Family != record.FamilyEnum && c.Family != record.FamilySet {
			rules.Labels[t.Columns[i].Name] = c.Values
		}
	}
	for name, collation := range rules.Collations {
		if collation == rules.Collation {
			delete(rules.Collations, name)
		}
	}
	text, _ := json.Marshal(rules) // it has only texts
	return slices.Concat([]byte(rulesPrefix), text, []byte(","))
}

// valueOfRules returns the value of a result of renderRules.
func valueOfRules(member []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimPrefix(member, []byte(rulesPrefix)), []byte(","))
}

// readRules is the inverse of renderRules. raw may be empty.
func (d *Decoder) readRules(t *record.Table, raw json.RawMessage) error {
	if len(raw) == 0 {
		return nil
	}
	var rules canalRules
	if err := json.Unmarshal(raw, &rules); err != nil {
		return fmt.Errorf(`the field "rules" of table %s.%s is invalid: %w`, t.Database, t.Name, err)
	}
	t.Dialect, t.Zone = rules.Dialect, rules.Zone
	for i := range t.Columns {
		c := &t.Columns[i]
		if own, ok := rules.Collations[c.Name]; ok {
			c.Collation = own
		} else if rules.Collation != "" && hasTexts(c.Type) {
			c.Collation = rules.Collation
		}
		if rules.HasEnumNames && len(c.Values) > 0 {
			if d.namedEnums == nil || len(d.namedEnums) >= maxTables {
				d.namedEnums = map[*string]bool{}
				clear(d.tables) // their columns have lost their marks
			}
			d.namedEnums[&c.Values[0]] = true
		}
		if labels := rules.Labels[c.Name]; labels != nil && c.Items != nil {
			c.Items.Values = labels
		} else if labels != nil {
			c.Values = labels
		}
	}
	return nil
}

// hasEnumNames reports whether the values of an ENUM or SET are names. The copies of a column share
// its list of members, so that list identifies it.
func (d *Decoder) hasEnumNames(c *record.Column) bool {
	return d.s.canal.enumNames || len(c.Values) > 0 && d.namedEnums[&c.Values[0]]
}

// WithoutRules returns a Canal message without its member "rules", which only steps need. It returns
// any other value as it is.
func WithoutRules(message []byte) []byte {
	s := jsonscan.Scanner{JSON: message}
	if !bytes.Contains(message, []byte(`"dialect"`)) || !s.Take('{') {
		return message
	}
	for from := s.At; ; from = s.At {
		name, ok := s.Member()
		raw := s.Value()
		isLast := !s.Take(',')
		switch {
		case !ok || raw == nil:
			return message
		case string(name) == "rules" && bytes.Contains(message, []byte(`"mysqlType"`)):
			if isLast && message[from-1] == ',' {
				from--
			}
			return slices.Concat(message[:from], message[s.At:])
		case isLast:
			return message
		}
	}
}

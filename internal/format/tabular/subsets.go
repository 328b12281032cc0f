package tabular

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// A small part of a delivery can be most of a filtered copy (I10). So the ledger notes the filters
// that each row passes. If a copy may lose many rows, its sink skips the deletes, and counts the rows
// in a limited reload. All other sinks get the deletes, and skip that reload. The source cannot
// repeat a function, so the sinks behind one get the number of the deletes first, and judge it.

// Subset describes the rows that pass a filter on their way to a copy.
type Subset struct {
	Sink string `json:"sink"`
	// Mappings are the steps before the filter, followed by the filter.
	Mappings []Mapping `json:"mappings"`
	// Estimated means that the source cannot repeat some of these steps, such as a function.
	Estimated bool `json:"estimated,omitempty"`
	// Judge says who decides whether the copy loses too many rows.
	Judge Judge `json:"judge,omitempty"`
}

// Judge is the way in which the loss of a Subset is found.
type Judge string

const (
	// JudgeBySource counts the rows that pass the mappings.
	JudgeBySource Judge = ""
	// JudgeBySink announces that count as a connectors.Shortfall, because the copy may have fewer rows.
	JudgeBySink Judge = "sink"
	// JudgeByReload reloads the copy for any missing row, because one delete can remove many results.
	JudgeByReload Judge = "reload"
)

// Mapping is the expression of a step. Tables is as in Use.
type Mapping struct {
	Tables string `json:"tables,omitempty"`
	Text   string `json:"text"`
}

// RowTest reports whether a row passes a chain of mappings.
type RowTest = func(*record.Table, record.Row) bool

// subsetsMax is the number of subsets that fit into an entry's flags.
const subsetsMax = 60

// memberships has a bit for each subset that contains a row.
type memberships uint64

// subsetCounts has the number of some rows in each subset.
type subsetCounts [subsetsMax]int64

func (c *subsetCounts) add(in memberships) {
	for i := 0; in != 0 && i < subsetsMax; i, in = i+1, in>>1 {
		c[i] += int64(in & 1)
	}
}

// subsets has the filters of a table's copies.
type subsets struct {
	list  []Subset
	tests []RowTest
	// version changes with the meaning of memberships.
	version uint32
}

// newSubsets selects the subsets of a table. newTest may be nil.
func newSubsets(uses []Use, table string, newTest func(mappings []string) RowTest) (s subsets) {
	var chains [][]string
	for _, u := range uses {
		if u.Subset == nil || !matches(u.tables, table) {
			continue
		}
		var chain []string
		for _, m := range u.Subset.Mappings {
			if tables, err := compile(m.Tables); err == nil && matches(tables, table) {
				chain = append(chain, m.Text)
			}
		}
		s.list = append(s.list, *u.Subset)
		if newTest != nil && len(s.tests) < subsetsMax {
			s.tests, chains = append(s.tests, newTest(chain)), append(chains, chain)
		}
	}
	if len(chains) > 0 {
		text, _ := json.Marshal(chains) // texts always encode
		s.version = uint32(xxh3.Hash(text))
	}
	return s
}

func (s subsets) membershipsOf(t *record.Table, row record.Row) (in memberships) {
	for i, passes := range s.tests {
		if passes(t, row) {
			in |= 1 << i
		}
	}
	return in
}

// endangered returns the sinks whose copies may lose too many rows. version is that of the missing
// rows' memberships.
func (s subsets) endangered(c census, version uint32) string {
	return s.sinks(func(i int) bool {
		if i >= len(s.tests) || version != s.version || s.list[i].Judge == JudgeByReload {
			return true
		}
		// No row passes a filter that reads a function's new column.
		isUnreliable := s.list[i].Estimated && (c.missing > guard.FewRows || c.presentIn[i] == 0)
		return isUnreliable || guard.DeletesMuch(c.missingIn[i], c.missingIn[i]+c.presentIn[i])
	})
}

// shortfall returns the announcement for the sinks that judge their loss, or nil. It leaves out the
// excepted sinks, which get a reload. version is as for endangered.
func (s subsets) shortfall(c census, version uint32, excepted string) *connectors.Shortfall {
	rows := map[string]int64{}
	for _, subset := range s.list {
		if subset.Judge == JudgeBySink && !slices.Contains(strings.Split(excepted, ","), subset.Sink) {
			rows[subset.Sink] = c.missing
		}
	}
	for i, subset := range s.list[:len(s.tests)] {
		if !subset.Estimated && version == s.version {
			rows[subset.Sink] = min(rows[subset.Sink], c.missingIn[i])
		}
	}
	maps.DeleteFunc(rows, func(_ string, n int64) bool { return n == 0 })
	if len(rows) == 0 {
		return nil
	}
	return &connectors.Shortfall{RowsMax: rows, Of: c.missing + c.present}
}

// sinks returns the sinks of the selected subsets that may cause a reload, separated by commas.
func (s subsets) sinks(selects func(index int) bool) string {
	var names []string
	for i, subset := range s.list {
		if subset.Judge != JudgeBySink && selects(i) && !slices.Contains(names, subset.Sink) {
			names = append(names, subset.Sink)
		}
	}
	return strings.Join(names, ",")
}

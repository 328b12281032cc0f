package postgrescdc

import (
	"slices"

	"github.com/millrace/millrace/connectors"
)

// The log lists a table's columns in the order of their numbers, but without the numbers. A change lies between the
// last description and the present catalog. If no column was dropped between these two, the order alone gives the
// numbers. Otherwise names decide. A wrong guess leads to a later description that renames a column, or both drops and
// adds one, or it skips a number. Each of these reloads the table.

// candidate is a column number that a relation of the log may have.
type candidate struct {
	// described is the column's name in the last description, and present that in the catalog. Both may be empty.
	described, present string
	// old means that the column was added before the last description.
	old bool
	// optional means that the log may lack the column although it exists.
	optional bool
}

// implausible is the cost of a choice that only a publication's column list or a filter explains.
const implausible = 1000

func (c *candidate) matchCost(name string) int {
	switch {
	case name == c.described || name == c.present:
		return 0
	case c.optional, c.old && c.described == "" && c.present == "":
		return implausible
	case c.present != "":
		return 1
	default:
		return 2
	}
}

// skipCost is the cost of a column that the log lacks. last means that the log has no later column either.
func (c *candidate) skipCost(last bool) int {
	if c.present == "" || c.optional || last && !c.old {
		return 0
	}
	return implausible
}

// align returns the most plausible numbers of the log's columns. candidates[i] has the number i+1, and there are at
// least as many candidates as names.
func align(names []string, candidates []candidate) []int {
	spare := len(candidates) - len(names)
	// cost[i][j] is the lowest cost of names[i:] after j skipped candidates.
	cost := make([][]int, len(names)+1)
	match := func(i, j int) int { return candidates[i+j].matchCost(names[i]) + cost[i+1][j] }
	skip := func(i, j int) int { return candidates[i+j].skipCost(i == len(names)) + cost[i][j+1] }
	for i := len(names); i >= 0; i-- {
		cost[i] = make([]int, spare+1)
		for j := spare; j >= 0; j-- {
			switch {
			case i < len(names) && j < spare:
				cost[i][j] = min(match(i, j), skip(i, j))
			case i < len(names):
				cost[i][j] = match(i, j)
			case j < spare:
				cost[i][j] = skip(i, j)
			}
		}
	}
	numbers, j := make([]int, len(names)), 0
	for i := range names {
		for cost[i][j] != match(i, j) {
			j++
		}
		numbers[i] = i + j + 1
	}
	return numbers
}

// numberColumns returns the numbers of a shape's columns. described are those of the last description, and last is the
// highest number of all descriptions. cat is nil for a dropped table.
func numberColumns(sh *shape, cat *catalogTable, described []connectors.ColumnDefinition, last int) []int {
	names := make([]string, len(sh.columns)-sh.computed)
	for i := range names {
		names[i] = sh.columns[i].col.Name
	}
	if cat == nil {
		cat = &catalogTable{lastNumber: last + len(names)}
	}
	candidates := make([]candidate, max(cat.lastNumber, last, len(names)))
	for i := range last {
		candidates[i].old = true
	}
	for _, c := range described {
		candidates[c.ID-1].described = c.Name
	}
	for i, number := range cat.numbers {
		candidates[number-1].present, candidates[number-1].optional = cat.columns[i].Name, cat.columns[i].Generated
	}
	numbers := align(names, candidates)
	for i := len(names); i < len(sh.columns); i++ {
		at := slices.IndexFunc(candidates, func(c candidate) bool { return c.present == sh.columns[i].col.Name })
		numbers = append(numbers, at+1)
	}
	return numbers
}

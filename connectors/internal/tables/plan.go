package tables

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Verdict says how a column of the target suits a column of the source.
type Verdict uint8

// The verdicts of a type comparison.
const (
	// Fits means that the column needs no change. It holds all values, or the sink checks each value and fails the
	// record of one that it would have to cut or round.
	Fits Verdict = iota
	// Widens means that another type holds the values of both columns. If the policy forbids the change, the column
	// stays, and the sink must check each value.
	Widens
	// Cannot means that the column does not take the source's values, and the target cannot change it.
	Cannot
)

// Target describes an existing table to the planner. T is the sink's representation of a column type.
type Target[T any] struct {
	// Name is the table's name, for errors.
	Name string
	// Columns are the names of the table's columns.
	Columns []string
	// FoldsCase is true if the table cannot have two columns whose names differ only in case.
	FoldsCase bool
	// TypeOf returns the type of a new column for c. inKey is true for a column of the source's key.
	TypeOf func(c *record.Column, inKey bool) (T, error)
	// Compare compares Columns[at] with c, for which TypeOf has returned want. With Widens it returns the new type.
	Compare func(at int, c *record.Column, want T) (Verdict, T)
}

// Action is the planner's decision on one column of the source.
type Action uint8

// The actions.
const (
	// Keep writes the values to the existing column.
	Keep Action = iota
	// Add creates the column.
	Add
	// Widen changes the type of the existing column.
	Widen
	// LeaveOut writes the rows without the column.
	LeaveOut
	// Refuse writes no rows until the user has changed the table or the config.
	Refuse
)

// Step is the plan for one column of the source.
type Step[T any] struct {
	Action Action
	Column *record.Column
	// At is the index in Target.Columns with Keep and Widen. It is -1 with Add and LeaveOut.
	At int
	// Type is the new type with Add and Widen.
	Type T
	// Reason explains LeaveOut and Refuse. It is nil if the column is left out because it has had only nulls.
	Reason error
}

// Steps has a step for each column of the source, in the same order.
type Steps[T any] []Step[T]

// Err returns the reason of the first refusal as a *TableError, or nil. A sink checks it before it changes the table.
func (s Steps[T]) Err() error {
	for i := range s {
		if s[i].Action == Refuse {
			return s[i].Reason
		}
	}
	return nil
}

// Changes reports whether a step adds or widens a column.
func (s Steps[T]) Changes() bool {
	return slices.ContainsFunc(s, func(s Step[T]) bool { return s.Action == Add || s.Action == Widen })
}

// Plan decides for each column of src how the target gets its values. It does no I/O and needs no row. A sink applies
// the steps, reads the table again and plans again, until the plan has no changes. For a target without columns, the
// Add steps of a policy with Evolve are the columns of a new table.
//
// A column of the source's key is never left out. The planner does not know the target's key: the sink checks it.
func Plan[T any](src *record.Table, tgt Target[T], policy Policy) Steps[T] {
	steps := make(Steps[T], len(src.Columns))
	for i, at := range Match(src, tgt.Columns) {
		s, inKey := &steps[i], slices.Contains(src.Key, i)
		s.Column, s.At = &src.Columns[i], at
		var err error
		switch twin := tgt.twinOf(src, steps[:i], s); {
		case at < 0 && s.Column.Untyped && !inKey:
			s.Action = LeaveOut // it is added with its first value
		case twin != "":
			err = fmt.Errorf("table %s cannot tell the source's columns %q and %q apart, which differ only in case: "+
				"rename or exclude one of them", tgt.Name, twin, s.Column.Name)
		case at < 0:
			err = tgt.add(s, inKey, policy)
		default:
			err = tgt.compare(s, inKey, policy)
		}
		if err == nil {
			continue
		}
		if s.Action, s.Reason = Refuse, OfTable(tgt.Name, err); policy.LeaveOut && !inKey {
			s.Action, s.At = LeaveOut, -1
		}
	}
	return steps
}

// twinOf returns the name of another source column that a missing column cannot be told apart from, or "".
func (tgt *Target[T]) twinOf(src *record.Table, before Steps[T], s *Step[T]) string {
	if s.At >= 0 {
		return ""
	}
	name := s.Column.Name
	similar := slices.IndexFunc(tgt.Columns, func(n string) bool { return strings.EqualFold(n, name) })
	for i := range src.Columns {
		other := &src.Columns[i]
		if other == s.Column || !strings.EqualFold(other.Name, name) {
			continue
		}
		// Either of the two may have filled a column that has the exact name of neither.
		unclear := similar >= 0 && !hasColumn(src, tgt.Columns[similar])
		if unclear || tgt.FoldsCase && (similar >= 0 || i < len(before) && before[i].Action == Add) {
			return other.Name
		}
	}
	return ""
}

func (tgt *Target[T]) add(s *Step[T], inKey bool, policy Policy) (err error) {
	if !policy.Evolve {
		return WithEvolutionAdvice(fmt.Errorf("table %s lacks column %q of the source (%s): add it", tgt.Name,
			s.Column.Name, s.Column.Type))
	}
	s.Action = Add
	s.Type, err = tgt.TypeOf(s.Column, inKey)
	return err
}

func (tgt *Target[T]) compare(s *Step[T], inKey bool, policy Policy) error {
	c := s.Column
	if c.Untyped || c.Guessed && c.Least == "" {
		return nil // the type says nothing about the values
	}
	if c.Guessed { // the column is too narrow only if even the narrowest possible type does not fit
		least := record.ParseMySQLType(c.Least)
		least.Name, least.Guessed = c.Name, true
		if verdict, _ := tgt.verdict(s.At, &least, false); verdict != Widens {
			return nil
		}
	}
	switch verdict, wide := tgt.verdict(s.At, c, inKey); {
	case verdict == Widens && policy.Evolve:
		s.Action, s.Type = Widen, wide
	case verdict == Cannot && !c.Guessed:
		return fmt.Errorf("column %q of table %s cannot hold the source's type %s, and the sink cannot change it: %w",
			tgt.Columns[s.At], tgt.Name, c.Type, errChangeType)
	}
	return nil
}

var errChangeType = errors.New("change the column's type yourself, or write to another table")

// verdict compares a column. A type that the sink cannot create fits: the user has made the column for it.
func (tgt *Target[T]) verdict(at int, c *record.Column, inKey bool) (Verdict, T) {
	want, err := tgt.TypeOf(c, inKey)
	if err != nil {
		return Fits, want
	}
	return tgt.Compare(at, c, want)
}

// Match returns for each column of src its index in columns, or -1. A name matches exactly. Otherwise it matches in
// another case, if no other column of the source competes for that column. No two columns get the same index.
func Match(src *record.Table, columns []string) []int {
	places := make([]int, len(src.Columns))
	for i := range src.Columns {
		name := src.Columns[i].Name
		if places[i] = slices.Index(columns, name); places[i] >= 0 {
			continue
		}
		competes := func(o record.Column) bool {
			return o.Name != name && strings.EqualFold(o.Name, name) && !slices.Contains(columns, o.Name)
		}
		if !slices.ContainsFunc(src.Columns, competes) {
			places[i] = slices.IndexFunc(columns, func(n string) bool {
				return strings.EqualFold(n, name) && !hasColumn(src, n)
			})
		}
	}
	return places
}

func hasColumn(src *record.Table, name string) bool {
	return slices.ContainsFunc(src.Columns, func(c record.Column) bool { return c.Name == name })
}

package change

import (
	"errors"
	"slices"
)

// A step's results say where a row belongs now. Whatever else the step has made of the row before
// is stale, and must leave the copies. This file decides that for mappings and functions alike.

// Output is a result with its topic, which is empty unless the step has chosen one.
type Output struct {
	Result
	Topic string
}

func (o *Output) isSameRow(other *Output) bool {
	return o.Topic == other.Topic && o.Table == other.Table && o.Row.HasKeyOf(other.Row, o.Key)
}

// Answer is a step's answer to one change, with what is known of its earlier answers for that row.
type Answer struct {
	Change  *Change
	Outputs []Output
	// Ignored means that the step leaves out only this change, and does not judge the row.
	Ignored bool
	// Places are where the step has put rows of the change's table.
	Places []Place
	// Former has the outputs of the row before the change, if IsFormerKnown.
	Former        []Output
	IsFormerKnown bool
}

// ErrFormerKeyUnknown is the error of Stale if a dropped row may be in a copy under another key.
var ErrFormerKeyUnknown = errors.New("the step changes this table's key, so the key of the dropped row in the " +
	"copies is unknown")

// Stale returns the deletes of the rows that an answer leaves stale. They have only their keys, and
// may name rows that no copy has. A key of the input reaches only the places that get it unchanged,
// so no delete bypasses a mask.
func (a *Answer) Stale() (deletes []Output, _ error) {
	c := a.Change
	if a.Ignored || c.Op == Insert || len(c.Key) == 0 {
		return nil, nil
	}
	if c.Op == Delete && len(c.Old().Unknown) == 0 { // the step has seen the whole row, and so has decided
		return nil, nil
	}
	add := func(o Output) {
		isHandled := func(other Output) bool { return o.isSameRow(&other) }
		if !slices.ContainsFunc(a.Outputs, isHandled) && !slices.ContainsFunc(deletes, isHandled) {
			o.Op, o.Row = Delete, o.Row.Only(o.Key)
			deletes = append(deletes, o)
		}
	}
	for _, o := range a.Former {
		if a.ownsFormer(&o) && !a.appendsBeside(&o) {
			add(o)
		}
	}
	if a.IsFormerKnown && len(a.Outputs) > 0 {
		return deletes, nil
	}
	// A dropped row is removed even if its old row is dropped too: an earlier version may have
	// passed it.
	for _, place := range a.Places {
		isOwn := place.Topic == "" && place.Table == c.Table.Name
		switch {
		case !place.Rekeyed:
			add(Output{Op: Delete, Table: place.Table, Key: c.Key, Row: c.Row, Topic: place.Topic})
		case isOwn && len(a.Outputs) == 0 && !a.IsFormerKnown:
			return nil, ErrFormerKeyUnknown
		}
	}
	return deletes, nil
}

// appendsBeside reports whether the answer adds an entry to the table of a former output. That
// table then has the row's versions, and the former one stays.
func (a *Answer) appendsBeside(former *Output) bool {
	isEntry := func(o Output) bool { return o.Op == Insert && o.Topic == former.Topic && o.Table == former.Table }
	return former.Table != a.Change.Table.Name && len(a.Outputs) > 1 && slices.ContainsFunc(a.Outputs, isEntry)
}

// ownsFormer reports whether a former output belongs to the changed row alone. A further row in
// another table, such as an order's customer, may also be the output of other rows.
func (a *Answer) ownsFormer(o *Output) bool {
	isNull := func(name string) bool { return o.Row.Get(name).GetType() == Null }
	if len(o.Key) == 0 || slices.ContainsFunc(o.Key, isNull) {
		return false
	}
	lacks := func(name string) bool {
		value := keyText(a.Change.Row.Get(name))
		return !slices.ContainsFunc(o.Key, func(own string) bool { return keyText(o.Row.Get(own)) == value })
	}
	return len(a.Former) == 1 || o.Table == a.Change.Table.Name || !slices.ContainsFunc(a.Change.Key, lacks)
}

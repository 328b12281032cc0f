package change

import "slices"

// OrderKeys returns texts that the changes of one table share if they must stay in order. These are
// each row's key, and its old and new values in the columns orderBy. All rows without either have
// the same text.
//
// known is false if a change lacks values of orderBy that its row may have, as a delete does whose
// source logs only keys. Such a change must keep its place among all others.
func (m Message) OrderKeys(orderBy []string) (keys []string, known bool) {
	for i := range m.Changes {
		c, before := &m.Changes[i], len(keys)
		if len(c.Key) > 0 {
			keys = append(keys, c.Row.KeyText(sorted(c.Key)))
		}
		switch {
		case len(orderBy) == 0:
		case c.Row.Missing(orderBy) == "":
			keys = append(keys, "\x00"+c.Row.KeyText(orderBy))
			if c.Before.Missing(orderBy) == "" {
				keys = append(keys, "\x00"+c.Before.KeyText(orderBy))
			}
		case c.Op == Delete:
			return nil, false
		}
		if len(keys) == before {
			keys = append(keys, "")
		}
	}
	return slices.Compact(keys), true
}

// sorted is needed because tombstones and the results of steps do not tell the order of a key's columns.
func sorted(names []string) []string {
	if slices.IsSorted(names) {
		return names
	}
	return slices.Sorted(slices.Values(names))
}

package mysql

import (
	"strconv"
	"sync"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// AheadBytes bounds the text of one statement's rows. It is below the max_allowed_packet of servers. The driver takes
// larger statements, because it can send their values apart.
const AheadBytes = 768 << 10

// valuesAhead writes the rows of the next INSERT as text while the server runs the current one. Otherwise the server
// would wait for that work. Rows without such a text go through the driver, which also finds their errors.
type valuesAhead struct {
	current, next *values
	writing       sync.WaitGroup
}

// values are the rows of one INSERT.
type values struct {
	list []sqldb.Change
	done chan struct{}
	text []byte // set before done is closed; nil: the rows are too large, or a value is invalid
}

// Expect implements sqldb.Expecter.
func (a *valuesAhead) Expect(do sqldb.Action, list []sqldb.Change) {
	if do != sqldb.DoInsert && do != sqldb.DoUpsert {
		return
	}
	v := &values{list: list, done: make(chan struct{})}
	a.current, a.next = a.next, v
	a.writing.Go(func() {
		defer close(v.done)
		defer func() { _ = recover() }() // here a panic would end the node; the task's own goroutine meets it again
		v.text = valuesText(list)
	})
}

// valuesOf waits for the text of exactly these rows; nil: there is none.
func (a *valuesAhead) valuesOf(list []sqldb.Change) []byte {
	for _, v := range [...]*values{a.current, a.next} {
		if v != nil && len(v.list) == len(list) && &v.list[0] == &list[0] {
			<-v.done
			return v.text
		}
	}
	return nil
}

func valuesText(list []sqldb.Change) []byte {
	var b []byte
	for i := range list {
		c := &list[i]
		b = append(b, '(')
		for _, f := range c.Shape.Fields {
			if len(b)+len(c.Row[f.At].B) > AheadBytes {
				return nil
			}
			value, err := mysqlArgument(f, c.Row[f.At])
			if err != nil {
				return nil
			}
			if b = appendLiteral(b, value); b == nil {
				return nil
			}
			b = append(b, ',')
		}
		if b = append(b[:len(b)-1], "),"...); i == 0 {
			b = append(make([]byte, 0, min(len(b)*len(list)*5/4, AheadBytes)), b...)
		}
	}
	if len(b) > AheadBytes {
		return nil
	}
	return b[:len(b)-1]
}

// appendLiteral writes a result of mysqlArgument with the meaning that the driver gives it; nil: its type is unknown.
func appendLiteral(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, "NULL"...)
	case int:
		return strconv.AppendInt(dst, int64(v), 10)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case uint64:
		return strconv.AppendUint(dst, v, 10)
	case float32:
		return strconv.AppendFloat(dst, float64(v), 'g', -1, 64)
	case float64:
		return strconv.AppendFloat(dst, v, 'g', -1, 64)
	case string:
		return appendQuoted(dst, v)
	case []byte:
		return appendQuoted(append(dst, "_binary"...), v)
	}
	return nil
}

// appendQuoted relies on the sink's session: utf8mb4, and an sql_mode in which a backslash escapes. A quote is doubled,
// so that no value ends its literal in any other mode either.
func appendQuoted[T string | []byte](dst []byte, text T) []byte {
	dst = append(dst, '\'')
	from := 0
	for i := range len(text) {
		switch text[i] {
		case '\'', '\\':
			dst, from = append(dst, text[from:i+1]...), i // the next part repeats it
		case 0:
			dst, from = append(append(dst, text[from:i]...), `\0`...), i+1
		}
	}
	return append(append(dst, text[from:]...), '\'')
}

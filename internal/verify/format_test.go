package verify

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestStrictIgnoresFormat(t *testing.T) {
	day := &column{Column: record.ParseMySQLType("date")}
	for _, strict := range []bool{false, true} {
		c := New(Options{Strict: strict, Format: Format{ReplacesZeroDates: true}})
		p := c.o.Format.inValue(day, c.pair(day, day))
		if got := chain(p.fold[0])([]byte("0000-00-00")); (got != nil) != strict {
			t.Errorf("with strict=%t, a zero date becomes %q", strict, got)
		}
	}
}

func TestDecimalInTextThatReplacesNUL(t *testing.T) {
	source := &column{Column: record.ParseMySQLType("decimal(9,3)")}
	p := New(Options{NULReplaced: true}).pair(source, &column{Column: record.ParsePostgresType("text"), pg: true})
	if a, b := p.fold[0]([]byte("20.000")), p.fold[1]([]byte("20.000")); string(a) != string(b) {
		t.Errorf("the source has %s, and the copy %s", a, b)
	}
}

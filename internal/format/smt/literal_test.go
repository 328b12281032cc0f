package smt

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

// Each line was made by Kafka Connect 4.1's SimpleHeaderConverter: a text, the type it gets, and how that is written.
// (Java before 19 writes some floats with a digit too many: 123456789.125 as 1.23456792E8.)
func TestLiteral(t *testing.T) {
	t.Parallel()
	for line := range strings.SplitSeq(literals, "\n") {
		f := strings.Split(line, "|")
		s, v := literal(f[0])
		kind := strings.ToUpper(string(s.Type))
		kind = strings.NewReplacer("FLOAT", "FLOAT32", "DOUBLE", "FLOAT64").Replace(kind)
		if s.Name != "" {
			kind += " " + s.Name[strings.LastIndex(s.Name, ".")+1:]
		}
		if got, ok := text(s, v); !ok || kind != f[1] || got != f[2] {
			t.Errorf("%q is %s %q, want %s %q", f[0], kind, got, f[1], f[2])
		}
	}
	if s, v := literal("null"); s != nil || v != nil {
		t.Errorf("null is %v %v", s, v)
	}
	for _, x := range []string{"[1, 2]", "1,2", "2024-13-45", "1e999999999", ".5", strings.Repeat("9", 401) + ".5"} {
		if s, v := literal(x); s.Type != record.TypeString || v != x { // on purpose, unlike Kafka Connect, but for .5
			t.Errorf("%q is %s %v", x, s.Type, v)
		}
	}
}

const literals = `x y|STRING|x y
|STRING|
1|INT8|1
-1|INT8|-1
+1|INT8|1
007|INT8|7
127|INT8|127
128|INT16|128
32767|INT16|32767
32768|INT32|32768
2147483648|INT64|2147483648
9223372036854775807|INT64|9223372036854775807
9223372036854775808|BYTES Decimal|9223372036854775808
1.5|FLOAT32|1.5
1.50|FLOAT32|1.5
1.0|INT8|1
-0.0|INT8|0
0.1|FLOAT32|0.1
1e3|INT16|1000
1.5e10|INT64|15000000000
1e-5|FLOAT32|1.0E-5
3.5e38|FLOAT64|3.5E38
1.|INT8|1
+|STRING|+
-x|STRING|-x
1x|STRING|1x
true|BOOLEAN|true
false|BOOLEAN|false
TRUE|STRING|TRUE
 true |BOOLEAN|true
true x|STRING|true x
 7 |INT8|7
[1,|STRING|[1,
{|STRING|{
"quoted"|STRING|"quoted"
a\:b|STRING|a\:b
a,b|STRING|a,b
1 2|STRING|1 2
2024-02-29|INT32 Date|2024-02-29
10:11:12.123Z|INT32 Time|10:11:12.123Z
2024-02-29T10:11:12.123Z|INT64 Timestamp|2024-02-29T10:11:12.123Z
0x10|STRING|0x10
NaN|STRING|NaN`

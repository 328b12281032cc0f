package mapping

import (
	"fmt"
	"strings"
	"testing"
)

func TestSQLHabitsGetAdvice(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"'ü' == 'a' ||\n 'ü' = row.a": "line 2, column 6: write == instead of =",
		"row.a <> 1 and row.b >= 2":   "write != instead of <>; line 1, column 12: write && instead",
		"row.a OR row.b":              "write ||",
		"row.a is  null":              "write == null",
		"row.a IS NOT NULL":           "write != null",
		"row.a == NULL":               "null in lower case",
		"NOT (row.a)":                 "write !(…)",
		"row.a in (1, 2)":             "write x in [a, b]",
		"row.a NOT IN (1)":            "write !(x in",
		"row.a LIKE 'a%'":             "startsWith",
		"row.a == ‘this and that’":    "typographic quote",
		"row.like == 'a = b OR c' &&": "Syntax error",
		"row.a in [null] && // AND":   "Syntax error",
		"[1].all(like,row.a == like)": "<nil>",
	} {
		_, ofMapping := Compile(text, 1000)
		_, ofWhen := CompileWhen(text)
		for _, err := range []error{ofMapping, ofWhen} {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: %v, want %s", text, err, want)
			}
		}
	}
}

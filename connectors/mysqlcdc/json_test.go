package mysqlcdc

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestJSONNumbers: doubles have the text that the server gives them.
func TestJSONNumbers(t *testing.T) {
	t.Parallel()
	db, _ := testkit.Database(t, testkit.MySQL(t))
	var all []float64
	for exp := -330; exp < 309; exp++ {
		for range 6 {
			f, _ := strconv.ParseFloat(fmt.Sprintf("%.*ge%d", 1+rand.IntN(17), 1+9*rand.Float64(), exp), 64)
			if f != 0 && !math.IsInf(f, 0) {
				all = append(all, f, -f)
			}
		}
	}
	list, got := make([]string, len(all)), make([]string, len(all))
	for i, f := range all {
		list[i], got[i] = strconv.FormatFloat(f, 'e', -1, 64), string(appendJSONDouble(nil, f))
	}
	var text string
	if err := db.QueryRowContext(t.Context(),
		"SELECT CAST(JSON_ARRAY("+strings.Join(list, ",")+") AS CHAR)").Scan(&text); err != nil {
		t.Fatal(err)
	}
	for i, want := range strings.Split(strings.Trim(text, "[]"), ", ") {
		if got[i] != want {
			t.Errorf("%s: %s, and the server writes %s", list[i], got[i], want)
		}
	}
}

// TestJSONText: a document from the log has the text that a SELECT shows.
func TestJSONText(t *testing.T) {
	t.Parallel()
	srv := testkit.MySQL(t)
	db, name := testkit.Database(t, srv)
	run := session(t, db)
	run("CREATE TABLE j (id INT PRIMARY KEY AUTO_INCREMENT, j JSON)")
	task := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	docs := []string{
		"JSON_ARRAY(1.25e-7, 1e-16, 1234567890123456.8, 18446744073709551615, -1, 1.50)",
		"JSON_ARRAY(CAST('-838:59:58.000001' AS TIME(6)), DATE'2024-02-29', TIMESTAMP'2024-02-29 10:11:12.5', CAST(2020 AS YEAR), b'101', POINT(1,2))",
		`JSON_OBJECT('a"b\\c', CONCAT('x"\\/', CHAR(0,1,8,9,10,12,13,27,31,127 USING utf8mb4), '😀'), '', NULL, 'é', true)`,
		"JSON_ARRAY(CAST(12345678901234567890123456789012345.012345678901234567890123456789 AS DECIMAL(65,30)), CAST(-0.5 AS DECIMAL(3,2)), CAST(0 AS DECIMAL(3,2)))",
		"CAST('null' AS JSON)", "JSON_ARRAY()", "JSON_OBJECT()", `CAST('"x"' AS JSON)`,
		"CAST(CAST(X'00FF' AS BINARY) AS JSON)",
	}
	for _, n := range []int{0, 1, 56, 57, 58, 113, 114, 115, 300, 70000} {
		docs = append(docs, fmt.Sprintf("JSON_ARRAY(CAST(REPEAT('x',%d) AS BINARY))", n))
	}
	run("INSERT INTO j (j) VALUES (" + strings.Join(docs, "),(") + ")")
	var got []event
	for len(got) < len(docs) {
		got = append(got, flat(until(t, task, sees("j")))...)
	}
	for i, doc := range docs {
		var want string
		if err := db.QueryRowContext(t.Context(), "SELECT j FROM j WHERE id=?", i+1).Scan(&want); err != nil {
			t.Fatal(err)
		}
		if want = fmt.Sprintf("id=i%d j=%q", i+1, want); got[i].After != want {
			t.Errorf("%s is\n%.300s, and the server writes\n%.300s", doc, got[i].After, want)
		}
	}
}

// The bytes of half a surrogate pair are not UTF-8, and must stay as they are.
func TestJSONStringKeepsBytes(t *testing.T) {
	t.Parallel()
	if got, want := string(appendJSONString(nil, []byte("\b\xed\xa0\x80"))), "\"\\b\xed\xa0\x80\""; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

package mapping

import (
	"errors"
	"strings"
	"testing"
	"time"

	columns "github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/value"
)

// changeOf returns an insert into a table of a dialect. Each column is NAME|TYPE|VALUE, optionally
// with |COLLATION.
func changeOf(dialect columns.Dialect, list ...string) *Change {
	table := &columns.Table{Name: "t", Dialect: dialect, Zone: "Asia/Jakarta"}
	for _, c := range list {
		parts := strings.Split(c+"|", "|")
		column := columns.ParseCanalType(parts[1])
		column.Name, column.Collation = parts[0], parts[3]
		table.Columns = append(table.Columns, column)
	}
	c := &Change{Op: "insert", Table: "t", Types: value.TableOf(table)}
	for i, t := range c.Types.Types {
		text := strings.Split(list[i], "|")[2]
		c.Row = append(c.Row, Column{Name: c.Types.Names[i], Type: t, Text: []byte(text), IsNull: text == "NULL"})
	}
	c.Before = c.Row
	return c
}

// The differential tests of package systest compare the operators with SQL. These are the forms that
// SQL lacks, and the types of results.
func TestRowOperators(t *testing.T) {
	t.Parallel()
	c := changeOf(columns.DialectMariaDB, "price|decimal(10,2)|2.30", "n|smallint|3", "none|decimal(8,3)|NULL",
		"land|char(2)|de|utf8mb4_general_ci", "turkish|text|i|utf8mb4_turkish_ci", "born|date|1985-00-00",
		"placed|datetime|2024-08-01T09:00:00", "at|timestamp|2024-03-31T20:00:00Z", "flag|tinyint(1)|1",
		"tags|text[]|{a,NULL}",
		`doc|json|{"n":1.50,"items":[{"gift":false}]}`)
	c.CommitTime = time.Date(2024, 3, 31, 20, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		`row.price`: "2.30 decimal(10,2)", `row["n"]`: "3 smallint", `cel.bind(v, row.n, v)`: "3 smallint",
		`row.none`: "NULL decimal(8,3)", `row.?price.orValue(0)`: "2.30 decimal(10,2)",
		`row.n > 5 ? row.price : 0`:       "0.00 decimal(10,2)",
		`(row.n > 5 ? row.price : 1) / 2`: "0.500000 decimal(15,6)", `row.none * row.n`: "NULL decimal(13,3)",
		`row.n / 2`: "1 bigint", `decimal(2.30 * 1.15, 2) + row.n`: "5.65 decimal(8,2)", `row.n * 1e0`: "3.0 double",
		`row.n / 0`: "division by zero", `row.n + "a"`: "cannot add an integer and text",
		`row.none != 5`: "NULL boolean", `before.none != 5`: "true boolean", `row.none in [null, 1]`: "true boolean",
		`{"DE": "Germany"}[row.land]`: "Germany longtext", `row.land in {"DE": 1}`: "true boolean",
		`[row.land].exists(l, l.upperAscii() + " " == "de")`: "true boolean", `bytes(row.land) == b"DE"`: "false boolean",
		`row.turkish == "I"`:                "the rules of the collation utf8mb4_turkish_ci are unknown",
		`string(bytes(row.turkish)) == "I"`: "false boolean",
		`row.born.getFullYear() + row.born.getMonth() + row.born.getDate()`: "1984 bigint",
		`row.born.getDayOfWeek()`:                               "NULL bigint",
		`row.price * row.n * row.price * row.price * row.price`: "83.95230000 decimal(38,8)",
		`row.land == 5`:                                         "cannot compare an integer and text",
		`row.born < "1985-01-01" && row.born > "1984-12-31"`:    "true boolean",
		`row.placed.startsWith("2024-08-01 09")`:                "true boolean",
		`timestamp(row.placed)`:                                 "2024-08-01T02:00:00Z timestamp(6) with time zone",
		`date(row.at)`:                                          "2024-04-01 date",
		`row.at.getHours("UTC")`:                                "20 bigint", `timestamp(row.placed + "Z") == timestamp("2024-08-01T09:00:00Z")`: "true boolean",
		`row.flag && row.flag == true`: "true boolean", `row.tags.filter(t, t != null)`: "{a} text[]",
		`row.doc.n * 2`: "3.00 numeric", `row.doc.other.member`: "NULL", `row.land.name`: "text has no members",
		`row.tags[5]`: "NULL text", `row.doc.items.exists(i, i.gift == true)`: "false boolean",
		`row.doc.items[0].other`: "NULL",
		`commit_time.getHours()`: "3 bigint", `commit_time >= "2024-04-01 03:00"`: "true boolean",
		`row.none != 1 ? 0 : row.n`: "3 bigint", `optional.ofNonZeroValue(row.land.substring(2)).orValue("x")`: "x longtext",
		`string(row.price) + " " + text(row.tags)`: `2.30 ["a",null] longtext`,
	} {
		m, err := Compile(`{"x": `+text+"}", 1000)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		_, out, err := m.ApplyRow(t.Context(), c)
		if err != nil {
			if !strings.HasPrefix(err.Error(), want) {
				t.Errorf("%s: %v; want %s", text, err, want)
			}
			continue
		}
		got := string(out[0].Text)
		if out[0].IsNull {
			got = "NULL"
		}
		if out[0].Type != nil {
			got += " " + out[0].Type.Declare("x").Type
		}
		if got != want {
			t.Errorf("%s: %s; want %s", text, got, want)
		}
	}
}

// The answers are those of PostgreSQL 15, for lower, trim, ||, replace and ->>.
func TestFunctionsOfCitext(t *testing.T) {
	t.Parallel()
	c := changeOf(columns.DialectPostgres, "email|citext|Ann@X.com", "name|varchar(9)|ann", "other|text|ann@x.com",
		"note|text|{}")
	for text, want := range map[string]Action{
		`row.email == "ann@x.com"`:                          Keep,
		`(row.name == "" ? "x" : row.email) == "ANN@x.com"`: Keep,
		`row.email.lowerAscii() != row.email`:               Keep,
		`row.email.replace("ann", "z") == "z@X.com"`:        Keep,
		`json(row.note).n == null`:                          Keep,
		`row.email.lowerAscii() == "ANN@X.COM"`:             Drop,
		`row.email.trim() == "ann@x.com"`:                   Drop,
		`row.email == row.name + "@x.com"`:                  Drop,
		`row.email == row.other`:                            Drop,
		`row.other == row.email`:                            Drop,
		`row.email + "" == "ann@x.com"`:                     Drop,
	} {
		m, err := Compile(text, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if got, _, err := m.ApplyRow(t.Context(), c); got != want || err != nil {
			t.Errorf("%s gives %v, %v", text, got, err)
		}
	}
}

func TestNullDoesNotUnmask(t *testing.T) {
	t.Parallel()
	c := changeOf(columns.DialectPostgres, "consent|boolean|NULL", "email|text|a@b", "n|integer|3")
	for text, fails := range map[string]bool{
		`row.consent != true ? row.change("email", "*") : row`:                        true,
		`!row.consent ? row.without("email") : keep`:                                  true,
		`row.consent != true ? drop : keep`:                                           true,
		`row.change("email", row.consent != true ? sha256(row.email) : row.email)`:    true,
		`{"email": row.consent != true ? "*" : row.email}`:                            true,
		`row.consent == null || row.consent != true ? row.change("email", "*") : row`: false,
		`row.consent == true ? row : row.change("email", "*")`:                        false,
		`row.consent != true ? row.with({"new": 1}) : row`:                            false,
		`row.with({"new": row.consent != true ? "*" : row.email})`:                    false,
		`row.with({"new": row.consent != true ? false : true})`:                       false,
		`row.email != null && row.consent != true ? row.change("email", "*") : row`:   true,
		`row.consent != null && row.consent != true ? drop : keep`:                    false,
		`row.consent != true ? row.change("n", 0) : row`:                              true,
		`row.consent != true ? row.with({"n": row.n * 2}) : row`:                      false,
		`row.with({"n": row.consent != true ? row.n * 0.9 : row.n})`:                  false,
		`row.consent != true`: false,
	} {
		m, err := Compile(text, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := m.ApplyRow(t.Context(), c); errors.Is(err, errNullBeforeMask) != fails || !fails && err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func BenchmarkRowMapping(b *testing.B) {
	c := changeOf(columns.DialectMariaDB, "id|int|17", "price|decimal(10,2)|19.99", "n|int|3",
		"status|varchar(20)|shipped|utf8mb4_general_ci", "placed|datetime|2024-08-01T09:00:00")
	for name, text := range map[string]string{
		"mask": `row.change("status", "***")`, "text": `row.status != "cancelled"`, "time": `row.placed >= "2024-08-01"`,
		"money": `row.with({"total": row.price * row.n})`,
	} {
		b.Run(name, func(b *testing.B) {
			m, err := Compile(text, 1_000_000)
			if err != nil {
				b.Fatal(err)
			}
			var row []Column
			b.ReportAllocs()
			for b.Loop() {
				if _, row, err = m.AppendRow(b.Context(), row[:0], c); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// Column b is dropped by the function, and c is missing in the source's log.
func TestWithoutLostTypes(t *testing.T) {
	message := func(row, types string) string {
		return `{"data":[{"a":"1"` + row + `}],"isDdl":false,"mysqlType":{"a":"int",` + types + `"c":"text"}}`
	}
	given := message(`,"b":"2"`, `"b":"int",`)
	for made, want := range map[string]string{
		message("", `"b":"int",`): message("", ""), " " + given: " " + given, `{"mysqlType"`: `{"mysqlType"`,
	} {
		if got := WithoutLostTypes([]byte(given), []byte(made)); string(got) != want {
			t.Errorf("%s became %s", made, got)
		}
	}
}

// Command weights asks MySQL and MariaDB for the weights of their collations, and writes the files of
// internal/format/value/weights. Run it in that folder, with MYSQL_DSN and MARIADB_DSN set.
//
// The weights of the collations uca* derive from the Default Unicode Collation Element Table,
// Copyright Unicode, Inc., under the Unicode License v3.
package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"database/sql"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	_ "github.com/go-sql-driver/mysql" // both servers

	"github.com/millrace/millrace/internal/format/value"
)

// table is one level of a collation.
type table struct {
	file, collation string
	// level counts from 1. It is 0 for a collation with only one.
	level int
}

var tables = []table{
	{"general", "utf8mb4_general_ci", 0},
	{"uca400", "utf8mb4_unicode_ci", 0},
	{"uca520", "utf8mb4_unicode_520_ci", 0},
	{"uca900-1", "utf8mb4_0900_as_cs", 1},
	{"uca900-2", "utf8mb4_0900_as_cs", 2},
	{"uca900-3", "utf8mb4_0900_as_cs", 3},
	{"uca1400-1", "utf8mb4_uca1400_as_cs", 1},
	{"uca1400-2", "utf8mb4_uca1400_as_cs", 2},
	{"uca1400-3", "utf8mb4_uca1400_as_cs", 3},
}

// otherCharsets are collations with one weight for each character. Their files have their names.
var otherCharsets = []string{
	"latin1_swedish_ci", "latin1_general_ci", "latin1_general_cs", "latin1_german1_ci", "latin1_bin",
	"latin2_general_ci", "cp1250_general_ci", "cp1251_general_ci", "gbk_chinese_ci", "gb2312_chinese_ci",
}

func main() {
	for _, name := range otherCharsets {
		tables = append(tables, table{file: name, collation: name})
	}
	for _, t := range tables {
		if err := t.write(context.Background()); err != nil {
			fmt.Fprintf(os.Stderr, "cannot write the weights of %s: %v\n", t.collation, err)
			os.Exit(1)
		}
	}
}

func (t table) isMariaDB() bool { return strings.Contains(t.collation, "uca1400") }

func (t table) charset() string { return t.collation[:strings.IndexByte(t.collation, '_')] }

func (t table) write(ctx context.Context) error {
	dsn := os.Getenv("MYSQL_DSN")
	if t.isMariaDB() {
		dsn = os.Getenv("MARIADB_DSN")
	}
	db, err := sql.Open("mysql", dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	var file value.WeightFile
	file.Runs, err = t.readRuns(ctx, db)
	if err != nil {
		return err
	}
	if t.isMariaDB() { // MySQL has no contractions in these collations
		file.Contractions, err = t.readContractions(ctx, db)
		if err != nil {
			return err
		}
	}
	var out bytes.Buffer
	packer, _ := gzip.NewWriterLevel(&out, gzip.BestCompression) // the level is valid
	if err := errors.Join(json.NewEncoder(packer).Encode(file), packer.Close()); err != nil {
		return err
	}
	return os.WriteFile(t.file+".json.gz", out.Bytes(), 0o644)
}

// numbers returns a subquery with the column n, from 0 to count-1.
func numbers(count int) string {
	return fmt.Sprintf("(SELECT k-1 AS n FROM JSON_TABLE('[%s0]', '$[*]' COLUMNS(k FOR ORDINALITY)) j)",
		strings.Repeat("0,", count-1))
}

func character(number string) string {
	return "CONVERT(CHAR(" + number + " USING utf32) USING utf8mb4)"
}

// weightsOf returns the SQL for the weights of a text.
func (t table) weightsOf(text string) string {
	level := ""
	if t.isMariaDB() {
		level = fmt.Sprintf(" LEVEL %d", t.level)
	}
	return fmt.Sprintf("WEIGHT_STRING(CONVERT(%s USING %s) COLLATE %s%s)", text, t.charset(), t.collation, level)
}

// decode returns the weights in the result of weightsOf.
func (t table) decode(b []byte) (weights []uint16) {
	if len(b) == 1 {
		return []uint16{uint16(b[0]) << 8}
	}
	level := 1
	for pair := range slices.Chunk(b, 2) {
		w := binary.BigEndian.Uint16(pair)
		switch hasAllLevels := t.level > 0 && !t.isMariaDB(); {
		case hasAllLevels && w == 0:
			level++
		case !hasAllLevels || level == t.level:
			weights = append(weights, w)
		}
	}
	return weights
}

func (t table) readRuns(ctx context.Context, db *sql.DB) (runs []value.WeightRun, err error) {
	const blockSize = 1024
	blocks, c := 0x110000/blockSize, character("n")
	if t.charset() != "utf8mb4" {
		blocks = 0x10000 / blockSize
	}
	query := fmt.Sprintf(`SELECT n, %s FROM (SELECT a.n*%d + b.n AS n FROM %s a, %s b) numbers
		WHERE n NOT BETWEEN 0xd800+0 AND 0xdfff+0 AND HEX(CONVERT(CONVERT(%[5]s USING %s) USING utf8mb4)) = HEX(%[5]s)
		ORDER BY n`, t.weightsOf(c), blockSize, numbers(blocks), numbers(blockSize), c, t.charset())
	err = eachRow(ctx, db, query, func(r rune, b []byte) { runs = extend(runs, r, t.decode(b)) })
	return runs, err
}

// extend adds the next character to the last run if it fits, or else starts a run.
func extend(runs []value.WeightRun, r rune, weights []uint16) []value.WeightRun {
	if n := len(runs); n > 0 && runs[n-1].First+runs[n-1].Count == r && len(weights) == len(runs[n-1].Weights) {
		run, last := &runs[n-1], len(weights)-1
		if last >= 0 && run.Count == 1 && slices.Equal(weights[:last], run.Weights[:last]) {
			run.Step = weights[last] - run.Weights[last]
		}
		expected := slices.Clone(run.Weights)
		if last >= 0 {
			expected[last] += run.Step * uint16(run.Count)
		}
		if slices.Equal(weights, expected) {
			run.Count++
			return runs
		}
	}
	return append(runs, value.WeightRun{First: r, Count: 1, Weights: weights})
}

// readContractions finds the pairs whose weights are not those of their characters, and then the
// triples that start with such a pair.
func (t table) readContractions(ctx context.Context, db *sql.DB) (map[string][]uint16, error) {
	found := map[string][]uint16{}
	// Each level gets the same contractions, or the levels would split a text in different ways.
	first := table{collation: t.collation, level: 1}
	scan := func(from string) error {
		head, last := "head", character("n")
		whole := "CONCAT(head, " + last + ")"
		query := fmt.Sprintf("SELECT %s, %s FROM (%s) texts WHERE %s <> CONCAT(%s, %s)",
			whole, t.weightsOf(whole), from, first.weightsOf(whole), first.weightsOf(head), first.weightsOf(last))
		return eachRow(ctx, db, query, func(text string, b []byte) { found[text] = t.decode(b) })
	}
	// The second character is in the first one's block of 128, or is a combining mark or a middle dot.
	const block = 128
	for _, span := range [][2]int{{0, 0x1c00}, {0x11000, 0x12000}, {0xaa80, 0xab00}} {
		for _, second := range []string{fmt.Sprintf("(a.n+%d) DIV %d * %[2]d + b.n", span[0], block), "0x300 + b.n"} {
			from := fmt.Sprintf("SELECT %s AS head, %s AS n FROM %s a, %s b",
				character(fmt.Sprintf("a.n+%d", span[0])), second, numbers(span[1]-span[0]), numbers(block))
			if err := scan(from); err != nil {
				return nil, err
			}
		}
	}
	heads := []string{
		"SELECT 'l' AS head, 0xb7+0 AS n", "SELECT 'L', 0xb7+0", "SELECT 'l', 0x387+0", "SELECT 'L', 0x387+0",
	}
	for pair := range found {
		heads = append(heads, fmt.Sprintf("SELECT _utf8mb4 x'%x', %d + n FROM %s b",
			pair, []rune(pair)[0]/block*block, numbers(block)))
	}
	for part := range slices.Chunk(heads[4:], 50) {
		if err := scan(strings.Join(slices.Concat(heads[:4], part), " UNION ALL ")); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func eachRow[T any](ctx context.Context, db *sql.DB, query string, visit func(T, []byte)) error {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var key T
		var weights []byte
		if err := rows.Scan(&key, &weights); err != nil {
			return err
		}
		visit(key, weights)
	}
	return rows.Err()
}

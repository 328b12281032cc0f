package pipelinetest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// readFiles computes tables from their Parquet files, as the guide says.
func readFiles(t *testing.T, dir string, source *database, names []string) map[string]content {
	queries := map[string]string{}
	for _, name := range names {
		folder := filepath.Join(dir, source.schema(), name)
		if _, err := os.Stat(folder); err == nil {
			queries[name] = guideQuery(t, folder, source.keyOf(t, name))
		}
	}
	return queryDuckDB(t, queries)
}

// guideQuery returns the guide's query for the present rows of a folder.
func guideQuery(t *testing.T, folder, key string) string {
	guide, err := os.ReadFile("../../../docs/guides/files.md")
	check(t, err)
	query := regexp.MustCompile("SET VARIABLE[^`]*").Find(guide)
	return strings.NewReplacer("/lake/shop/orders", folder, "BY id", "BY "+key).Replace(string(query))
}

func queryDuckDB(t *testing.T, queries map[string]string) map[string]content {
	input, err := json.Marshal(queries)
	check(t, err)
	cmd := exec.Command(testkit.PythonWith(t, "duckdb"), "testdata/read_files.py")
	cmd.Stdin = bytes.NewReader(input)
	found, err := parseJSON[map[string]struct {
		Columns []string
		Rows    []row
	}](output(t, cmd))
	check(t, err)
	tables := map[string]content{}
	for name, tbl := range found {
		tables[name] = content{columns: tbl.Columns, rows: markJSONTexts(tbl.Rows)}
	}
	return tables
}

// keyOf returns the quoted columns of a table's primary key, or else of its unique key.
func (d *database) keyOf(t *testing.T, table string) string {
	found, err := d.query(fmt.Sprintf("SELECT constraint_type k, column_name c FROM information_schema.table_constraints "+
		"JOIN information_schema.key_column_usage USING (table_schema, table_name, constraint_name) "+
		"WHERE table_schema='%s' AND table_name='%s'", d.schema(), table))
	check(t, err)
	keys := map[string][]string{}
	for _, r := range found.rows {
		keys[textOf(r["k"])] = append(keys[textOf(r["k"])], `"`+textOf(r["c"])+`"`)
	}
	return cmp.Or(strings.Join(keys["PRIMARY KEY"], ", "), strings.Join(keys["UNIQUE"], ", "), "_millrace_row")
}

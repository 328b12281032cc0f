package searchsink

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func column(name, decl string) record.Column {
	c := record.ParseMySQLType(decl)
	c.Name = name
	return c
}

func text(s string) record.Datum { return record.Text([]byte(s)) }

// table makes one whose first column is the key. Columns are given by name and type, such as "id int".
func table(name string, columns ...string) *record.Table {
	t := &record.Table{Database: "shop", Name: name, Key: []int{0}}
	for _, c := range columns {
		name, decl, _ := strings.Cut(c, " ")
		t.Columns = append(t.Columns, column(name, decl))
	}
	return t
}

func orders() *record.Table { return table("Orders", "id int", "v varchar(20)") }

// both runs a test on both products.
func both(t *testing.T, f func(t *testing.T, s testkit.SearchServer)) {
	t.Helper()
	for _, kind := range []string{"opensearch", "elasticsearch"} {
		t.Run(kind, func(t *testing.T) {
			f(t, testkit.Search(t, kind))
		})
	}
}

// The battery of all connectors. Poison is text for a field of whole numbers.
func TestBattery(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		tab := orders()
		value := func(key int64, v string) any {
			return &record.ChangeEvent{Table: tab, Op: record.OpUpdate, After: record.Row{record.Int(key), text(v)}}
		}
		connectortest.Sink{
			Class:  "elasticsearch",
			Record: func(key, version int64) any { return value(key, strconv.FormatInt(version, 10)) },
			Poison: func(key, _ int64) any { return value(key, "many") },
			Target: func(t testing.TB, via func(string) string) connectortest.Target {
				prefix := s.Prefix(t)
				index := prefix + "orders"
				const mapping = `{"mappings":{"properties":{"v":{"type":"long"}}}}`
				if status := s.Call(t, http.MethodPut, "/"+index, mapping, nil); status != http.StatusOK {
					t.Fatalf("create the index: status %d", status)
				}
				return connectortest.Target{
					Config: map[string]string{
						keyURL: "http://" + via(s.Addr()), keyIndex: prefix + "${table}", keyVersions: prefix + "versions",
						keyBackoff: "10",
					},
					Contents: func(t testing.TB) (out []connectortest.Item) {
						for id, source := range s.Documents(t, index) {
							var doc struct{ V string }
							if err := json.Unmarshal(source, &doc); err != nil {
								t.Fatal(err)
							}
							key, err1 := strconv.ParseInt(id, 10, 64)
							version, err2 := strconv.ParseInt(doc.V, 10, 64)
							if err1 != nil || err2 != nil {
								t.Fatal(err1, err2)
							}
							out = append(out, connectortest.Item{Key: key, Version: version})
						}
						return out
					},
				}
			},
			Wrong: []connectortest.Wrong{
				{Key: keyURL, Config: map[string]string{keyURL: "search:9200"}, Says: "https://search.example:9200"},
				{Key: keyURL, Config: map[string]string{keyURL: "https://" + s.Addr()}, Says: "does not use TLS"},
				{Key: keyAPIKey, Config: map[string]string{keyAPIKey: "x", keyUser: "y"}, Says: "cannot be combined"},
				{Key: keyVersions, Config: map[string]string{keyVersions: "_versions"}, Says: "begin with"},
			},
		}.Run(t)
	})
}

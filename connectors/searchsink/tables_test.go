package searchsink

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

func TestTableCases(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix := s.Prefix(t)
	for _, together := range []string{"false", "true"} { // the server would guess a signed type
		const mapping = `{"mappings":{"properties":{"val":{"type":"unsigned_long"}}}}`
		mustCall(t, s, http.MethodPut, "/"+prefix+"largest_unsigned_"+together, mapping)
	}
	const noSchema = "the server creates indexes and fields"
	connectortest.Tables{
		Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
			k := &task{}
			tc.Tasks = 1 // with several, a dropped field stays in the mapping
			if tc.Config["schema.evolution"] != "evolve" {
				clear(tc.Config)
			}
			tc.Config[keyURL], tc.Config[keyIndex], tc.Config[keyVersions] = s.URL, prefix+"${table}", prefix+"versions"
			if err := k.Open(t.Context(), tc); err != nil {
				t.Fatal(err)
			}
			return k
		},
		Column: columnIn(s, prefix),
		Columns: func(t testing.TB, table string) []string {
			found, err := open(t, s, prefix).editor.Inspect(t.Context(), prefix+table)
			if err != nil {
				t.Fatal(err)
			}
			return found.Columns
		},
		Crashes: true,
		Skip: map[string]string{
			"missing_table": noSchema, "missing_column": noSchema,
			"changed_key":  "the sink continues with a finding, which TestChangedKey checks",
			"rekeys_saved": "a document cannot get another ID",
		},
	}.Run(t)
}

// A sweep reads more than one page, and a plan shows the existing fields.
func TestSweepAndPlan(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, tab := s.Prefix(t), table("x", "id int", follow.StampColumn+" bigint")
	k := open(t, s, prefix, keyBatch, "2")
	for i := range int64(6) {
		mustPut(t, k, at(i, record.OpCreate, tab, record.Int(i), record.Int(i)))
	}
	if err := k.editor.Sweep(t.Context(), prefix+"x", follow.Stale{Stamp: 5}); err != nil {
		t.Fatal(err)
	}
	checkContents(t, s, prefix+"x", map[string]string{"5": `{"id":5,"_millrace_reload":5}`})
	plans, err := k.PlanTargets(t.Context(), k.tc.Config, []connectors.SurveyedTable{
		{Table: tab}, {Table: table("a b", "id int")},
	})
	if err != nil || !plans[0].Foreign || plans[0].Columns[0].TargetType != "long" || len(plans[1].Findings) != 1 {
		t.Errorf("plans: %v, %v", plans, err)
	}
}

// The check of recent changes looks rows up by the source's key, which is only a part of a history's ids.
func TestLookupInEachShape(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	tab := table("x", "id int", "n int")
	for _, shape := range []string{"mirror", "soft-delete", "history"} {
		prefix := s.Prefix(t)
		k := open(t, s, prefix, "table.shape", shape, "schema.evolution", "evolve")
		e := connectors.TableEvent{Kind: connectors.TableDescribed, Name: "shop.x", Partitions: 1}
		sample := at(0, record.OpCreate, tab, record.Int(0), record.Int(0))
		if _, err := k.FollowTable(t.Context(), e, &sample); err != nil {
			t.Fatal(err)
		}
		for id := int64(1); id <= 2; id++ {
			mustPut(t, k, at(id, record.OpCreate, tab, record.Int(id), record.Int(id)))
		}
		found := 0
		keys := contract.Keys{Columns: tab.Columns[:1], Values: [][]string{{"2"}, {"3"}}}
		err := k.ScanKeys(t.Context(), k.tc.Config, prefix+"x", keys,
			func([]connectors.ScannedColumn) error { return nil }, func([][]byte) error { found++; return nil })
		if err != nil || found != 1 {
			t.Errorf("%s: the lookup has found %d documents, want 1: %v", shape, found, err)
		}
	}
}

// Formats with a schema have only guessed types. The first values of a column must not decide its mapping.
func TestGuessedTypes(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, tab := s.Prefix(t), table("x", "id int", "doc json", "note longtext")
	tab.Columns[1].Guessed, tab.Columns[2].Guessed = true, true
	row := func(id int64, doc, note string) record.Record {
		return at(id, record.OpCreate, tab, record.Int(id), record.Text([]byte(doc)), record.Text([]byte(note)))
	}
	e := connectors.TableEvent{Kind: connectors.TableDescribed, Definition: &connectors.TableDefinition{
		Columns: []connectors.ColumnDefinition{{Name: "doc", Type: "jsonb"}, {Name: "note", Type: "character varying"}},
	}}
	k := open(t, s, prefix, "schema.evolution", "evolve")
	if _, err := k.FollowTable(t.Context(), e, new(row(0, "{}", ""))); err != nil {
		t.Fatal(err)
	}
	mustPut(t, k, row(1, `{"a":1}`, "2024-02-29"))
	mustPut(t, k, row(2, `{"a":{}}`, "no date"))
}

// The server creates a deleted index again for the next row, so only the sink's check can notice the loss.
func TestDeletedIndex(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, tab := s.Prefix(t), table("x", "id int")
	var found []connectors.Finding
	k := &task{}
	if err := k.Open(t.Context(), connectors.TaskContext{
		Connector: "c", Tasks: 1, Logger: slog.New(slog.DiscardHandler),
		Findings: func(_ string, f []connectors.Finding) { found = f },
		Config: map[string]string{
			keyURL: s.URL, keyIndex: prefix + "${table}", keyVersions: prefix + "versions", "schema.evolution": "evolve",
			"truncate.enabled": "true",
		},
	}); err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	offset := int64(0)
	row := func() record.Record { offset++; return at(offset, record.OpCreate, tab, record.Int(offset)) }
	event := func(kind connectors.TableEventKind, reload string) *connectors.Finding {
		e := connectors.TableEvent{Kind: kind, Name: "shop.x", Reload: reload, Stream: true, Partitions: 1}
		finding, err := k.FollowTable(t.Context(), e, new(row()))
		if err != nil {
			t.Fatal(err)
		}
		return finding
	}
	event(connectors.TableDescribed, "")
	mustCall(t, s, http.MethodDelete, "/"+prefix+"x", "")
	if mustPut(t, k, row()); len(found) != 1 {
		t.Errorf("after the loss, the findings are %+v", found)
	}
	if event(connectors.TableDescribed, "") == nil {
		t.Error("an event after the loss has no finding")
	}
	event(connectors.TableReloadBegun, "r")
	event(connectors.TableReloadEnded, "r")
	if finding := event(connectors.TableDescribed, ""); finding != nil || len(found) > 0 {
		t.Errorf("after the reload: %+v, %+v", finding, found)
	}
}

// columnIn returns connectortest.Tables.Column.
func columnIn(s testkit.SearchServer, prefix string) func(t testing.TB, table, column string) []string {
	return func(t testing.TB, table, column string) (values []string) {
		for _, source := range s.Documents(t, prefix+table) {
			var doc map[string]json.RawMessage
			if err := json.Unmarshal(source, &doc); err != nil {
				t.Fatal(err)
			}
			if string(doc[column]) == "null" {
				delete(doc, column)
			}
			values = append(values, cmp.Or(strings.Trim(string(doc[column]), `"`), "NULL"))
		}
		return values
	}
}

func TestRoundTrips(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix := s.Prefix(t)
	connectortest.RoundTrips{
		Server: s.Addr(), Column: columnIn(s, prefix), Tables: 32,
		RequestsPerTable: 1, // the mapping for the partial row
		Open: func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask {
			k := &task{}
			tc.Config[keyURL], tc.Config[keyIndex] = "http://"+addr, prefix+"${table}"
			tc.Config[keyVersions] = prefix + "versions"
			if err := k.Open(t.Context(), tc); err != nil {
				t.Fatal(err)
			}
			return k
		},
	}.Run(t)
}

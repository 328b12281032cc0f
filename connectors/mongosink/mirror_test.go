package mongosink

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readAll returns the documents of a collection or view in the order of their _id.
func readAll(t testing.TB, db *mongo.Database, name string) (docs []bson.Raw) {
	t.Helper()
	cursor, err := db.Collection(name).Aggregate(t.Context(), mongo.Pipeline{operation("$sort", "_id", 1)})
	noError(t, err)
	noError(t, cursor.All(t.Context(), &docs))
	return docs
}

func TestTableCases(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	const noShape, noSchema = "the sink keeps only mirrors", "a collection needs no declaration"
	connectortest.Tables{
		Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
			maps.Copy(tc.Config, map[string]string{keyURI: srv.URL, keyDatabase: db.Name(), "schema.evolution": "evolve"})
			m := &mirror{}
			noError(t, m.Open(t.Context(), tc))
			return m
		},
		Column: columnIn(db),
		Columns: func(t testing.TB, table string) (names []string) {
			for _, stored := range readAll(t, db, catalogName) {
				if stored.Lookup("_id").Type != bson.TypeString { // the record of an owner
					continue
				}
				var l layout
				if noError(t, bson.Unmarshal(stored, &l)); l.Name == table {
					for _, c := range l.Columns {
						names = append(names, c.Name)
					}
				}
			}
			for _, doc := range readAll(t, db, table) { // a field that the layout lacks must show
				elements, err := doc.Elements()
				noError(t, err)
				for _, e := range elements {
					names = append(names, e.Key())
				}
			}
			slices.Sort(names)
			return slices.Compact(names)
		},
		Drop:    func(t testing.TB, table, _ string) { noError(t, db.Collection(table).Drop(t.Context())) },
		Crashes: true,
		Skip: map[string]string{
			"soft_delete": noShape, "history": noShape, "zero_date": "zero dates stay text",
			"changed_shape": noShape, "removed_column_of_history": noShape,
			"missing_table": noSchema, "missing_column": noSchema, "lost_column": noSchema,
		},
	}.Run(t)
}

// mirrored is a table "t" of a source, and a mirror of it.
type mirrored struct {
	t       *testing.T
	db      *mongo.Database
	config  map[string]string
	m       *mirror
	table   *record.Table
	dialect string
	offset  int64
}

func newMirrored(t *testing.T, dialect string) *mirrored {
	srv := testkit.MongoDB(t)
	s := &mirrored{t: t, db: srv.Database(t), m: &mirror{}, dialect: dialect}
	s.config = map[string]string{
		keyURI: srv.URL, keyDatabase: s.db.Name(), "schema.evolution": "evolve", "truncate.enabled": "true",
		"rename.enabled": "true", "retype.enabled": "true",
	}
	noError(t, s.m.Open(t.Context(), connectors.TaskContext{
		Connector: "c", Tasks: 1, Config: s.config, Logger: slog.New(slog.DiscardHandler), Notes: connectortest.NewNotes(),
	}))
	t.Cleanup(func() { _ = s.m.Close() })
	return s
}

// define takes columns as "NAME TYPE". A name that ends with * is in the key.
func (s *mirrored) define(columns ...string) {
	s.table = &record.Table{Database: "shop", Name: "t"}
	for i, declared := range columns {
		name, typ, _ := strings.Cut(declared, " ")
		c := record.ParseCanalType(typ)
		if c.Name = strings.TrimSuffix(name, "*"); c.Name != name {
			s.table.Key = append(s.table.Key, i)
		}
		s.table.Columns = append(s.table.Columns, c)
	}
}

func (s *mirrored) record(c record.ChangeEvent) record.Record {
	s.offset++
	c.Table = s.table
	return record.Record{Topic: "src.shop.t", Origin: "stream", Offset: s.offset, TimestampMS: s.offset, Value: &c}
}

func (s *mirrored) event(kind connectors.TableEventKind, reload string) {
	s.t.Helper()
	d := &connectors.TableDefinition{ID: "t", Dialect: s.dialect}
	for i, c := range s.table.Columns {
		d.Columns = append(d.Columns, connectors.ColumnDefinition{ID: i + 1, Name: c.Name, Type: c.Type})
	}
	sample := s.record(upsert(slices.Repeat(record.Row{text("1")}, len(d.Columns))...))
	finding, err := s.m.FollowTable(s.t.Context(), connectors.TableEvent{
		Kind: kind, Reload: reload, Definition: d, Name: "shop.t", Origin: sample.Topic, Stream: true, Partitions: 1,
	}, &sample)
	if noError(s.t, err); finding != nil {
		s.t.Fatalf("finding: %+v", finding)
	}
}

func (s *mirrored) write(changes ...record.ChangeEvent) {
	s.t.Helper()
	var batch []record.Record
	for _, c := range changes {
		batch = append(batch, s.record(c))
	}
	noError(s.t, s.m.Put(s.t.Context(), batch))
	noError(s.t, s.m.Flush(s.t.Context()))
}

func upsert(values ...record.Datum) record.ChangeEvent {
	return record.ChangeEvent{Op: record.OpUpdate, After: values}
}

func (s *mirrored) expect(collection string, want ...string) {
	s.t.Helper()
	var got []string
	for _, doc := range readAll(s.t, s.db, collection) {
		printed, err := bson.MarshalExtJSON(doc, false, false)
		noError(s.t, err)
		got = append(got, string(printed))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s has\n%s\nwant\n%s", collection, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (s *mirrored) scan() (rows []string) {
	s.t.Helper()
	noError(s.t, (&task{}).ScanTable(s.t.Context(), s.config, "t", func([]connectors.ScannedColumn) error { return nil },
		func(values [][]byte) error {
			var cells []string
			for _, v := range values {
				if cells = append(cells, string(v)); v == nil {
					cells[len(cells)-1] = "NULL"
				}
			}
			rows = append(rows, strings.Join(cells, " | "))
			return nil
		}))
	slices.Sort(rows)
	return rows
}

func TestIndexesAndViewsSurvive(t *testing.T) {
	s := newMirrored(t, "mysql")
	s.define("id* int", "val int")
	s.event(connectors.TableDescribed, "")
	s.write(upsert(record.Int(1), record.Int(2)), upsert(record.Int(2), record.Int(3)))
	index := mongo.IndexModel{Keys: bson.D{{Key: "val", Value: 1}}}
	_, err := s.db.Collection("t").Indexes().CreateOne(t.Context(), index)
	noError(t, err)
	noError(t, s.db.CreateView(t.Context(), "v", "t", mongo.Pipeline{operation("$project", "id", 1)}))

	s.define("id varchar(9)", "val* int") // the first new _id is the second old one
	s.event(connectors.TableDescribed, "")
	s.expect("v", `{"_id":2,"id":"1"}`, `{"_id":3,"id":"2"}`)
	s.event(connectors.TableReloadBegun, "r")
	s.write(upsert(text("a"), record.Int(3)))
	s.event(connectors.TableReloadEnded, "r")
	s.expect("v", `{"_id":3,"id":"a"}`)
	if has, err := s.m.HasDependents(t.Context(), "t"); err != nil || !has {
		t.Errorf("the index is lost: %v", err)
	}

	surveyed := []connectors.SurveyedTable{{Table: s.table}, {Table: new(*s.table)}, {Table: new(*s.table)}}
	surveyed[1].Table.Name, surveyed[2].Table.Name = "v", "own"
	_, err = s.db.Collection("own").InsertOne(t.Context(), bson.D{})
	noError(t, err)
	plans, err := (&task{}).PlanTargets(t.Context(), s.config, surveyed)
	if err != nil || !plans[0].Exists || plans[0].Foreign || len(plans[1].Findings) != 1 || !plans[2].Foreign {
		t.Errorf("plans: %+v, %v", plans, err)
	}
}

// Names and values that MongoDB would take for its own notation stay the user's.
func TestAwkwardColumns(t *testing.T) {
	s := newMirrored(t, "postgres")
	s.define("id* int", "_id text", "$a.b json", "at datetime(6)", "day date")
	s.event(connectors.TableDescribed, "")
	s.write(upsert(record.Int(1), text(""), text(`{"$date":"x"}`), text("2024-02-29 10:00:00"), text("2024-02-29")),
		upsert(record.Int(2), record.Null(), text("null"), record.Null(), text("0000-00-00")),
		upsert(record.Int(3), text("x"), text("1"), record.Null(), record.Null()),
		upsert(record.Int(3), record.Datum{}, record.Null(), record.Null(), record.Null()))
	want := []string{
		`1 |  | {"$date":"x"} | 2024-02-29 10:00:00.000000 | 2024-02-29`, "2 | NULL | null | NULL | 0000-00-00",
		"3 | x | NULL | NULL | NULL",
	}
	if got := s.scan(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The documents of a MongoDB source keep the type of their _id, and a delete finds them by its
// text.
func TestDocumentsKeepTheirID(t *testing.T) {
	s := newMirrored(t, "")
	s.define("_id* varchar(255)", "doc json")
	s.event(connectors.TableDescribed, "")
	var puts, deletes []record.ChangeEvent
	var rows []string
	for id, typed := range map[string]string{
		"7": "7", "8": `"8"`, "1": "true", `{"a":1}`: `{"a":1}`,
		"65f000000000000000000001": `{"$oid":"65f000000000000000000001"}`,
	} {
		doc := `{"_id":` + typed + `,"doc":{"$date":"2024-02-29T10:00:00Z"}}`
		puts, rows = append(puts, upsert(text(id), text(doc))), append(rows, id+" | "+doc)
		deletes = append(deletes, record.ChangeEvent{Op: record.OpDelete, Before: record.Row{text(id), record.Null()}})
	}
	s.write(puts...)
	if slices.Sort(rows); !slices.Equal(s.scan(), rows) {
		t.Errorf("got %q, want %q", s.scan(), rows)
	}
	s.write(deletes...)
	s.expect("t")
}

func TestOnlyMirrorsFollowTables(t *testing.T) {
	for config, want := range map[string]bool{"": false, "evolve": true} {
		p, _ := connectors.Lookup("mongodb-sink")
		adapted := *p
		p.Adapt(&adapted, map[string]string{"schema.evolution": config})
		if _, follows := adapted.NewSink().(connectors.TableFollower); follows != want {
			t.Errorf("schema.evolution=%s: the task follows tables: %t", config, follows)
		}
	}
	_, problems := spec.Parse(map[string]string{
		keyURI: "mongodb://db", keyDatabase: "${database}", "schema.evolution": "evolve", keyStrategy: writeInsert,
	})
	if len(problems) != 2 {
		t.Errorf("problems: %v", problems)
	}
}

// A JSON value reads the same after its way through BSON.
func FuzzJSON(f *testing.F) {
	for _, seed := range []string{
		`{"$oid":"x","a":[1,2.50,null,true,{}]}`, `"\u00e9\n"`, "12345678901234567890.5", "-0", "[",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, given []byte) {
		v, err := fromJSON(given)
		if (err == nil) != json.Valid(given) {
			t.Fatalf("%q: %v", given, err)
		}
		raw, unfit := bson.Marshal(bson.D{{Key: "v", Value: v}})
		var want, got any
		if err != nil || unfit != nil || json.Unmarshal(given, &want) != nil {
			return
		}
		printed := appendJSON(nil, bson.Raw(raw).Lookup("v"))
		noError(t, json.Unmarshal(printed, &got))
		if !reflect.DeepEqual(got, want) && !tooManyDigits.Match(given) {
			t.Errorf("%s becomes %s", given, printed)
		}
	})
}

// tooManyDigits matches the numbers that may become text.
var tooManyDigits = regexp.MustCompile(`[0-9.]{35}|[eE][-+]?[0-9]{4}`)

// columnIn returns connectortest.Tables.Column.
func columnIn(db *mongo.Database) func(t testing.TB, table, column string) []string {
	return func(t testing.TB, table, column string) (values []string) { // the server prints the values
		asText := bson.D{{Key: "$toString", Value: "$" + column}}
		cursor, err := db.Collection(table).Aggregate(t.Context(), mongo.Pipeline{
			{{Key: "$project", Value: bson.D{{Key: "text", Value: asText}, {Key: "raw", Value: "$" + column}}}},
		})
		noError(t, err)
		var docs []struct {
			Text *string
			Raw  any
		}
		noError(t, cursor.All(t.Context(), &docs))
		for _, d := range docs {
			if f, ok := d.Raw.(float64); ok { // $toString rounds it
				d.Text = new(fmt.Sprint(f))
			}
			values = append(values, *cmp.Or(d.Text, new("NULL")))
		}
		return values
	}
}

package mongosink

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestRoundTrips(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	var hello struct {
		MaxWireVersion int `bson:"maxWireVersion"`
	}
	noError(t, db.RunCommand(t.Context(), map[string]int{"hello": 1}).Decode(&hello))
	if hello.MaxWireVersion < 25 {
		t.Skip("SKIP: MongoDB before 8.0 needs a request for each collection")
	}
	u, err := url.Parse(srv.URL)
	noError(t, err)
	connectortest.RoundTrips{
		Server: u.Host, Column: columnIn(db), Tables: 150,
		Open: func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask {
			maps.Copy(tc.Config, map[string]string{
				keyURI: "mongodb://" + addr + "/?directConnection=true", keyDatabase: db.Name(),
			})
			m := &mirror{}
			noError(t, m.Open(t.Context(), tc))
			return m
		},
	}.Run(t)
}

// The collections behind a refused document get their writes, and only that document is blamed.
func TestRefusalAmongCollections(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	_, err := db.Collection("t1").Indexes().CreateOne(t.Context(),
		mongo.IndexModel{Keys: map[string]int{"v": 1}, Options: options.Index().SetUnique(true)})
	noError(t, err)
	var batch []record.Record
	for i, name := range []string{"t0", "t1", "t1", "t2"} {
		table := &record.Table{Database: "shop", Name: name, Key: []int{0}, Columns: []record.Column{
			{Name: "id", Type: "int", Family: record.FamilyInt}, {Name: "v", Type: "int", Family: record.FamilyInt},
		}}
		row := record.Row{record.Int(int64(i)), record.Int(7)}
		c := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row}
		batch = append(batch, record.Record{Topic: name, Offset: int64(i), Value: c})
	}
	k := &task{}
	noError(t, k.Open(t.Context(), connectors.TaskContext{
		Connector: t.Name(), Config: map[string]string{keyURI: srv.URL, keyDatabase: db.Name()},
	}))
	defer k.Close()
	noError(t, k.Put(t.Context(), batch))
	err = k.Flush(t.Context())
	if blamed := connectors.Blamed(err); len(blamed) != 1 || blamed[0].Index != 2 {
		t.Fatalf("got %v, want the blame of record 2", err)
	}
	for i := range 3 {
		if got := columnIn(db)(t, fmt.Sprint("t", i), "v"); !slices.Equal(got, []string{"7"}) {
			t.Errorf("collection t%d has %v", i, got)
		}
	}
}

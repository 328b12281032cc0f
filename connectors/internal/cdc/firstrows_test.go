package cdc_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

func rowTexts(records []record.Record) (texts []string) {
	for _, r := range records {
		event := r.Value.(*record.ChangeEvent)
		texts = append(texts, fmt.Sprint(event.Table.Name, len(event.Table.Columns), event.After))
	}
	slices.Sort(texts)
	return texts
}

// firstRows counts the rows of each result of ReadFirstRows, and compares complete ones with ReadRows.
func (c *capture) firstRows(reader contract.RowReader, list []contract.Selection) map[int]int {
	counts, texts := map[int]int{}, map[int][]string{}
	const bytesMax = 1 << 20
	each := func(at int, records []record.Record) { counts[at], texts[at] = len(records), rowTexts(records) }
	_, _ = reader.(contract.FirstRowsReader).ReadFirstRows(c.t.Context(), list, bytesMax, each)
	for at, got := range texts {
		if len(got) == list[at].BatchRows {
			continue
		}
		var want []string
		c.check(reader.ReadRows(c.t.Context(), list[at], func(records []record.Record) error {
			want = append(want, rowTexts(records)...)
			return nil
		}))
		if !slices.Equal(got, want) {
			c.t.Errorf("%+v gives\n%q, but a read of its own gives\n%q", list[at], got, want)
		}
	}
	return counts
}

// A read that fails must not affect the others, and one that is too large must give no partial result.
func TestFirstRowsOfManyTables(t *testing.T) {
	on(t, allServers, func(c *capture) {
		c.set("shard.column", "_shard")
		c.exec("CREATE TABLE typed(id int PRIMARY KEY, s varchar(9), f float, d decimal(5,2), at timestamp NULL, b bit(3))",
			"INSERT INTO typed VALUES (1, 'ü;', 1.1, 2.5, '2020-01-02 03:04:05', b'101'), (2, '', NULL, NULL, NULL, NULL)",
			"CREATE TABLE keyless(a int)", "INSERT INTO keyless VALUES (1), (1), (2)",
			"CREATE TABLE void(id int PRIMARY KEY)", "CREATE TABLE dropped(id int PRIMARY KEY)",
			"CREATE TABLE wide(id int PRIMARY KEY, v "+c.either("text)", "longtext)"),
			"INSERT INTO wide VALUES (1, repeat('x', 3000000)), (2, repeat('y', 3000000)), (3, 'z')")
		reader, err := c.newTask().(contract.RowOpener).OpenRows(c.t.Context(), c.config)
		c.check(err)
		defer reader.Close()
		of := func(table, where string, rows int) contract.Selection {
			return contract.Selection{Schema: c.schema, Table: table, Where: where, BatchRows: rows}
		}
		c.firstRows(reader, []contract.Selection{of("dropped", "", 9)})
		c.exec("DROP TABLE dropped")
		got := c.firstRows(reader, []contract.Selection{
			of("typed", "", 9), of("dropped", "", 9), of("keyless", "", 9), of("absent", "", 9), of("void", "", 9),
			of("typed", "unknown=1", 9), of("wide", "id=3", 9), of("keyless", "", 2), of("wide", "", 9),
		})
		if want := map[int]int{0: 2, 2: 3, 4: 0, 6: 1, 7: 2}; !maps.Equal(got, want) {
			c.t.Errorf("the reads have %v rows, want %v", got, want)
		}
	})
}

func TestFirstRowsOfManyCollections(t *testing.T) {
	t.Parallel()
	server, c := testkit.MongoDB(t), newCapture(t)
	db := server.Database(t)
	c.set("connector.class", "mongodb", "mongodb.connection.string", server.URL)
	for name, value := range map[string]string{"small": "a", "wide": strings.Repeat("x", 3_000_000)} {
		_, err := db.Collection(name).InsertMany(t.Context(), []bson.M{{"v": value}, {"v": value}, {"v": value}})
		c.check(err)
	}
	reader, err := c.newTask().(contract.RowOpener).OpenRows(t.Context(), c.config)
	c.check(err)
	defer reader.Close()
	of := func(collection string, rows int) contract.Selection {
		return contract.Selection{Schema: db.Name(), Table: collection, BatchRows: rows}
	}
	got := c.firstRows(reader, []contract.Selection{of("wide", 9), of("small", 9), of("absent", 9), of("small", 2)})
	if want := map[int]int{1: 3, 2: 0, 3: 2}; !maps.Equal(got, want) {
		t.Errorf("the reads have %v rows, want %v", got, want)
	}
}

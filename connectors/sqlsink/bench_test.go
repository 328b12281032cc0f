package sqlsink

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// orders is the table that Millrace is measured with beside Debezium (internal/dev/bench), and its rows.
func orders() *record.Table {
	t := &record.Table{Database: "d", Name: "orders", Key: []int{0}}
	for _, c := range [][2]string{
		{"id", "bigint unsigned"},
		{"customer_id", "int"},
		{"sku", "varchar(32)"},
		{"qty", "int"},
		{"price", "decimal(12,2)"},
		{"status", "enum('new','paid','shipped','done')"},
		{"note", "varchar(200)"},
		{"created_at", "datetime(6)"},
		{"updated_at", "timestamp(3)"},
		{"payload", "json"},
		{"flag", "tinyint(1)"},
		{"weight", "double"},
	} {
		t.Columns = append(t.Columns, col(c[0], c[1]))
	}
	return t
}

func order(n int) record.Row {
	return record.Row{
		record.Uint(uint64(n)), record.Int(int64(n % 10007)), record.Text(fmt.Appendf(nil, "SKU-%08d", n%5003)), record.Int(int64(n%17 + 1)), record.Text(fmt.Appendf(nil, "%d.%02d", n%1000, n%100)),
		record.Uint(uint64(1 + n%4)), record.Text(fmt.Appendf(nil, "note number %d some text that is of medium length", n)), text("2026-01-01 00:00:01.000000"), record.Int(1767225600000000 + int64(n)*1000),
		record.Text(fmt.Appendf(nil, `{"a": %d, "b": "x%d"}`, n, n)), record.Int(int64(n % 2)), record.Float64(float64(n) / 3),
	}
}

// batchRows is about what a sink task gets at once: 8 MiB of messages of 550 bytes are 15,000.
const batchRows = 10_000

// BenchmarkPostgres compares the sink, exactly once and by upserts, with a loader that does nothing but COPY the same rows, ready as text, into the same table, a
// transaction for each batch: the limit. insert has rows that are new, update such as are there.
//
//	make bench-go PKG=./connectors/sqlsink BENCH=Postgres
func BenchmarkPostgres(b *testing.B) {
	b.Run("copy", func(b *testing.B) {
		s, k := benchTarget(b)
		conn, err := pgx.Connect(b.Context(), s.url)
		if err != nil {
			b.Fatal(err)
		}
		defer conn.Close(b.Context())
		shape, err := k.topics.schema.fit(b.Context(), k.topics.schema.tables["orders"], orders())
		if err != nil {
			b.Fatal(err)
		}
		n := 0
		measure(b, func() {
			b.StopTimer()
			var rows []byte
			for range batchRows {
				n++
				if rows, err = postgres.AppendRow(rows, &sqldb.Change{Row: order(n), Shape: shape}, false, false); err != nil {
					b.Fatal(err)
				}
			}
			b.StartTimer()
			tx, err := conn.Begin(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			if _, err := conn.PgConn().CopyFrom(b.Context(), bytes.NewReader(rows), "COPY orders FROM STDIN"); err != nil {
				b.Fatal(err)
			}
			if err := tx.Commit(b.Context()); err != nil {
				b.Fatal(err)
			}
		})
	})
	for _, mode := range []string{"insert", "update"} {
		b.Run(mode, func(b *testing.B) {
			_, k := benchTarget(b)
			tab := orders()
			n, offset := 0, int64(0)
			list := make([]record.Record, batchRows)
			make1 := func() {
				for i := range list {
					n++
					offset++
					list[i] = record.Record{Topic: "t", Offset: offset, Value: &record.ChangeEvent{Table: tab, Op: record.OpCreate, After: order(n)}}
				}
			}
			write := func() {
				if err := k.Put(b.Context(), list); err != nil {
					b.Fatal(err)
				}
				if err := k.Flush(b.Context()); err != nil {
					b.Fatal(err)
				}
			}
			const there = 20 * batchRows
			if mode == "update" {
				for n < there {
					make1()
					write()
				}
			}
			measure(b, func() {
				b.StopTimer()
				if mode == "update" && n >= there {
					n = 0
				}
				make1()
				b.StartTimer()
				write()
			})
		})
	}
}

func measure(b *testing.B, f func()) {
	b.Helper()
	for b.Loop() {
		f()
	}
	b.ReportMetric(batchRows*float64(b.N)/b.Elapsed().Seconds(), "rows/s")
}

// benchTarget is a database with the table, made by the sink.
func benchTarget(b *testing.B) (server, *task) {
	b.Helper()
	s := pgServer(b)
	k := s.sink(b, 1)
	if err := put(b, k, &record.ChangeEvent{Table: orders(), Op: record.OpCreate, After: order(0)}); err != nil {
		b.Fatal(err)
	}
	return s, k
}

// BenchmarkUpsert writes the same rows into MariaDB.
func BenchmarkUpsert(b *testing.B) {
	k := mysqlServer(b, testkit.MariaDB).sink(b, 1)
	tab := orders()
	list := make([]record.Record, batchRows)
	n := 0
	measure(b, func() {
		b.StopTimer()
		for i := range list {
			n++
			event := &record.ChangeEvent{Table: tab, Op: record.OpCreate, After: order(n)}
			list[i] = record.Record{Topic: "t", Offset: int64(n), Value: event}
		}
		b.StartTimer()
		if err := k.Put(b.Context(), list); err != nil {
			b.Fatal(err)
		}
		if err := k.Flush(b.Context()); err != nil {
			b.Fatal(err)
		}
	})
}

package cdc

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// The schemas of the records beside the rows, as Debezium has them.
var (
	beatKeySchema = &record.Schema{
		Type: record.TypeStruct, Name: "io.debezium.connector.common.ServerNameKey", Version: 1,
		Fields: []record.Field{{Name: "serverName", Schema: &record.Schema{Type: record.TypeString}}},
	}
	beatSchema = &record.Schema{
		Type: record.TypeStruct, Name: "io.debezium.connector.common.Heartbeat", Version: 1,
		Fields: []record.Field{{Name: "ts_ms", Schema: &record.Schema{Type: record.TypeInt64}}},
	}
	txnKeySchema = &record.Schema{
		Type: record.TypeStruct, Name: "io.debezium.connector.common.TransactionMetadataKey", Version: 1,
		Fields: []record.Field{{Name: "id", Schema: &record.Schema{Type: record.TypeString}}},
	}
	collectionSchema = &record.Schema{
		Type: record.TypeStruct, Optional: true, Name: "event.collection", Version: 1, Fields: []record.Field{
			{Name: "data_collection", Schema: &record.Schema{Type: record.TypeString}}, {Name: "event_count", Schema: &record.Schema{Type: record.TypeInt64}},
		},
	}
	txnSchema = &record.Schema{
		Type: record.TypeStruct, Name: "io.debezium.connector.common.TransactionMetadataValue", Version: 1, Fields: []record.Field{
			{Name: "status", Schema: &record.Schema{Type: record.TypeString}},
			{Name: "id", Schema: &record.Schema{Type: record.TypeString}},
			{Name: "event_count", Schema: &record.Schema{Type: record.TypeInt64, Optional: true}},
			{Name: "data_collections", Schema: &record.Schema{Type: record.TypeArray, Optional: true, Items: collectionSchema}},
			{Name: "ts_ms", Schema: &record.Schema{Type: record.TypeInt64}},
		},
	}
)

// Beat is a heartbeat record.
func Beat(topic, prefix string) record.Record {
	now := time.Now().UnixMilli()
	return record.Record{
		Topic: topic, Partition: 0, TimestampMS: now,
		Key:   &record.Struct{Schema: beatKeySchema, Values: []any{prefix}},
		Value: &record.Struct{Schema: beatSchema, Values: []any{now}},
	}
}

// Beat adds a heartbeat record, where they are asked for, and runs the query that goes with it.
func (o *Options) Beat(b *Batch, run func(sql string) error) error {
	if !o.Beats {
		return nil
	}
	if o.BeatQuery != "" {
		if err := run(o.BeatQuery); err != nil && !connectors.IsRetriable(err) {
			return configdef.Errorf("%s: %w", configdef.Ref(KeyBeatQuery), err)
		}
	}
	b.Records = append(b.Records, Beat(o.BeatTopic, o.Prefix))
	return nil
}

// TxnCount counts what a transaction has delivered, and what it would have had a restart not skipped it.
type TxnCount[T interface {
	comparable
	fmt.Stringer
}] struct {
	// Open: a transaction is in progress, and its rows are counted.
	Open      bool
	topic, id string
	pending   bool // BEGIN is not written yet
	total     int64
	order     []T
	tables    map[T]int64
}

// Reset forgets the transaction in progress.
func (t *TxnCount[T]) Reset() {
	t.pending, t.Open, t.total, t.order = false, false, 0, t.order[:0]
	clear(t.tables)
}

// Begin notes that the transaction id has begun. Its record is written with the first row, so that a restart between
// the two does not write it twice; partial: the transaction was delivered in part before a restart, and its record with
// it.
func (t *TxnCount[T]) Begin(topic, id string, partial bool) {
	t.Open, t.topic, t.id, t.pending = true, topic, id, !partial
}

// Place counts a row that is about to be written, and notes its place in the transaction. ms is the transaction's time.
func (t *TxnCount[T]) Place(b *Batch, table T, src *record.Source, ms int64) {
	t.writeBegin(b, ms)
	if t.tables == nil {
		t.tables = map[T]int64{}
	}
	if t.tables[table] == 0 {
		t.order = append(t.order, table)
	}
	t.tables[table]++
	t.total++
	src.TxnID, src.TxnOrder, src.TxnTableOrder = t.id, t.total, t.tables[table]
}

// End writes the transaction's end, if it is counted.
func (t *TxnCount[T]) End(b *Batch, ms int64) {
	if !t.Open {
		return
	}
	t.writeBegin(b, ms)
	t.Open = false
	collections := []any{}
	for _, table := range t.order {
		collections = append(collections, &record.Struct{
			Schema: collectionSchema,
			Values: []any{table.String(), t.tables[table]},
		})
	}
	b.Records = append(b.Records, txnRecord(t.topic, "END", t.id, t.total, collections, ms))
}

func (t *TxnCount[T]) writeBegin(b *Batch, ms int64) {
	if t.pending {
		t.pending = false
		b.Records = append(b.Records, txnRecord(t.topic, "BEGIN", t.id, nil, nil, ms))
	}
}

func txnRecord(topic, status, id string, count, collections any, ms int64) record.Record {
	return record.Record{
		Topic: topic, Partition: record.AnyPartition, TimestampMS: ms,
		Key:   &record.Struct{Schema: txnKeySchema, Values: []any{id}},
		Value: &record.Struct{Schema: txnSchema, Values: []any{status, id, count, collections, ms}},
	}
}

package clickhousesink

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Helper tasks share a first load (decision 15). ClickHouse cannot fence their inserts, and a late
// one could undo a rebuild, a swap or a truncation. So a helper stores the encoded rows of a block
// in a working table, and task 0 passes these bytes on to the copy. Task 0 waits for no helper, and
// writes the rows itself after any error.

const (
	// blocksPerPartition is the number of blocks that task 0 drops together.
	blocksPerPartition = 16
	// noOffer is the offer in the row of a block.
	noOffer = -1
)

var errNeedsOrder = errors.New("the rows need the table's earlier changes")

// sharedLoad is the working table of a shared load.
type sharedLoad struct {
	// client is nil if the sink cannot share a load.
	client *client
	table  string

	// epoch is that of the last offer that the helper has read, if found is true.
	epoch uint64
	found bool
	// version and read tell the age of the helper's columns.
	version int64
	read    time.Time
}

func newSharedLoad(s server, cfg *taskConfig, connector string) sharedLoad {
	if c, ok := s.(*client); ok && cfg.serverVersion >= tokens && !cfg.mode.insert {
		return sharedLoad{client: c, table: scratchPrefix("load", connector)}
	}
	return sharedLoad{}
}

// encodedBlock is the result of a helper.
type encodedBlock struct {
	// From is the offset of its first record, and Base the version of offset 0.
	From    int64
	Base    uint64
	Inserts []encodedInsert
	Counts  follow.Counts
}

// encodedInsert has the rows of one table. Columns describes the table as the helper has read it.
type encodedInsert struct {
	Table, Topic, Token string
	Columns             [][]string
	Names               []string
	Native              []byte
}

// BlockOffsets returns the number of messages in a block. Each block makes a part and costs several
// requests, so it needs thousands of rows. Without steps, a message has up to 64 rows or 32 kB.
func (*task) BlockOffsets(hasSteps bool) int64 {
	if hasSteps {
		return 8192
	}
	return 384
}

// store inserts an offer or a block.
func (l *sharedLoad) store(ctx context.Context, epoch uint64, block int32, offer int64, data []byte) error {
	row := binary.LittleEndian.AppendUint64(nil, epoch)
	row = binary.LittleEndian.AppendUint32(row, uint32(block))
	row = binary.LittleEndian.AppendUint64(row, uint64(offer))
	row = append(binary.AppendUvarint(row, uint64(len(data))), data...)
	return l.client.insert(ctx, "INSERT INTO "+l.table+" FORMAT RowBinary", fmt.Sprint(epoch, block, offer), row)
}

func (l *sharedLoad) dropBefore(ctx context.Context, block int32) error {
	rows, err := l.client.query(ctx, fmt.Sprintf("SELECT DISTINCT _partition_id FROM %s WHERE block<%d",
		l.table, block-block%blocksPerPartition))
	for i := 0; i < len(rows) && err == nil; i++ {
		_, err = l.client.query(ctx, "ALTER TABLE "+l.table+" DROP PARTITION ID "+literal(rows[i][0]))
	}
	return err
}

// exists spares the server's log an exception for a missing table.
func (l *sharedLoad) exists(ctx context.Context) (bool, error) {
	if l.client == nil {
		return false, nil
	}
	rows, err := l.client.query(ctx, "SELECT ''"+fromTables(l.table))
	return len(rows) > 0, err
}

// OfferedLoad returns the offset from which helpers may encode blocks, or -1.
func (t *task) OfferedLoad(ctx context.Context, _ connectors.TopicPartition) (int64, error) {
	l := &t.load
	if !l.found {
		if exists, err := l.exists(ctx); !exists {
			return noOffer, err
		}
	}
	rows, err := l.client.query(ctx, "SELECT toString(epoch), toString(offer) FROM "+l.table+
		" WHERE offer>=0 ORDER BY epoch DESC, offer DESC LIMIT 1")
	if hasCode(err, 60) { // task 0 has dropped the table
		err = nil
	}
	if l.found = len(rows) > 0; !l.found {
		return noOffer, err
	}
	if l.epoch, err = strconv.ParseUint(rows[0][0], 10, 64); err != nil {
		return noOffer, err
	}
	return strconv.ParseInt(rows[0][1], 10, 64)
}

// WriteBlock stores the loaded rows of a block as a helper, and reports whether it has. rows gets
// the present offer, and returns nil if that does not cover the block. version changes with each
// table event.
func (t *task) WriteBlock(
	ctx context.Context, tp connectors.TopicPartition, block int32, version int64,
	rows func(offered int64) ([]record.Record, error),
) (written bool, err error) {
	offered, err := t.OfferedLoad(ctx, tp)
	if err != nil || offered < 0 {
		return false, err
	}
	records, err := rows(offered)
	if err != nil || len(records) == 0 {
		return false, err
	}
	l := &t.load
	if l.version != version || time.Since(l.read) > lookAge { // task 0 also widens columns without an event
		l.version, l.read = version, time.Now()
		t.db.restrictToSelects(l.client)
		t.catalog.forgetTables()
	}
	b, err := t.encodeBlock(ctx, tp, records)
	if err != nil {
		return false, err
	}
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(b); err != nil || data.Len() > answerMax {
		return false, err
	}
	if err := ctx.Err(); err != nil { // a finding has retired the helper
		return false, err
	}
	err = l.store(ctx, l.epoch, block, noOffer, data.Bytes())
	return err == nil, err
}

// encodeBlock is Put and Flush without the inserts.
func (t *task) encodeBlock(
	ctx context.Context, tp connectors.TopicPartition, records []record.Record,
) (*encodedBlock, error) {
	defer t.batch.reset()
	*t.counts = follow.Counts{}
	from := t.versions.partitionOf(tp, records[0].Offset)
	if err := t.versions.base(ctx); err != nil {
		return nil, err
	}
	if err := t.collector.collect(ctx, records); err != nil {
		return nil, err
	}
	b := &encodedBlock{From: records[0].Offset, Base: from.base}
	for _, table := range t.batch.order {
		tgt, rows := t.batch.pending[table].t, t.batch.pending[table].rows
		engine, err := t.db.engine(ctx, table)
		if err == nil {
			err = t.matcher.renew(tgt, rows)
		}
		if err != nil {
			return nil, err
		}
		has, topic := rows[0].shape.has, records[rows[0].index].Topic
		differs := func(r row) bool {
			return r.deleted || r.partial || r.shape.has != has || records[r.index].Topic != topic
		}
		if !strings.HasSuffix(engine, "ReplacingMergeTree") || len(tgt.arranged) > 0 ||
			tgt.find(contract.RowColumn) >= 0 || slices.ContainsFunc(rows, differs) {
			return nil, fmt.Errorf("table %s: %w", table, errNeedsOrder)
		}
		names, columns, guilty := t.encoder.encode(tgt, has, rows)
		if len(guilty) > 0 {
			return nil, guilty[0]
		}
		for _, c := range columns {
			t.counts.ZeroDates += c.zeroDates
		}
		b.Inserts = append(b.Inserts, encodedInsert{
			Table: table, Topic: topic, Token: t.encoder.token(table, rows), Columns: tgt.told, Names: names,
			Native: appendBlock(nil, names, columns, len(rows)),
		})
	}
	b.Counts = *t.counts
	return b, nil
}

package clickhousesink

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/connectors/internal/follow"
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

// sharedLoad is the working table of a shared load.
type sharedLoad struct {
	// client is nil if the sink cannot share a load.
	client *client
	table  string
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

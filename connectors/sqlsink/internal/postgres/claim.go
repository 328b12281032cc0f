package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

func (p *pgDatabase) Claim(ctx context.Context, o sqldb.Claim) (next int64, epoch uint64, err error) {
	held, err := p.ClaimAll(ctx, []sqldb.Claim{o})
	if err != nil {
		return 0, 0, err
	}
	return held[0].Next, held[0].Epoch, nil
}

// ClaimAll implements sqldb.Database. The claims commit together.
func (p *pgDatabase) ClaimAll(ctx context.Context, claims []sqldb.Claim) ([]sqldb.Held, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	defer p.rest()
	var batch pgx.Batch
	held := make([]sqldb.Held, len(claims))
	for i, o := range claims {
		text := "INSERT INTO " + dialect{}.Quote(o.Table) + " AS o VALUES ($1,$2,$3,-1,$4) " +
			"ON CONFLICT (connector, topic, kpartition) DO UPDATE SET " +
			"next_offset = CASE WHEN o.epoch < $5 THEN -1 ELSE o.next_offset END, " +
			"epoch = greatest(o.epoch, excluded.epoch) RETURNING next_offset, epoch"
		batch.Queue(text, o.Connector, o.Partition.Topic, o.Partition.Partition, int64(o.Epoch), int64(o.Void)).
			QueryRow(func(row pgx.Row) error { return row.Scan(&held[i].Next, &held[i].Epoch) })
	}
	return held, p.conn.SendBatch(ctx, &batch).Close()
}

package mysql

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// claimsPerScript keeps a request below the smallest default of max_allowed_packet.
const claimsPerScript = 500

// claimSQL returns the two statements of a claim, and their arguments.
func claimSQL(o sqldb.Claim) (statements [2]string, args [2][]any) {
	table := dialect{}.Quote(o.Table)
	// Assignments are made from left to right: the offset is judged by the epoch that stored it.
	statements[0] = "INSERT INTO " + table + " VALUES (?,?,?,-1,?) ON DUPLICATE KEY UPDATE " +
		"next_offset=IF(epoch<?,-1,next_offset), epoch=GREATEST(epoch, VALUES(epoch))"
	statements[1] = "SELECT next_offset, epoch FROM " + table + " WHERE connector=? AND topic=? AND kpartition=?"
	key := []any{o.Connector, o.Partition.Topic, o.Partition.Partition}
	return statements, [2][]any{slices.Concat(key, []any{o.Epoch, o.Void}), key}
}

func (m *mysqlDatabase) Claim(ctx context.Context, o sqldb.Claim) (next int64, epoch uint64, err error) {
	statements, args := claimSQL(o)
	if _, err := m.db.ExecContext(ctx, statements[0], args[0]...); err != nil {
		return 0, 0, err
	}
	err = m.db.QueryRowContext(ctx, statements[1], args[1]...).Scan(&next, &epoch)
	return next, epoch, err
}

// ClaimAll implements sqldb.Database. Each claim commits by itself.
func (m *mysqlDatabase) ClaimAll(ctx context.Context, claims []sqldb.Claim) (all []sqldb.Held, _ error) {
	for some := range slices.Chunk(claims, claimsPerScript) {
		claim := m.claimTogether
		if !m.runsScripts || strings.Contains(some[0].Table, "?") { // the driver could not fill in the arguments
			claim = m.claimEach
		}
		held, err := claim(ctx, some)
		if err != nil {
			return nil, err
		}
		all = append(all, held...)
	}
	return all, nil
}

func (m *mysqlDatabase) claimEach(ctx context.Context, claims []sqldb.Claim) (held []sqldb.Held, err error) {
	held = make([]sqldb.Held, len(claims))
	for i := 0; i < len(claims) && err == nil; i++ {
		held[i].Next, held[i].Epoch, err = m.Claim(ctx, claims[i])
	}
	return held, err
}

func (m *mysqlDatabase) claimTogether(ctx context.Context, claims []sqldb.Claim) (held []sqldb.Held, err error) {
	var texts []string
	var allArgs []any
	for _, o := range claims {
		statements, args := claimSQL(o)
		texts, allArgs = append(texts, statements[:]...), append(append(allArgs, args[0]...), args[1]...)
	}
	err = queryScript(ctx, m.db, strings.Join(texts, ";"), allArgs, func(_ int, values [][]byte) {
		if values == nil {
			return
		}
		next, errNext := strconv.ParseInt(string(values[0]), 10, 64)
		epoch, errEpoch := strconv.ParseUint(string(values[1]), 10, 64)
		if errNext == nil && errEpoch == nil {
			held = append(held, sqldb.Held{Next: next, Epoch: epoch})
		}
	})
	if err == nil && len(held) != len(claims) {
		err = errors.New("the table of offsets lacks a row that was just written")
	}
	return held, err
}

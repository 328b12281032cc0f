package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// refusalsMax bounds the requests of ReadScript, because each repeats all remaining statements.
const refusalsMax = 16

var _ snapshot.ScriptReader[*reader] = (*snapshotConn)(nil)

// ReadScript implements snapshot.ScriptReader. Each read has its own transaction, which frees its lock.
func (c *snapshotConn) ReadScript(ctx context.Context, reads []snapshot.TableRead[*reader], out *snapshot.ScriptRows,
) error {
	from, err := c.chunkConn(ctx)
	for next, refusals := 0, 0; err == nil && next < len(reads) && refusals < refusalsMax; refusals++ {
		next, err = from.runReads(ctx, reads, next, out)
		if _, isRefused := errors.AsType[*pgconn.PgError](err); isRefused { // the server ends a script at an error
			out.Discard()
			next++
			err = from.exec(ctx, "ROLLBACK")
		}
	}
	return err
}

// runReads sends the reads from an index on in one request. It returns the index of the first
// unfinished one.
func (c *conn) runReads(ctx context.Context, reads []snapshot.TableRead[*reader], next int, out *snapshot.ScriptRows,
) (int, error) {
	var script strings.Builder
	for _, read := range reads[next:] {
		r := read.Of
		script.WriteString(beginChunk + ";" + r.shape.keys.setPath)
		script.WriteString(r.sel + r.where(&read.Span) + " LIMIT " + strconv.Itoa(read.Limit) + ";")
		script.WriteString("SELECT " + r.presentDefinition() + "; COMMIT;")
	}
	results := c.c.Exec(ctx, script.String())
	for ; next < len(reads); next++ {
		definition, err := receiveRead(results, reads[next].Of, out)
		if errors.Is(err, snapshot.ErrScriptFull) {
			c.abandon()
		}
		if err != nil {
			return next, cmp.Or(results.Close(), err)
		}
		if definition == reads[next].Of.definition {
			out.Keep(next)
		} else {
			out.Discard()
		}
	}
	return next, results.Close()
}

// receiveRead passes on the rows of one read, and returns the definition that the table had meanwhile.
func receiveRead(results *pgconn.MultiResultReader, r *reader, out *snapshot.ScriptRows,
) (definition string, err error) {
	src := readAt(0)
	ignore := func([][]byte) error { return nil }
	receiveRow := func(vals [][]byte) error {
		return out.Add(func(b *cdc.Batch) error { return r.row(vals, b, &src) })
	}
	receiveDefinition := func(vals [][]byte) error {
		definition = string(vals[0])
		return nil
	}
	statements := []func([][]byte) error{ignore}
	if r.shape.keys.setPath != "" {
		statements = append(statements, ignore)
	}
	for _, receive := range append(statements, receiveRow, receiveDefinition, ignore) {
		if !results.NextResult() {
			return "", errors.New("a statement of the script has no result")
		}
		rows := results.ResultReader()
		for rows.NextRow() {
			if err := receive(rows.Values()); err != nil {
				return "", err
			}
		}
		if _, err := rows.Close(); err != nil {
			return "", err
		}
	}
	return definition, nil
}

package postgrescdc

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

var _ snapshot.ScriptReader[*reader] = (*snapshotConn)(nil)

// ReadScript implements snapshot.ScriptReader. Each read has its own transaction, which frees its lock.
func (c *snapshotConn) ReadScript(ctx context.Context, reads []snapshot.TableRead[*reader], out *snapshot.ScriptRows,
) error {
	from, err := c.chunkConn(ctx)
	for next := 0; err == nil && next < len(reads); {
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
	for next < len(reads) {
		definition, isComplete := receiveRead(results, reads[next].Of, out)
		if !isComplete {
			break
		}
		if definition == reads[next].Of.definition {
			out.Keep(next)
		} else {
			out.Discard()
		}
		next++
	}
	err := results.Close()
	if err == nil && next < len(reads) {
		err = errors.New("the server has answered fewer statements than it has got")
	}
	return next, err
}

// receiveRead passes on the rows of one read, and returns the definition that the table had meanwhile.
func receiveRead(results *pgconn.MultiResultReader, r *reader, out *snapshot.ScriptRows,
) (definition string, isComplete bool) {
	src := readAt(0)
	ignore := func([][]byte) {}
	statements := []func(vals [][]byte){ignore}
	if r.shape.keys.setPath != "" {
		statements = append(statements, ignore)
	}
	statements = append(statements,
		func(vals [][]byte) { out.Add(func(b *cdc.Batch) error { return r.row(vals, b, &src) }) },
		func(vals [][]byte) { definition = string(vals[0]) },
		ignore)
	for _, receive := range statements {
		if !results.NextResult() {
			return "", false
		}
		rows := results.ResultReader()
		for rows.NextRow() {
			receive(rows.Values())
		}
		if _, err := rows.Close(); err != nil {
			return "", false
		}
	}
	return definition, true
}

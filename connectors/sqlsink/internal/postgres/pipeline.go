package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// A batch of small transactions has few rows for each of many tables. A COPY into a temporary table would cost several
// round trips for each. So all these tables get prepared statements, which go to the server together.

const (
	// pipelineBytes bounds the values of a table in a pipeline, which the driver copies.
	pipelineBytes = 1 << 20
	// StagesCheap is the number of temporary tables from which on upsertFew avoids them. A commit empties them all.
	StagesCheap = 8
)

func (t *pgTransaction) Pipelines(tgt *sqldb.Table, list []sqldb.Change) bool {
	suitsCopy := len(list) >= BinaryLeast && sqldb.AllFresh(list)
	return fitsPipeline(tgt, list) && !(suitsCopy && t.bulk.Allows(tgt.Name))
}

// fitsPipeline reports whether the changes are few and small, and pipelineSQL can write all columns.
func fitsPipeline(tgt *sqldb.Table, list []sqldb.Change) bool {
	special := func(c sqldb.Column) bool { return c.Always && !c.Key || c.Cast == "" }
	return len(list) < sqldb.PipelineRows && sqldb.ValueBytes(list) < pipelineBytes &&
		!slices.ContainsFunc(tgt.Columns, special)
}

// upsertFew writes whole rows with a prepared statement if a temporary table would cost more. It reports whether it
// has written them. Otherwise the transaction is as before, and the general way finds the cause.
func (t *pgTransaction) upsertFew(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change) (bool, error) {
	stages := StagesCheap
	if len(list) >= BinaryLeast { // so many rows repay a temporary table, unless it replaces another one
		stages = stagesMax
	} else if slices.ContainsFunc(tgt.Columns, func(c sqldb.Column) bool { return c.UserType }) {
		stages = 0 // Each transaction would have to create its own temporary table.
	}
	if len(t.p.stages) < stages || !fitsPipeline(tgt, list) {
		return false, nil
	}
	if err := t.Exec(ctx, "SAVEPOINT few"); err != nil {
		return false, err
	}
	complete, err := t.SendPipeline(ctx, []sqldb.TableChanges{{Table: tgt, Rows: list}})
	if complete {
		return true, t.Exec(ctx, "RELEASE SAVEPOINT few")
	}
	if v := t.p.Judge(err); err != nil && (v == sqldb.Passing || v == sqldb.GaveWay) {
		return false, err
	}
	return false, t.Exec(ctx, "ROLLBACK TO SAVEPOINT few; RELEASE SAVEPOINT few")
}

// pipeline collects the statements for changes.
type pipeline struct {
	script
	// values holds the arguments of all statements, and text is a buffer.
	values, text []byte
	// invalid is set if a value has no form in its column.
	invalid bool
}

func (t *pgTransaction) SendPipeline(ctx context.Context, list []sqldb.TableChanges) (complete bool, err error) {
	return (&pipeline{db: t.p}).send(ctx, list)
}

// send adds changes, runs all statements, and reports whether each update has found its row.
func (b *pipeline) send(ctx context.Context, list []sqldb.TableChanges) (complete bool, err error) {
	owners := make([]*sqldb.TableChanges, len(b.statements)) // of each statement
	for i, one := range list {
		for _, changes := range [][]sqldb.Change{one.Deletes, one.Rows} {
			for len(changes) > 0 {
				n := 1
				for n < len(changes) && changes[0].Row != nil && !changes[0].Partial && changes[n].Joins(changes[0]) {
					n++
				}
				if b.addChanges(one.Table, changes[:n]); b.invalid {
					return false, nil
				}
				changes, owners = changes[n:], append(owners, &list[i])
			}
		}
	}
	tags, err := b.run(ctx)
	for i, tag := range tags {
		if tag.Delete() && tag.RowsAffected() == 0 {
			owners[i].MissedDelete = true
		}
	}
	return err == nil && !slices.ContainsFunc(tags, isMissedUpdate), err
}

func isMissedUpdate(tag pgconn.CommandTag) bool { return tag.Update() && tag.RowsAffected() == 0 }

// statements guards the first write of sqldb.Shape.Statement, because parallel connections share shapes.
var statements sync.Mutex

var binaryFormat = []int16{pgtype.BinaryFormatCode}

// addChanges adds the statement for whole rows, or for one delete or partial row. Each argument is
// an array of texts.
func (b *pipeline) addChanges(tgt *sqldb.Table, list []sqldb.Change) {
	s := list[0].Shape
	statements.Lock()
	if s.Statement == "" {
		s.Statement = pipelineSQL(tgt, list[0])
	}
	statements.Unlock()
	arguments := make([][]byte, len(s.Fields))
	for i := range arguments {
		if cap(b.values)-len(b.values) < valuesSpare { // a new block saves copying the earlier arguments
			b.values = make([]byte, 0, min(2*cap(b.values)+2*valuesSpare, valuesBlock))
		}
		from := len(b.values)
		b.values = b.appendArray(b.values, list, i)
		arguments[i] = b.values[from:]
	}
	b.add(s.Statement, arguments, binaryFormat)
}

// A pipeline keeps its arguments in blocks of up to valuesBlock bytes, and starts a new one when
// less than valuesSpare is left.
const (
	valuesBlock = 256 << 10
	valuesSpare = 1 << 10
)

var copyUnescaper = strings.NewReplacer(`\\`, `\`, `\t`, "\t", `\n`, "\n", `\r`, "\r")

// appendArray writes one field of all changes in the binary form of text[].
func (b *pipeline) appendArray(dst []byte, list []sqldb.Change, at int) []byte {
	// The header has the dimensions, a flag for nulls, the items' type, the length and the lower bound.
	for _, n := range [...]uint32{1, 1, pgtype.TextOID, uint32(len(list)), 1} {
		dst = binary.BigEndian.AppendUint32(dst, n)
	}
	for i := range list {
		f, row := &list[i].Shape.Fields[at], list[i].Row
		if row == nil {
			row = list[i].Key
		}
		text, err := appendField(b.text[:0], f, &row[f.At], b.db.keys.ZeroNull)
		b.text, b.invalid = text, b.invalid || err != nil
		if bytes.Equal(text, pgNull) {
			dst = binary.BigEndian.AppendUint32(dst, 1<<32-1)
			continue
		}
		if bytes.IndexByte(text, '\\') >= 0 {
			text = []byte(copyUnescaper.Replace(string(text)))
		}
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(text))), text...)
	}
	return dst
}

// pipelineSQL returns the statement for changes like c. It casts to types without a length: a cast would cut a long
// value, but the assignment rejects it.
func pipelineSQL(tgt *sqldb.Table, c sqldb.Change) string {
	d, s := dialect{}, c.Shape
	var columns, sets, same []string
	for i, f := range s.Fields {
		columns = append(columns, fmt.Sprintf("unnest($%d::text[])::%s", i+1, f.To.Cast))
		if equal := fmt.Sprintf("%s=($%d::text[])[1]::%s", d.Column(f.To.Name), i+1, f.To.Cast); f.InKey(s) {
			same = append(same, equal)
		} else {
			sets = append(sets, equal)
		}
	}
	table, where := d.Quote(tgt.Name), " WHERE "+strings.Join(same, " AND ")
	insert := "INSERT INTO " + table + " (" + sqldb.Names(d.Column, s.Fields, ",", "%s") +
		") OVERRIDING SYSTEM VALUE SELECT " + strings.Join(columns, ",")
	conflict := " ON CONFLICT (" + sqldb.Names(d.Column, s.Keys, ",", "%s") + ") DO "
	switch {
	case c.Row == nil:
		return "DELETE FROM " + table + where
	case c.Partial && len(sets) == 0:
		return "UPDATE " + table + " SET " + strings.Join(same, ",") + where
	case c.Partial:
		return "UPDATE " + table + " SET " + strings.Join(sets, ",") + where
	case len(s.Keys) == 0:
		return insert
	case len(replaced(s)) == 0:
		return insert + conflict + "NOTHING"
	}
	return insert + conflict + "UPDATE SET " + sqldb.Names(d.Column, replaced(s), ",", "%[1]s=excluded.%[1]s")
}

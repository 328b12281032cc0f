package cutover

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// largeObjectChunk is the number of bytes that one statement reads or writes.
	largeObjectChunk = 1 << 20
	// largeObjectPage is the number of objects that one statement compares.
	largeObjectPage = 500
)

// pgLargeObjectSums returns the number and a checksum of the existing objects among $1.
var pgLargeObjectSums = fmt.Sprintf(`SELECT oid::text, (WITH RECURSIVE part(n, sum, size) AS (
    SELECT 0::int8, '', %[1]d UNION ALL
    SELECT n+1, md5(sum||md5(data)), length(data) FROM part, lo_get(m.oid, n*%[1]d, %[1]d) data WHERE size=%[1]d)
  SELECT sum FROM part ORDER BY n DESC LIMIT 1) FROM pg_largeobject_metadata m WHERE oid=ANY($1::text::oid[])`,
	largeObjectChunk)

// largeObjectMover copies and compares PostgreSQL's large objects.
type largeObjectMover struct {
	Databases
	session  *ddlSession
	report   *report
	tables   tableList
	copies   copyList
	catalog  *sourceCatalog
	live     bool
	hasSteps bool
}

// moveLargeObjects copies the large objects to which a copy's columns of the types oid and lo
// refer. Other objects may belong to rows that the pipeline leaves out on purpose.
func (m largeObjectMover) moveLargeObjects(ctx context.Context, t *cutoverTable) error {
	if m.live { // the source may still change them, and none is ever overwritten
		return nil
	}
	for _, from := range t.source.list {
		to := t.target.find(from.name)
		refers := from.declared == "oid" || typeQualifier.ReplaceAllString(from.declared, "") == "lo"
		if !m.Source.Postgres || !m.Target.Postgres || to == nil || !refers {
			continue
		}
		if o, err := t.object("large objects", from.name), m.copyLargeObjects(ctx, t, to); err != nil {
			m.report.leave(o, err.Error())
		} else {
			m.report.note(o, nil)
		}
	}
	return ctx.Err()
}

func (m largeObjectMover) copyLargeObjects(ctx context.Context, t *cutoverTable, c *catalogColumn) error {
	rows, err := m.Target.QueryContext(ctx, "SELECT DISTINCT id::int8 FROM (SELECT "+m.Target.identifier(c.name)+
		"::oid FROM "+t.quoted+") t(id) WHERE id<>0 AND NOT EXISTS (SELECT FROM pg_largeobject_metadata WHERE oid=id)")
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var id int64
		if err := rows.Scan(&id); err != nil {
			return err
		}
		if err := m.copyLargeObject(ctx, id); err != nil && !errors.Is(err, sql.ErrNoRows) { // else the source lacks it too
			return fmt.Errorf("cannot copy large object %d: %w", id, err)
		}
	}
	return rows.Err()
}

// copyOtherLargeObjects copies all large objects that the target lacks.
func (m largeObjectMover) copyOtherLargeObjects(ctx context.Context) error {
	const page = "SELECT oid::text FROM pg_largeobject_metadata m WHERE oid>$1::text::oid ORDER BY m.oid LIMIT $2"
	for after := "0"; ; {
		ids, err := m.Source.texts(ctx, page, after, largeObjectPage)
		if err != nil || len(ids) == 0 {
			return err
		}
		after = ids[len(ids)-1][0]
		missing, err := m.Target.texts(ctx, "SELECT id FROM unnest($1::text::oid[]) id WHERE NOT EXISTS "+
			"(SELECT FROM pg_largeobject_metadata WHERE oid=id)", "{"+strings.Join(slices.Concat(ids...), ",")+"}")
		if err != nil {
			return err
		}
		for _, v := range missing {
			id, _ := strconv.ParseInt(v[0], 10, 64) // the server has printed a number
			if err := m.copyLargeObject(ctx, id); err != nil {
				return fmt.Errorf("cannot copy large object %d: %w", id, err)
			}
		}
	}
}

// copyLargeObject uses a transaction, so that an interrupted cut-over leaves no partial object.
func (m largeObjectMover) copyLargeObject(ctx context.Context, id int64) error {
	tx, err := m.session.conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	const read = "SELECT lo_get(oid, $2::int8, $3::int) FROM pg_largeobject_metadata WHERE oid=$1::int8::oid"
	write := "SELECT lo_put(lo_create($1::int8::oid), $2::int8, $3::bytea)"
	for offset := 0; ; offset += largeObjectChunk {
		var data []byte
		if err := m.Source.QueryRowContext(ctx, read, id, offset, largeObjectChunk).Scan(&data); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, write, id, offset, append([]byte{}, data...)); err != nil {
			return err
		}
		if write = "SELECT lo_put($1::int8::oid, $2::int8, $3::bytea)"; len(data) < largeObjectChunk {
			return tx.Commit()
		}
	}
}

// compareLargeObjects lists the source's large objects that the target lacks, or has with another
// content. The cut-over never overwrites one, because the application may have changed it.
func (m largeObjectMover) compareLargeObjects(ctx context.Context) {
	o, count, example := SchemaObject{Kind: "large objects", Name: "pg_largeobject"}, 0, ""
	for after := "0"; m.Source.Postgres && !m.live; {
		ids, err := m.Source.texts(ctx, "SELECT oid::text FROM pg_largeobject_metadata m WHERE oid>$1::text::oid "+
			"ORDER BY m.oid LIMIT "+strconv.Itoa(largeObjectPage), after)
		var equal map[string]bool
		if err == nil && len(ids) > 0 && m.Target.Postgres {
			equal, err = m.equalLargeObjects(ctx, ids)
		}
		if err != nil {
			m.report.leave(o, "cannot compare them: "+err.Error())
			return
		}
		if len(ids) == 0 {
			break
		}
		for _, v := range ids {
			if after = v[0]; !equal[after] {
				count, example = count+1, after
			}
		}
	}
	if count > 0 {
		m.report.leave(o, fmt.Sprintf("%d are missing or differ in the target, such as number %s; the cut-over copies only "+
			"missing ones to which a column of the type oid or lo refers, and only to PostgreSQL", count, example))
	}
}

func (m largeObjectMover) equalLargeObjects(ctx context.Context, ids [][]string) (map[string]bool, error) {
	array := func(rows [][]string) string {
		numbers := make([]string, len(rows))
		for i, v := range rows {
			numbers[i] = v[0]
		}
		return "{" + strings.Join(numbers, ",") + "}"
	}
	present, err := m.Target.texts(ctx, pgLargeObjectSums, array(ids))
	if err != nil {
		return nil, err
	}
	sums, equal := map[string]string{}, map[string]bool{}
	for _, v := range present {
		sums[v[0]] = v[1]
	}
	wanted, err := m.Source.texts(ctx, pgLargeObjectSums, array(present))
	for _, v := range wanted {
		equal[v[0]] = sums[v[0]] == v[1]
	}
	return equal, err
}

// moveAllLargeObjects also copies the objects to which no column of the type oid refers, if the
// pipeline copies all rows. The log lacks changes of large objects, so they wait for its end.
func (m largeObjectMover) moveAllLargeObjects(ctx context.Context) error {
	if m.live {
		return nil
	}
	copied := m.tables.copiedNames()
	leftOut := func(e catalogEntry) bool {
		return e.kind == "table" && !copied[e.schema+"."+e.name] && !isOwnName(e.name)
	}
	if m.hasSteps || slices.ContainsFunc(m.catalog.wanted, leftOut) {
		return m.copies.each(ctx, m.moveLargeObjects)
	}
	if err := m.copyOtherLargeObjects(ctx); err != nil {
		m.report.reject(SchemaObject{Kind: "large objects", Name: "pg_largeobject"}, err.Error())
	}
	return ctx.Err()
}

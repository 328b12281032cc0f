package postgrescdc

import (
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// The log has no trace of the changes of a table outside the publication. So a transaction counts
// as whole only after a reading of the catalog that has seen it. One reading serves a whole
// backlog.

const (
	// The pause after a reading is omissionShare times its duration, within these bounds.
	omissionShare                      = 10
	omissionPauseMin, omissionPauseMax = 20 * time.Millisecond, 500 * time.Millisecond
	// visibleWaitMax bounds the wait for a commit that needs a synchronous standby. That standby can
	// be the connector itself.
	visibleWaitMax = 2 * time.Second
)

// catalogDigestSQL returns a snapshot, and a text that changes with the tables and the
// publications.
const catalogDigestSQL = `SELECT txid_current_snapshot(), concat(count(*), ' ', sum(xmin::text::int8))
	FROM (SELECT xmin FROM pg_class WHERE relkind IN ('r','p') AND relpersistence<>'t'
	UNION ALL SELECT xmin FROM pg_publication_rel) versions`

// lateTableSQL takes the OIDs of a table's storage, of the table and of the publication. It
// returns the next transaction id, whether the table has ever had rows, and the ages of its oldest
// possible writer and of its publishing. A new table's relfrozenxid is the oldest transaction at
// its creation.
const lateTableSQL = `SELECT (SELECT x + age((x %% 4294967296)::text::xid)
		FROM txid_snapshot_xmax(txid_current_snapshot()) x),
	bool_or(pg_stat_get_tuples_inserted(c.oid)>0 OR relfilenode<>c.oid OR pg_relation_size(c.oid)>0),
	max(greatest(age(relfrozenxid), age(born.xmin))),
	(SELECT age(xmin) FROM pg_publication_rel WHERE prrelid=%[2]d AND prpubid=%[3]d)
	FROM pg_class c JOIN pg_attribute born ON attrelid=c.oid AND attnum=-1
	WHERE relkind='r' AND (c.oid=%[2]d OR c.oid=ANY(%[1]s))`

// lateTable is a table that the publication may have lacked at the stream's position.
type lateTable struct {
	*surveyed
	// isOurs means that the connector publishes the table itself.
	isOurs, hadRows bool
	// The transactions with ids in [from, until) may have changed it outside the publication.
	from, until int64
}

func (t *surveyed) isInPublication() bool { return t.published && !t.polled }

// update takes a result of lateTableSQL.
func (t *lateTable) update(row []string) {
	next := atoi(row[0])
	t.hadRows, t.from = t.hadRows || row[1] == "t", next-atoi(row[2])
	switch age := atoi(row[3]); {
	case !t.isInPublication():
		t.until = math.MaxInt64
	case t.isOurs:
		t.until = min(t.until, next)
	case age > 0:
		t.until = next - age + 1
	default: // it is published with its schema, or since before a wraparound
		t.until = 0
	}
}

// mayLack reports whether the log may lack a transaction's changes of the table. near is a recent
// transaction id, which has the upper half that the log omits.
func (t *lateTable) mayLack(xid uint32, near uint64) bool {
	full := int64(near) + int64(int32(xid-uint32(near)))
	return t.hadRows && t.from <= full && full < t.until
}

// omissionCheck marks the transactions that may lack changes of unpublished tables. It belongs to
// the stream's goroutine, and is nil without a target of whole transactions.
type omissionCheck struct {
	s *stream
	// tables matches the tables of these targets.
	tables *regexp.Regexp
	conn   *conn
	// visible and digest are from the last reading, and due is the earliest time of the next one.
	visible     *visibility
	digest      string
	due         time.Time
	publication uint32
	late        map[uint32]*lateTable
}

func newOmissionCheck(s *stream, tables string) (*omissionCheck, error) {
	pattern, err := regexp.Compile("^(?:" + tables + ")$")
	return &omissionCheck{s: s, tables: pattern}, err
}

func (o *omissionCheck) close() {
	if o != nil {
		o.conn.close()
		o.conn = nil
	}
}

// closeIfIdle closes the connection before a firewall can forget it.
func (o *omissionCheck) closeIfIdle() {
	if o != nil && time.Since(o.due) > watchTablesEvery {
		o.close()
	}
}

// mark adds the omissions of the stream's transaction, just before its end.
func (o *omissionCheck) mark(ctx context.Context) error {
	xid := o.s.txn.xid
	maps.DeleteFunc(o.late, func(_ uint32, t *lateTable) bool { return o.isAdopted(t.surveyed) })
	for began := time.Now(); !o.hasSeen(xid) && time.Since(began) < visibleWaitMax; {
		if err := backoff.Sleep(ctx, time.Until(o.due)); err != nil {
			return err
		}
		if err := o.read(ctx); err != nil {
			o.close()
			return fmt.Errorf("cannot check that transaction %d is whole: %w", xid, err)
		}
	}
	for _, t := range o.late {
		if t.mayLack(xid, o.visible.max) {
			o.s.snap.MarkOmission(t.id(), o.s.txnID())
		}
	}
	return nil
}

func (o *omissionCheck) hasSeen(xid uint32) bool {
	return o.visible != nil && int32(xid-uint32(o.visible.max)) < 0 && o.visible.sees([]uint32{xid})
}

// isAdopted reports whether the stream has passed all transactions from before a table's
// publishing.
func (o *omissionCheck) isAdopted(t *surveyed) bool {
	known := o.s.known.byOID[t.OID]
	stays := func(via string) bool { return slices.Contains(t.Via, via) }
	return t.isInPublication() && known != nil && slices.ContainsFunc(known.Via, stays)
}

func (o *omissionCheck) read(ctx context.Context) (err error) {
	if o.conn == nil {
		if o.conn, err = o.s.set.dial(ctx); err != nil {
			return err
		}
	}
	began := time.Now()
	row, err := o.conn.one(ctx, catalogDigestSQL)
	if err != nil {
		return err
	}
	pause := min(max(omissionShare*time.Since(began), omissionPauseMin), omissionPauseMax)
	if row[1] != o.digest {
		if err := o.findLateTables(ctx); err != nil {
			return err
		}
	}
	for oid, t := range o.late {
		facts, err := o.conn.one(ctx, fmt.Sprintf(lateTableSQL, oidArray(maps.Keys(t.Parts)), oid, o.publication))
		if err != nil {
			return err
		}
		t.update(facts)
	}
	o.digest, o.due = row[1], time.Now().Add(pause)
	o.visible, err = parseVisibility(row[0])
	return err
}

func (o *omissionCheck) findLateTables(ctx context.Context) error {
	set := o.s.set
	v, err := set.survey(ctx, o.conn, nil)
	if err != nil || v.info.pub == nil { // the stream fails without its publication
		return err
	}
	set.leaveOut(v.info, false)
	_, ours, _ := set.publishing(v.info) // watchTables reports the error
	ours = append(ours, o.s.snap.Expected()...)
	late := map[uint32]*lateTable{}
	for oid, t := range v.tables {
		name, isOurs := t.id().String(), slices.Contains(ours, t.id())
		if !o.tables.MatchString(name) || o.isAdopted(t) {
			continue
		}
		// A scratch table that stays unpublished must not stop a target of all tables for good. The
		// status names such a table.
		if byWildcard := o.tables.MatchString(name + "\x00"); byWildcard && !isOurs && !t.isInPublication() {
			continue
		}
		late[oid] = &lateTable{surveyed: t, isOurs: isOurs, until: math.MaxInt64}
		if old := o.late[oid]; old != nil && slices.Equal(old.Via, t.Via) {
			late[oid].hadRows, late[oid].until = old.hadRows, old.until
		}
	}
	o.late, o.publication = late, v.info.pub.oid
	return nil
}

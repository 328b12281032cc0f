package oraclecdc

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	ora "github.com/sijms/go-ora/v2"
	"github.com/sijms/go-ora/v2/network"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// oracle is a database over two sessions: LogMiner's state belongs to one, in the root of a container database; tables are read by the other.
type oracle struct {
	set       *settings
	pool      *sql.DB
	log, data *sql.Conn
	allLogged bool
	// zone is of the server's clock, which LogMiner's times are by. It changes with summer time.
	zone time.Duration
	// lacksCounters means that the user may not read V$SYSSTAT.
	lacksCounters bool
}

// formats are those that values are read by, from the log and from tables.
const formats = "ALTER SESSION SET NLS_DATE_FORMAT='YYYY-MM-DD HH24:MI:SS' NLS_TIMESTAMP_FORMAT='YYYY-MM-DD HH24:MI:SS.FF9' NLS_TIMESTAMP_TZ_FORMAT='YYYY-MM-DD HH24:MI:SS.FF9 TZH:TZM' " +
	"NLS_NUMERIC_CHARACTERS='.,' NLS_SORT=BINARY NLS_COMP=BINARY TIME_ZONE='+00:00'"

// connect logs in and looks at whether the log can be read.
func connect(ctx context.Context, s *settings) (database, error) {
	options := map[string]string{"CONNECT TIMEOUT": "10", "PREFETCH_ROWS": "1000"}
	if s.ssl {
		options["SSL"], options["SSL VERIFY"] = "true", "true"
	}
	pool, err := sql.Open("oracle", ora.BuildUrl(s.host, s.port, s.service, s.user, s.password, options))
	if err != nil {
		return nil, errors.New("the driver does not accept the connection's settings") // its error may show the URL
	}
	o := &oracle{set: s, pool: pool}
	if err := o.open(ctx); err != nil {
		o.close()
		return nil, err
	}
	return o, nil
}

func (o *oracle) open(ctx context.Context) (err error) {
	for _, c := range []**sql.Conn{&o.log, &o.data} {
		if *c, err = o.pool.Conn(ctx); err == nil {
			_, err = (*c).ExecContext(ctx, formats)
		}
		if err != nil {
			return o.explain(err)
		}
	}
	if o.set.pdb != "" {
		if _, err := o.data.ExecContext(ctx, "ALTER SESSION SET CONTAINER = "+quote(o.set.pdb)); err != nil {
			return configdef.Errorf("%s: %w", configdef.Ref(keyPDB), o.explain(err))
		}
		if _, err := o.data.ExecContext(ctx, formats); err != nil { // the container has defaults of its own
			return o.explain(err)
		}
	}
	var mode, least, all string
	var threads int
	err = o.log.QueryRowContext(ctx, "SELECT LOG_MODE, SUPPLEMENTAL_LOG_DATA_MIN, SUPPLEMENTAL_LOG_DATA_ALL, "+
		"(SELECT COUNT(*) FROM V$THREAD WHERE STATUS='OPEN') FROM V$DATABASE").
		Scan(&mode, &least, &all, &threads)
	switch {
	case err != nil:
		return o.explain(err)
	case mode != "ARCHIVELOG":
		return errors.New("the database does not archive its log: run SHUTDOWN IMMEDIATE, STARTUP MOUNT, ALTER DATABASE ARCHIVELOG, ALTER DATABASE OPEN")
	case least == "NO":
		return errors.New("the log lacks data that LogMiner needs: run ALTER DATABASE ADD SUPPLEMENTAL LOG DATA")
	case threads > 1:
		return fmt.Errorf("the database has %d instances (RAC); Millrace supports only a single instance", threads)
	}
	o.allLogged = all == "YES"
	return nil
}

// zoneOf reads +02:00.
func zoneOf(text string) (time.Duration, error) {
	t, err := time.Parse("-07:00", strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("cannot read the zone of the server's clock: %w", err)
	}
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second, nil
}

func (o *oracle) close() {
	for _, c := range []*sql.Conn{o.log, o.data} {
		if c != nil {
			_ = c.Close()
		}
	}
	_ = o.pool.Close()
}

// code is the number of an error of Oracle's; 0: it is none.
func code(err error) int {
	if oe, ok := errors.AsType[*network.OracleError](err); ok {
		return oe.ErrCode
	}
	return 0
}

// passing are the errors that end by themselves: a server that starts, stops or is short of memory,
// a network that is away, a log that is archived and written over while LogMiner reads it (310,
// 1284, 1291, 1333, 1343, 1371), and what a statement of the server's own fails of (604).
var passing = []int{
	28, 310, 604, 1012, 1033, 1034, 1089, 1090, 1092, 1284, 1291, 1333, 1343, 1371,
	3113, 3114, 3135, 4030, 4031, 12170, 12528, 12537, 12541, 12543, 12547,
}

func loginRefused(err error) bool {
	return slices.Contains([]int{1017, 1045, 28000, 28001, 28009}, code(err))
}

// explain says what an error means, and whether it may pass.
func (o *oracle) explain(err error) error {
	n := code(err)
	switch {
	case err == nil || errors.Is(err, context.Canceled):
		return err
	case loginRefused(err):
		return fmt.Errorf("the server refuses the login of user %q: %w", o.set.user, err)
	case n == 942 || n == 1031 || n == 6550 || n == 65048:
		return fmt.Errorf("user %q lacks a privilege; docs/guides/oracle.md lists the necessary grants: %w", o.set.user, err)
	case n == 1555 || n == 8180 || n == 8181:
		return needsSnapshot(fmt.Errorf("the database no longer has the rows as of the snapshot's SCN: "+
			"raise UNDO_RETENTION and enlarge the undo tablespace: %w", err))
	case n == 1466:
		return needsSnapshot(fmt.Errorf("the source cannot read the rows as of the snapshot's SCN, because a table "+
			"was created, altered or indexed after it: run no DDL during the new snapshot: %w", err))
	case n == 12505:
		return configdef.Errorf("the listener does not know the SID %q (%s): %w", o.set.service,
			configdef.Ref(keyService), err)
	case n == 12514: // it also knows none until the instance that starts has told it
		return connectors.Retriable(configdef.Errorf("the listener does not know the service %q: the database is still "+
			"starting, or %s is wrong: %w", o.set.service, configdef.Ref(keyService), err))
	case n == 0 || slices.Contains(passing, n):
		return connectors.Retriable(fmt.Errorf("cannot use the server at %s:%d: %w", o.set.host, o.set.port, err))
	}
	return err
}

// rows runs a query whose columns are text.
func (o *oracle) rows(ctx context.Context, c *sql.Conn, q string, args []any, row func([]sql.NullString) error) error {
	rows, err := c.QueryContext(ctx, q, args...)
	if err != nil {
		return o.explain(err)
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return o.explain(err)
	}
	values, into := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range values {
		into[i] = &values[i]
	}
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return o.explain(err)
		}
		if err := row(values); err != nil {
			return err
		}
	}
	return o.explain(rows.Err())
}

// now also learns by which time the server's clock goes.
func (o *oracle) now(ctx context.Context) (n uint64, err error) {
	const q = "SELECT TO_CHAR(CURRENT_SCN), TO_CHAR(SYSTIMESTAMP,'TZH:TZM') FROM V$DATABASE"
	err = o.rows(ctx, o.log, q, nil, func(v []sql.NullString) (err error) {
		zone, err := zoneOf(v[1].String)
		if err != nil {
			return err
		}
		o.zone = zone
		n, err = strconv.ParseUint(v[0].String, 10, 64)
		return err
	})
	return n, err
}

// redoCounters leaves errors to the session of LogMiner that follows an empty result.
func (o *oracle) redoCounters(ctx context.Context) string {
	if o.lacksCounters {
		return ""
	}
	const q = "SELECT TO_CHAR(SUM(VALUE)) FROM V$SYSSTAT WHERE NAME IN ('redo size','redo blocks written')"
	var sum sql.NullString
	err := o.log.QueryRowContext(ctx, q).Scan(&sum)
	o.lacksCounters = code(err) == 942 || code(err) == 1031
	return sum.String
}

// oldest asks both sessions: the root does not show all transactions of a pluggable database, which
// has undo segments of its own.
func (o *oracle) oldest(ctx context.Context) (first uint64, err error) {
	const q = "SELECT TO_CHAR(MIN(START_SCN)) FROM V$TRANSACTION WHERE START_SCN > 0"
	for _, c := range []*sql.Conn{o.log, o.data} {
		err := o.rows(ctx, c, q, nil, func(v []sql.NullString) error {
			if !v[0].Valid {
				return nil
			}
			n, err := strconv.ParseUint(v[0].String, 10, 64)
			if first == 0 || n < first {
				first = n
			}
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return first, nil
}

func (o *oracle) tables(ctx context.Context) ([]*catalogTable, error) {
	return readConsistently(ctx, o.keys, o.columns)
}

// catalogTries bounds the reads of tables whose keys keep changing.
const catalogTries = 5

// readConsistently gives tables the keys that they had when their columns were read. Each query of
// the dictionary has its own snapshot, so the keys must be the same before and after the columns.
func readConsistently(
	ctx context.Context, keys func(context.Context) (map[string][]string, error),
	columns func(context.Context) ([]*catalogTable, error),
) ([]*catalogTable, error) {
	before, err := keys(ctx)
	if err != nil {
		return nil, err
	}
	for range catalogTries {
		tables, err := columns(ctx)
		if err != nil {
			return nil, err
		}
		after, err := keys(ctx)
		if err != nil {
			return nil, err
		}
		isSame := true
		for _, t := range tables {
			t.key = after[t.owner+"."+t.name]
			isSame = isSame && slices.Equal(t.key, before[t.owner+"."+t.name])
		}
		if isSame {
			return tables, nil
		}
		before = after
	}
	return nil, connectors.Retriable(errors.New("cannot read the tables' keys: statements keep changing them"))
}

// keys returns the columns of the primary keys by OWNER.TABLE.
func (o *oracle) keys(ctx context.Context) (map[string][]string, error) {
	keys := map[string][]string{}
	err := o.rows(ctx, o.data, "SELECT K.OWNER, K.TABLE_NAME, C.COLUMN_NAME FROM ALL_CONSTRAINTS K "+
		"JOIN ALL_CONS_COLUMNS C ON C.OWNER=K.OWNER AND C.CONSTRAINT_NAME=K.CONSTRAINT_NAME "+
		"WHERE K.CONSTRAINT_TYPE='P' ORDER BY K.OWNER, K.TABLE_NAME, C.POSITION", nil, func(v []sql.NullString) error {
		name := v[0].String + "." + v[1].String
		keys[name] = append(keys[name], v[2].String)
		return nil
	})
	return keys, err
}

// columns returns the tables without their keys.
func (o *oracle) columns(ctx context.Context) ([]*catalogTable, error) {
	found := map[string]*catalogTable{}
	var out []*catalogTable
	err := o.rows(ctx, o.data, "SELECT C.OWNER, C.TABLE_NAME, C.COLUMN_NAME, C.DATA_TYPE, "+
		"TO_CHAR(GREATEST(C.CHAR_LENGTH, DECODE(C.DATA_TYPE, 'RAW', C.DATA_LENGTH, 0))), "+
		"TO_CHAR(NVL(C.DATA_PRECISION, -1)), TO_CHAR(NVL(C.DATA_SCALE, -1)), "+
		"CASE WHEN C.HIDDEN_COLUMN='YES' OR C.VIRTUAL_COLUMN='YES' THEN 'YES' END, CASE WHEN C.DATA_LENGTH > "+
		"DECODE(C.DATA_TYPE, 'RAW', 2000, 'VARCHAR2', 4000, 'NVARCHAR2', 4000) THEN 'YES' END "+
		"FROM ALL_TAB_COLS C JOIN ALL_TABLES T ON T.OWNER=C.OWNER AND T.TABLE_NAME=C.TABLE_NAME "+
		"WHERE T.TEMPORARY='N' AND T.NESTED='NO' AND T.SECONDARY='N' AND T.IOT_NAME IS NULL "+
		"AND C.OWNER NOT IN (SELECT USERNAME FROM ALL_USERS WHERE ORACLE_MAINTAINED='Y') "+
		"ORDER BY C.OWNER, C.TABLE_NAME, C.COLUMN_ID", nil, func(v []sql.NullString) error {
		owner, name := v[0].String, v[1].String
		if !o.set.reads(owner, name) {
			return nil
		}
		t := found[owner+"."+name]
		if t == nil {
			t = &catalogTable{owner: owner, name: name, logged: o.allLogged}
			found[owner+"."+name] = t
			out = append(out, t)
		}
		if v[7].Valid { // the log has them all the same
			t.hidden = append(t.hidden, v[2].String)
			return nil
		}
		c := catalogColumn{name: v[2].String, typ: v[3].String}
		if v[8].Valid { // MAX_STRING_SIZE=EXTENDED: the server stores and logs it as a large object
			c.typ = "extended " + c.typ
		}
		for i, to := range []*int{&c.length, &c.precision, &c.scale} {
			*to, _ = strconv.Atoi(v[4+i].String)
		}
		t.columns = append(t.columns, c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, o.rows(ctx, o.data, "SELECT OWNER, TABLE_NAME FROM ALL_LOG_GROUPS WHERE LOG_GROUP_TYPE='ALL COLUMN LOGGING'", nil, func(v []sql.NullString) error {
		if t := found[v[0].String+"."+v[1].String]; t != nil {
			t.logged = true
		}
		return nil
	})
}

func (o *oracle) scan(ctx context.Context, t *table, scn uint64, after []string, limit int, row func([]literal) error) error {
	q, args := scanSQL(t, scn, after, limit)
	values := make([]literal, len(t.Columns))
	return o.rows(ctx, o.data, q, args, func(v []sql.NullString) error {
		for i := range values {
			values[i] = literal{text: v[i].String, null: !v[i].Valid}
		}
		return row(values)
	})
}

// scanSQL makes the query for rows of a table: the next in the key's order, or all.
func scanSQL(t *table, scn uint64, after []string, limit int) (string, []any) {
	texts := make([]string, len(t.texts))
	for i, text := range t.texts {
		texts[i] = fmt.Sprintf(`%s AS "m$%d"`, text, i) // a name that is no column's
	}
	q := fmt.Sprintf("SELECT %s FROM %s.%s AS OF SCN %d", strings.Join(texts, ", "), quote(t.owner), quote(t.name), scn)
	if !t.ordered() {
		return q, nil
	}
	key := make([]string, len(t.Key))
	for i, at := range t.Key {
		key[i] = quote(t.Columns[at].Name)
	}
	var args []any
	if len(after) == len(key) {
		// (A, B) > (a, b), written out: A > a OR A = a AND B > b
		var either []string
		for i := range key {
			var all []string
			for j := 0; j <= i; j++ {
				args = append(args, after[j])
				bind := ":" + strconv.Itoa(len(args))
				if strings.HasPrefix(t.texts[t.Key[j]], "TO_CHAR(") {
					bind = "TO_NUMBER(" + bind + ")"
				}
				sign := " = "
				if j == i {
					sign = " > "
				}
				all = append(all, key[j]+sign+bind)
			}
			either = append(either, strings.Join(all, " AND "))
		}
		q += " WHERE " + strings.Join(either, " OR ")
	}
	return fmt.Sprintf("SELECT * FROM (%s ORDER BY %s) WHERE ROWNUM <= %d", q, strings.Join(key, ", "), limit), args
}

// logfile is a file of the redo log.
type logfile struct {
	name                  string
	first, next, sequence uint64
}

// lostError: the log does not go back to where it is needed.
type lostError struct{ text string }

func (e *lostError) Error() string        { return e.text + cdc.LeftoversByHand.Connector }
func (e *lostError) PipelineText() string { return e.text + cdc.LeftoversByHand.Pipeline }

// needsSnapshot marks an error after which the connector cannot continue at its position.
func needsSnapshot(err error) error {
	return connectors.WithCode(err, connectors.CodePositionLost, connectors.ActionReset)
}

func lost(err error) bool {
	_, ok := errors.AsType[*lostError](err)
	return ok
}

// chain returns the files that hold the log from an SCN on, without a gap. Of two copies the one that list has first is taken.
func chain(list []logfile, from uint64) ([]string, error) {
	slices.SortStableFunc(list, func(a, b logfile) int { return cmp.Compare(a.sequence, b.sequence) })
	list = slices.CompactFunc(list, func(a, b logfile) bool { return a.sequence == b.sequence })
	gone := func(what string) error {
		return needsSnapshot(&lostError{fmt.Sprintf("the server no longer has the log from SCN %d on, where the source "+
			"must continue: %s. To avoid a new snapshot, restore the archived logs (RMAN: RESTORE ARCHIVELOG FROM SCN %[1]d) "+
			"and register them. Keep archived logs longer than the longest transaction and the longest stop of the source",
			from, what)})
	}
	if len(list) == 0 {
		return nil, gone("no log file contains this SCN")
	}
	if list[0].first > from {
		return nil, gone(fmt.Sprintf("the oldest remaining log file, sequence %d, starts at %d", list[0].sequence,
			list[0].first))
	}
	names := make([]string, len(list))
	for i, l := range list {
		if i > 0 && l.sequence != list[i-1].sequence+1 {
			return nil, gone(fmt.Sprintf("log file sequence %d is missing", list[i-1].sequence+1))
		}
		names[i] = l.name
	}
	return names, nil
}

func (o *oracle) logfiles(ctx context.Context, from uint64) ([]string, error) {
	var list []logfile
	for _, q := range []string{
		"SELECT NAME, TO_CHAR(FIRST_CHANGE#), TO_CHAR(NEXT_CHANGE#), TO_CHAR(SEQUENCE#) FROM V$ARCHIVED_LOG WHERE NAME IS NOT NULL AND ARCHIVED='YES' AND DELETED='NO' AND STATUS='A' AND STANDBY_DEST='NO' AND NEXT_CHANGE# > :1 " +
			"AND RESETLOGS_CHANGE# = (SELECT RESETLOGS_CHANGE# FROM V$DATABASE)",
		"SELECT MIN(F.MEMBER), TO_CHAR(L.FIRST_CHANGE#), TO_CHAR(L.NEXT_CHANGE#), TO_CHAR(L.SEQUENCE#) FROM V$LOG L JOIN V$LOGFILE F ON F.GROUP#=L.GROUP# WHERE L.STATUS <> 'UNUSED' AND L.NEXT_CHANGE# > :1 " +
			"GROUP BY L.FIRST_CHANGE#, L.NEXT_CHANGE#, L.SEQUENCE#",
	} {
		err := o.rows(ctx, o.log, q, []any{strconv.FormatUint(from, 10)}, func(v []sql.NullString) error {
			l := logfile{name: v[0].String}
			var errs [3]error
			for i, to := range []*uint64{&l.first, &l.next, &l.sequence} {
				*to, errs[i] = strconv.ParseUint(v[1+i].String, 10, 64)
			}
			list = append(list, l)
			return errors.Join(errs[:]...)
		})
		if err != nil {
			return nil, err
		}
	}
	return chain(list, from)
}

func (o *oracle) mine(ctx context.Context, from uint64, tables []*table, row func(*redo) error) error {
	end, err := o.now(ctx)
	if err != nil || end <= from {
		return err
	}
	files, err := o.logfiles(ctx, from)
	if err != nil {
		return err
	}
	for i, name := range files {
		option := "DBMS_LOGMNR.ADDFILE"
		if i == 0 {
			option = "DBMS_LOGMNR.NEW"
		}
		if _, err := o.log.ExecContext(ctx, "BEGIN DBMS_LOGMNR.ADD_LOGFILE(LOGFILENAME => :1, OPTIONS => "+option+"); END;", name); err != nil {
			return fmt.Errorf("log file %s: %w", name, o.explain(err))
		}
	}
	start := fmt.Sprintf("BEGIN DBMS_LOGMNR.START_LOGMNR(STARTSCN => %d, ENDSCN => %d, OPTIONS => DBMS_LOGMNR.DICT_FROM_ONLINE_CATALOG + DBMS_LOGMNR.NO_ROWID_IN_STMT); END;", from, end)
	if _, err := o.log.ExecContext(ctx, start); err != nil {
		return fmt.Errorf("cannot start LogMiner at SCN %d: %w", from, o.explain(err))
	}
	err = o.rows(ctx, o.log, mineSQL(tables, o.set.pdb), nil, func(v []sql.NullString) error {
		r, err := o.redo(v)
		if err != nil {
			return err
		}
		return row(r)
	})
	if _, eerr := o.log.ExecContext(context.WithoutCancel(ctx), "BEGIN DBMS_LOGMNR.END_LOGMNR; END;"); err == nil { // it frees the server's memory
		err = o.explain(eerr)
	}
	return err
}

// mineSQL is the query for gaps, for the ends of transactions, for DDL, and for the changes of the
// tables. Each pluggable database counts its transactions by itself, so that those of others must
// not be seen.
func mineSQL(tables []*table, pdb string) string {
	var q strings.Builder
	fmt.Fprintf(&q, "SELECT TO_CHAR(SCN), XIDUSN||'.'||XIDSLT, TO_CHAR(XIDSQN), TO_CHAR(OPERATION_CODE), RS_ID||'.'||SSN, TO_CHAR(CSF), TO_CHAR(ROLLBACK), SEG_OWNER, TABLE_NAME, ROW_ID, SQL_REDO, TO_CHAR(STATUS), INFO, "+
		"TO_CHAR(TIMESTAMP,'YYYY-MM-DD HH24:MI:SS') FROM V$LOGMNR_CONTENTS WHERE OPERATION_CODE=%d OR (", codeGap)
	if pdb != "" {
		q.WriteString("SRC_CON_NAME=" + literalOf(pdb) + " AND ")
	}
	fmt.Fprintf(&q, "(OPERATION_CODE IN (%d,%d) OR OPERATION_CODE=%d AND SEG_OWNER NOT IN ('SYS','SYSTEM')",
		codeCommit, codeRollback, codeDDL)
	for i := 0; i < len(tables); {
		owner, names := tables[i].owner, []string{}
		for ; i < len(tables) && tables[i].owner == owner && len(names) < 1000; i++ { // the most that IN takes
			names = append(names, literalOf(tables[i].name))
		}
		fmt.Fprintf(&q, " OR OPERATION_CODE IN (%d,%d,%d,%d) AND SEG_OWNER=%s AND TABLE_NAME IN (%s)", codeInsert, codeDelete, codeUpdate, codeUnsupported, literalOf(owner), strings.Join(names, ","))
	}
	q.WriteString("))")
	return q.String()
}

func literalOf(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// redo reads a row of mineSQL.
func (o *oracle) redo(v []sql.NullString) (*redo, error) {
	r := &redo{slot: v[1].String, set: v[4].String, more: v[5].String == "1", rollback: v[6].String == "1", owner: v[7].String, table: v[8].String, rowid: v[9].String, sql: v[10].String, info: v[12].String}
	var errs [4]error
	r.scn, errs[0] = strconv.ParseUint(v[0].String, 10, 64)
	r.seq, errs[1] = strconv.ParseUint(v[2].String, 10, 64)
	r.code, errs[2] = strconv.Atoi(v[3].String)
	if v[11].Valid {
		r.status, errs[3] = strconv.Atoi(v[11].String)
	}
	if t, err := time.Parse(time.DateTime, v[13].String); err == nil {
		r.ms = t.Add(-o.zone).UnixMilli()
	}
	return r, errors.Join(errs[:]...)
}

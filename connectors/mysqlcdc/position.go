package mysqlcdc

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"uuid"

	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// logPos is a place in the binlog of one server.
type logPos struct {
	file string
	pos  uint64
}

func (p logPos) String() string { return p.file + ":" + strconv.FormatUint(p.pos, 10) }

// fileNumber is the number at the end of a binlog's name; it grows beyond its six digits.
func fileNumber(name string) uint64 {
	n, _ := strconv.ParseUint(name[strings.LastIndexByte(name, '.')+1:], 10, 64)
	return n
}

func (p logPos) Compare(o logPos) int {
	if c := cmp.Compare(fileNumber(p.file), fileNumber(o.file)); c != 0 {
		return c
	}
	return cmp.Compare(p.pos, o.pos)
}

// position is the stored offset, typed. The fields up to Snapshot have Debezium's names and meaning.
type position struct {
	// start of the transaction to go on in, and how much of it was delivered: all row events before Event, and Row rows
	// of that one. Event counts the row events of all tables, so that a changed filter moves nothing.
	at    logPos
	gtids string
	event int64
	row   int64
	// seen is the place of that row event as Debezium counts, which is what its offsets and ours have as "event": all events of the
	// transaction that come before it, its begin included. Foreign positions, Debezium's own, have only this count.
	seen     int64
	foreign  bool
	serverID uint32
	sec      int64
	// txn is the GTID of the transaction that event and row belong to, rowEvent the size of the server's row events, by which they count.
	txn        string
	rowEvent   uint64
	serverUUID string
	// file is the newest binlog file of that server whose start was read.
	file logFile
	// shapes are the versions of the parts that hold the tables' columns at this place. anew: they are not known, and a
	// new snapshot is to be made.
	shapes []int64
	anew   bool
	// xa are the XA transactions that are prepared and not decided, by their names.
	xa map[string]logPos
	// workingCopies are the tables of online schema changes, whose rows are left out.
	workingCopies []tableID
	// toolCopies are the tables that the triggers of pt-online-schema-change fill.
	toolCopies []tableID
	dropped    droppedTables
	snapshot.Stored
}

func (p *position) encode() map[string]any {
	out := map[string]any{
		"file": p.at.file, "pos": float64(p.at.pos), "server_id": float64(p.serverID), "ts_sec": float64(p.sec), "server_uuid": p.serverUUID,
	}
	if p.gtids != "" {
		out["gtids"] = p.gtids
	}
	if p.file.name != "" {
		out["newest_file"], out["newest_file_created"] = p.file.name, float64(p.file.created)
	}
	switch {
	case p.foreign: // it stays what it was until the transaction has come
		delete(out, "server_uuid")
		out["event"], out["row"] = float64(p.seen), float64(p.row)
	case p.event > 0 || p.row > 0:
		out["event"], out["row"], out["millrace_txn"] = float64(p.seen), float64(p.row), p.txn
		out["row_event"], out["row_event_size"] = float64(p.event), float64(p.rowEvent)
	}
	if len(p.shapes) > 0 {
		versions := make([]any, len(p.shapes))
		for i, v := range p.shapes {
			versions[i] = float64(v)
		}
		out["tables"] = versions
	}
	if p.anew {
		out["snapshot_needed"] = true
	}
	if len(p.xa) > 0 {
		xas := map[string]any{}
		for xid, at := range p.xa {
			xas[xid] = []any{at.file, float64(at.pos)}
		}
		out["xa_prepared"] = xas
	}
	encodeTables(out, "working_copies", p.workingCopies)
	encodeTables(out, "tool_copies", p.toolCopies)
	if p.dropped != "" {
		out["dropped_tables"] = string(p.dropped)
	}
	p.Encode(out)
	return out
}

func decodePosition(m map[string]any) (*position, error) {
	at, err := snapshot.Decode(m, literal)
	if err != nil {
		return nil, err
	}
	p := &position{Stored: at}
	num := func(key string) uint64 {
		switch v := m[key].(type) {
		case nil:
			return 0
		case float64:
			return uint64(v)
		case int64:
			return uint64(v)
		case int:
			return uint64(v)
		case json.Number:
			n, e := strconv.ParseUint(v.String(), 10, 64)
			if e != nil {
				err = fmt.Errorf("stored offset: %s is %v", key, v)
			}
			return n
		default:
			err = fmt.Errorf("stored offset: %s is %v, not a number", key, v)
			return 0
		}
	}
	str := func(key string) string { s, _ := m[key].(string); return s }
	p.at = logPos{str("file"), num("pos")}
	p.gtids = strings.Join(strings.Fields(str("gtids")), "")
	p.serverUUID, p.txn = str("server_uuid"), str("millrace_txn")
	p.file = logFile{str("newest_file"), uint32(num("newest_file_created"))}
	p.rowEvent = num("row_event_size")
	p.seen, p.event, p.row, p.sec, p.serverID = int64(num("event")), int64(num("row_event")), int64(num("row")), int64(num("ts_sec")), uint32(num("server_id"))
	_, ours := m["server_uuid"]
	_, counted := m["row_event"]
	switch {
	case ours && !counted: // as written before both were counted
		p.event, p.seen = p.seen, 0
	case !ours && p.seen == 0:
		// Debezium does not count within compressed transactions, where its row belongs to no event that can be told: begin the
		// transaction again rather than skip too much (I2).
		p.row = 0
	case !ours:
		p.foreign, p.event = true, 0
	}
	if versions, ok := m["tables"].([]any); ok {
		for _, v := range versions {
			p.shapes = append(p.shapes, number(v))
		}
	}
	p.workingCopies, p.toolCopies = decodeTables(m["working_copies"]), decodeTables(m["tool_copies"])
	dropped, _ := m["dropped_tables"].(string)
	p.dropped = droppedTables(dropped)
	p.anew, _ = m["snapshot_needed"].(bool)
	if xas, ok := m["xa_prepared"].(map[string]any); ok {
		p.xa = map[string]logPos{}
		for xid, v := range xas {
			var at logPos
			if list, _ := v.([]any); len(list) == 2 {
				at.file, _ = list[0].(string)
				switch n := list[1].(type) {
				case float64:
					at.pos = uint64(n)
				case json.Number:
					at.pos = atoi(n.String())
				}
			}
			p.xa[xid] = at
		}
	}
	if p.at.file == "" && p.gtids == "" {
		return nil, fmt.Errorf("stored offset has neither file nor gtids: %v", m)
	}
	return p, err
}

// gtidSet is the set of transactions delivered whole. nil where the server has no GTIDs.
type gtidSet struct {
	flavor string
	set    mysql.GTIDSet
	text   string // cache; empty: stale
}

func newGTIDSet(flavor, text string) (*gtidSet, error) {
	if flavor == mysql.MariaDBFlavor && text == "" {
		return &gtidSet{flavor: flavor, set: &mysql.MariadbGTIDSet{Sets: map[uint32]*mysql.MariadbGTID{}}}, nil
	}
	set, err := mysql.ParseGTIDSet(flavor, text)
	if err != nil {
		return nil, fmt.Errorf("cannot parse GTID set %q: %w", text, err)
	}
	return &gtidSet{flavor: flavor, set: set}, nil
}

func (g *gtidSet) String() string {
	if g == nil {
		return ""
	}
	if g.text == "" {
		g.text = g.set.String()
	}
	return g.text
}

var gtidNext = regexp.MustCompile(`GTID_NEXT= '([0-9a-fA-F-]{36}):(\d+)'`)

// continues reports whether a transaction, by what SHOW BINLOG EVENTS says of its GTID, is the one that follows the
// last of its server in the set.
func (g *gtidSet) continues(event string) bool {
	m := gtidNext.FindStringSubmatch(event)
	set, ok := g.set.(*mysql.MysqlGTIDSet)
	if m == nil || !ok {
		return false
	}
	id, err := uuid.Parse(m[1])
	if err != nil {
		return false
	}
	read := (*set)[[16]byte(id)][mysql.Tag{}]
	return len(read) > 0 && uint64(read[len(read)-1].Stop) == atoi(m[2])
}

// encodeTables stores tables in an offset as pairs of database and name, unless there are none.
func encodeTables(offset map[string]any, key string, tables []tableID) {
	var names []any
	for _, id := range tables {
		names = append(names, id.db, id.name)
	}
	if len(names) > 0 {
		offset[key] = names
	}
}

func decodeTables(value any) (tables []tableID) {
	for names, _ := value.([]any); len(names) >= 2; names = names[2:] {
		tables = append(tables, tableID{fmt.Sprint(names[0]), fmt.Sprint(names[1])})
	}
	return tables
}

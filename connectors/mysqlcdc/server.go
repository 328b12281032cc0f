package mysqlcdc

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// serverInfo is what the connector knows of the server.
type serverInfo struct {
	flavor, version, uuid string
	gtid                  bool
	lowerNames            bool // lower_case_table_names=1
	fullMetadata          bool
	logsCascades          bool   // MySQL 9.6 and later follow foreign keys above the storage engine
	rowImage              string // empty: FULL
	rowEvent              uint64 // binlog_row_event_max_size; 0: not known
	zeroPositions         bool   // MariaDB 11.4 and later log events without their position
	// zone is record.Table.Zone.
	zone    string
	dialect record.Dialect
	// variables and grants are the answers of the server.
	variables map[string]string
	grants    [][]string
}

// inspect checks that the server can be captured from. Problems are for the user; err is for a server that does not answer.
func (s *settings) inspect(ctx context.Context, c *conn) (*serverInfo, cdc.Refusals, error) {
	v, err := c.variables(ctx, "version", "innodb_native_foreign_keys", "log_bin", "binlog_format", "binlog_row_image",
		"binlog_row_value_options", "binlog_row_metadata", "server_uuid", "server_uid", "server_id", "gtid_mode",
		"binlog_row_event_max_size", "lower_case_table_names", "log_replica_updates", "log_slave_updates", "wsrep_on",
		implicitKeyVariable, "time_zone", "system_time_zone")
	if err != nil {
		return nil, nil, err
	}
	info := &serverInfo{flavor: mysql.MySQLFlavor, version: cmp.Or(v["version"], c.c.GetServerVersion()), variables: v}
	var major, minor int
	_, _ = fmt.Sscanf(info.version, "%d.%d", &major, &minor)
	if strings.Contains(strings.ToLower(info.version), "mariadb") {
		info.flavor = mysql.MariaDBFlavor
		info.zeroPositions = major > 11 || major == 11 && minor >= 4
	}
	info.logsCascades = info.flavor == mysql.MySQLFlavor && (major > 9 || major == 9 && minor >= 6) && v["innodb_native_foreign_keys"] != "ON"
	if info.uuid = v["server_uuid"]; info.uuid == "" {
		if info.uuid = v["server_uid"]; info.uuid == "" {
			info.uuid = "server-" + v["server_id"]
		}
	}
	info.lowerNames = v["lower_case_table_names"] == "1"
	info.rowEvent = atoi(v["binlog_row_event_max_size"])
	info.gtid = info.flavor == mysql.MariaDBFlavor || v["gtid_mode"] == "ON"
	info.fullMetadata = strings.EqualFold(v["binlog_row_metadata"], "FULL")
	info.zone, err = c.zone(ctx, v["time_zone"], v["system_time_zone"])
	if err != nil {
		return nil, nil, err
	}
	info.dialect, err = c.dialect(ctx, info.flavor)
	if err != nil {
		return nil, nil, err
	}
	var problems cdc.Refusals
	incomplete := func(format string, args ...any) *cdc.Refusal {
		return problems.Add(connectors.CodeLogIncomplete, keyHost, s.host, format, args...)
	}
	if v["log_bin"] != "ON" {
		incomplete("The server at %s writes no binlog", s.addr()).Advise("start it with log_bin and binlog_format=ROW")
	}
	if f, ok := v["binlog_format"]; ok && f != "ROW" {
		incomplete("The server at %s has binlog_format=%s, which does not log rows", s.addr(), f).
			Advise("run SET GLOBAL binlog_format='ROW'")
	}
	if f := v["binlog_row_image"]; f != "" && f != "FULL" {
		info.rowImage = f
	}
	if f := v["binlog_row_value_options"]; f != "" && info.rowImage != "" {
		incomplete("The server at %s has binlog_row_value_options=%s and binlog_row_image=%s, which log parts of JSON "+
			"documents without the documents", s.addr(), f, info.rowImage).
			Advise("run SET GLOBAL binlog_row_value_options=''")
	}
	if s.serverID == uint32(atoi(v["server_id"])) {
		problems.Add(connectors.CodeInvalidConfig, keyServerID, v["server_id"], "The server itself uses this id").
			Advise("choose another one")
	}
	grants, err := c.query(ctx, "SHOW GRANTS")
	if err != nil {
		return nil, nil, err
	}
	info.grants = grants
	if missing := missingPrivileges(grants); len(missing) > 0 {
		problems.Add(connectors.CodeMissingPrivilege, keyUser, s.user,
			"User %q lacks the privilege %s", s.user, strings.Join(missing, ", ")).Advise("run %s", s.grant())
	}
	return info, problems, nil
}

func atoi(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}

// missingPrivileges names what replication needs and no grant gives. A role may give it: then nothing is said.
func missingPrivileges(grants [][]string) []string {
	want := map[string][]string{
		"REPLICATION SLAVE":  {"REPLICATION SLAVE", "REPLICATION REPLICA"},
		"REPLICATION CLIENT": {"REPLICATION CLIENT", "BINLOG MONITOR"},
	}
	for _, g := range grants {
		text := strings.ToUpper(g[0])
		if strings.Contains(text, "ALL PRIVILEGES ON *.*") || !strings.Contains(text, " ON ") {
			return nil
		}
		for name, words := range want {
			for _, w := range words {
				if strings.Contains(text, w) {
					delete(want, name)
				}
			}
		}
	}
	var out []string
	for _, name := range []string{"REPLICATION CLIENT", "REPLICATION SLAVE"} {
		if _, ok := want[name]; ok {
			out = append(out, name)
		}
	}
	return out
}

// logStatus returns the binlog's file and position, binlog_do_db, binlog_ignore_db and, on MySQL, the executed GTIDs.
func (c *conn) logStatus(ctx context.Context) ([]string, error) {
	if !c.hasOldSyntax {
		row, err := c.one(ctx, "SHOW BINARY LOG STATUS")
		if err == nil || connectors.IsRetriable(err) || isRefusal(err) || ctx.Err() != nil {
			return row, err
		}
		c.hasOldSyntax = errorCode(err) == mysql.ER_PARSE_ERROR
	}
	return c.one(ctx, "SHOW MASTER STATUS")
}

// logEnd returns the end of the server's binlog and, on MySQL, the executed GTID set.
func (c *conn) logEnd(ctx context.Context) (logPos, string, error) {
	row, err := c.logStatus(ctx)
	if err != nil {
		return logPos{}, "", err
	}
	return parseLogStatus(row)
}

func parseLogStatus(row []string) (logPos, string, error) {
	if len(row) < 2 {
		return logPos{}, "", fmt.Errorf("the server reports no binlog position; check that log_bin is on")
	}
	gtids := ""
	if len(row) > 4 {
		gtids = strings.Join(strings.Fields(row[4]), "")
	}
	return logPos{row[0], atoi(row[1])}, gtids, nil
}

// owner is what MySQL's gtid_owned has behind a GTID: the threads that commit it.
var owner = regexp.MustCompile(`#\d+`)

// settledEnd returns the end of the log, and GTIDs that include all transactions before it. MySQL writes a transaction
// to its log before it counts it as executed, and before others see what it did: those in between are waited for.
func (c *conn) settledEnd(ctx context.Context, info *serverInfo) (at logPos, gtids string, err error) {
	if at, _, err = c.logEnd(ctx); err != nil || !info.gtid {
		return at, "", err
	}
	if info.flavor == mysql.MariaDBFlavor {
		row, err := c.one(ctx, fmt.Sprintf("SELECT BINLOG_GTID_POS(%s, %d)", quoteText(at.file), at.pos))
		if err != nil || len(row) == 0 {
			return at, "", err
		}
		return at, row[0], nil
	}
	row, err := c.one(ctx, "SELECT @@GLOBAL.gtid_owned")
	if err != nil {
		return at, "", err
	}
	if owned := owner.ReplaceAllString(strings.Join(strings.Fields(row[0]), ""), ""); owned != "" {
		// A session can own a GTID without an end (SET gtid_next), so the wait has one.
		if _, err := c.one(ctx, "SELECT WAIT_FOR_EXECUTED_GTID_SET("+quoteText(owned)+", 1)"); err != nil {
			return at, "", err
		}
	}
	row, err = c.one(ctx, "SELECT @@GLOBAL.gtid_executed")
	if err != nil {
		return at, "", err
	}
	return at, strings.Join(strings.Fields(row[0]), ""), nil
}

// start is the place from which a first run streams.
func (s *settings) start(ctx context.Context, c *conn, info *serverInfo) (*position, error) {
	at, gtids, err := c.settledEnd(ctx, info)
	if err != nil {
		return nil, err
	}
	return &position{at: at, gtids: gtids, serverUUID: info.uuid, Stored: snapshot.Begin(s.SnapshotMode != "no_data")}, nil
}

// available checks that the log still reaches back to p, and that p is a place of this server's.
func (s *settings) available(ctx context.Context, c *conn, info *serverInfo, p *position) error {
	if err := s.checkNotRestored(ctx, c, info, p); err != nil {
		return err
	}
	if info.gtid && p.gtids != "" {
		// How much of a transaction was delivered is counted in row events, which another server must cut alike.
		if p.serverUUID != "" && p.serverUUID != info.uuid && p.event+p.row > 0 && p.rowEvent != info.rowEvent {
			return cdc.PositionLost(fmt.Errorf("the stored offset is inside transaction %s, which server %s logged in row "+
				"events of %d bytes. This server, %s, has events of %d bytes: start it with binlog_row_event_max_size=%[3]d",
				p.txn, p.serverUUID, p.rowEvent, info.uuid, info.rowEvent))
		}
		if err := s.checkHasAll(ctx, c, info, p.gtids); err != nil {
			return err
		}
		if info.flavor == mysql.MariaDBFlavor {
			return s.reachesBack(ctx, c, p)
		}
		row, err := c.one(ctx, "SELECT GTID_SUBTRACT(@@GLOBAL.gtid_purged, "+quoteText(p.gtids)+")")
		if err != nil {
			return err
		}
		if row[0] != "" {
			return &purgedError{configdef.Errorf("the server has purged transactions %s, which Millrace has not read; "+
				"with %s=when_needed, it makes a new snapshot by itself", row[0], configdef.Ref(keySnapshotMode))}
		}
		return nil
	}
	if p.serverUUID != "" && p.serverUUID != info.uuid {
		return cdc.PositionLost(fmt.Errorf("the stored offset %s belongs to server %s, but this server is %s: a binlog "+
			"position is only valid on its own server. Use GTIDs for failover", p.at, p.serverUUID, info.uuid))
	}
	logs, err := c.query(ctx, "SHOW BINARY LOGS")
	if err != nil {
		return err
	}
	for _, l := range logs {
		if l[0] == p.at.file {
			return nil
		}
	}
	return &purgedError{configdef.Errorf("the server no longer has binlog %s, where the source must continue; with "+
		"%s=when_needed, it makes a new snapshot by itself", p.at.file, configdef.Ref(keySnapshotMode))}
}

const systemDatabases = "'mysql','sys','information_schema','performance_schema'"

// reachesBack checks that MariaDB's oldest log begins before p.
func (s *settings) reachesBack(ctx context.Context, c *conn, p *position) error {
	set, err := mysql.ParseMariadbGTIDSet(p.gtids)
	if err != nil {
		return fmt.Errorf("cannot parse stored GTID position %q: %w", p.gtids, err)
	}
	have := set.(*mysql.MariadbGTIDSet)
	oldest, err := c.one(ctx, "SHOW BINARY LOGS")
	if err != nil || oldest == nil {
		return err
	}
	row, err := c.one(ctx, "SELECT BINLOG_GTID_POS("+quoteText(oldest[0])+", 4)")
	if err != nil || len(row) == 0 || row[0] == "" {
		return err
	}
	begin, err := mysql.ParseMariadbGTIDSet(row[0])
	if err != nil {
		return fmt.Errorf("cannot parse GTID position %q: %w", row[0], err)
	}
	for domain, g := range begin.(*mysql.MariadbGTIDSet).Sets {
		if h := have.Sets[domain]; h == nil || h.SequenceNumber < g.SequenceNumber {
			return &purgedError{configdef.Errorf("the server's oldest binlog %s starts at GTID %s, but Millrace has only "+
				"read up to %s; with %s=when_needed, it makes a new snapshot by itself", oldest[0], row[0], p.gtids,
				configdef.Ref(keySnapshotMode))}
		}
	}
	return nil
}

// tables lists what the filter captures.
func (s *settings) tables(ctx context.Context, c *conn) (map[tableID]snapshot.Listed, error) {
	// MariaDB shows table_constraints only to who may do more than read.
	rows, err := c.query(ctx, "SELECT table_schema, table_name FROM information_schema.statistics WHERE index_name='PRIMARY' AND seq_in_index=1 AND table_schema NOT IN ("+systemDatabases+")")
	if err != nil {
		return nil, err
	}
	keyed := map[tableID]bool{}
	for _, r := range rows {
		keyed[tableID{r[0], r[1]}] = true
	}
	rows, err = c.query(ctx, "SELECT table_schema, table_name, table_rows, table_type FROM information_schema.tables "+
		"WHERE table_schema NOT IN ("+systemDatabases+")")
	if err != nil {
		return nil, err
	}
	out, seen := map[tableID]snapshot.Listed{}, map[tableID]bool{}
	for _, r := range rows {
		id := tableID{r[0], r[1]}
		seen[id] = true
		if !s.filter.table(id) {
			continue
		}
		isFollowed, err := c.hasRowEvents(ctx, id, r[3])
		if err != nil {
			return nil, err
		}
		if isFollowed {
			out[id] = snapshot.Listed{Rows: int64(atoi(r[2])), Keyless: !keyed[id]}
		}
	}
	return out, c.completeList(ctx, out, func(id tableID) bool { return !seen[id] && s.filter.table(id) })
}

package postgrescdc

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

func atoi(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}

// major is the server's version up to the first dot.
func (c *conn) major() int64 {
	v := c.c.ParameterStatus("server_version")
	return atoi(v[:len(v)-len(strings.TrimLeft(v, "0123456789"))])
}

// serverInfo is what the connector knows of the server.
type serverInfo struct {
	version   int // 150004
	standby   bool
	mayCreate bool // publications
	// tables are those that the filter captures, found in the catalog.
	tables []found
	pub    *publication // nil: it is not there
	have   map[tableID]publishedTable
	slot   *slotInfo // nil: it is not there
	// generated is the result of generatedIdentities.
	generated map[tableID]bool
	// unlogged are the tables that the filter captures, or whose rows it captures, and that no publication can have.
	unlogged []tableID
	// skipped are the names that skipExtensionTables has removed from tables.
	skipped []string
	// pendingLevel means that a restart of the server changes wal_level.
	pendingLevel bool
	// names has all tables of the database, by OID.
	names map[uint32]tableID
}

// found is a table of the catalog.
type found struct {
	id       tableID
	oid      uint32
	key      bool // it has a primary key
	identity string
	// told: the log tells which row an UPDATE or DELETE is of, so that it may be published. untold are the partitions of which it does not.
	told     bool
	untold   []string
	rows     int64
	readable bool
	hidden   bool // row-level security may hide rows of it from the user
	owned    bool
	// partitioned tables have their rows in their partitions.
	partitioned, partition bool
	// missed: it is partitioned, and the filter matches none of the partitions that hold its rows.
	missed bool
	// file and toast are those of tableState.
	file, toast uint32
	// unfillable means that the table has generated columns, and no primary key by which fill can read them.
	unfillable bool
	// ambiguous means that changes in the log can give two rows the same key, because the key is deferrable.
	ambiguous bool
	// polled means that the connector polls the table instead of publishing it.
	polled, unlogged bool
	ofExtension      bool
}

// writersFail: once it is published, its UPDATE and DELETE fail.
func (f *found) writersFail() bool { return !f.told }

// inspect checks that the server can be captured from; refusals does so for the tables. Problems are for the user; err is for a server that does not answer.
func (s *settings) inspect(ctx context.Context, c *conn) (*serverInfo, cdc.Refusals, error) {
	info := &serverInfo{}
	row, err := c.one(ctx, "SELECT current_setting('server_version_num'), current_setting('wal_level'), pg_is_in_recovery(), "+
		"current_setting('max_replication_slots'), pg_encoding_to_char(d.encoding), r.rolsuper OR r.rolreplication, has_database_privilege(d.oid, 'CREATE'), r.rolsuper, "+
		"(SELECT count(*) FROM pg_replication_slots), (SELECT pending_restart FROM pg_settings WHERE name='wal_level') "+
		"FROM pg_database d, pg_roles r WHERE d.datname=current_database() AND r.rolname=current_user")
	if err != nil {
		return nil, nil, err
	}
	if len(row) == 0 {
		return nil, nil, fmt.Errorf("the server accepts the login, but pg_roles does not contain the role %s", s.user)
	}
	info.version, info.pendingLevel = int(atoi(row[0])), row[9] == "t" && row[1] == "logical"
	var problems cdc.Refusals
	if info.version < 100000 {
		problems.Add(connectors.CodeServerSetting, keyHost, s.host,
			"The server at %s is older than PostgreSQL 10, the first version with pgoutput", s.addr())
		return info, problems, nil
	}
	if info.standby = row[2] == "t"; info.standby {
		problems.Add(connectors.CodeServerSetting, keyHost, s.host,
			"The server at %s is a standby", s.addr()).
			Advise("connect to the primary, and name the standby in %s", configdef.Ref(keyStandbyHost))
		return info, problems, nil
	}
	if row[1] != "logical" {
		problems.Add(connectors.CodeLogIncomplete, keyHost, s.host,
			"The server at %s has wal_level=%s, which logs too little", s.addr(), row[1]).
			Advise("run ALTER SYSTEM SET wal_level='logical' and restart it (RDS: rds.logical_replication=1)")
	}
	if row[4] != "UTF8" {
		problems.Add(connectors.CodeServerSetting, keyDatabase, s.db,
			"Database %s is in %s", s.db, row[4]).
			Advise("only UTF8 can be captured")
	}
	if row[5] != "t" && stateOf(s.tryReplication(ctx)) == statePrivilege {
		problems.Add(connectors.CodeMissingPrivilege, keyUser, s.user,
			"User %q lacks the replication privilege", s.user).
			Advise("run ALTER ROLE %s REPLICATION (RDS: GRANT rds_replication TO %s)", quoteName(s.user), quoteName(s.user))
	}
	if err = s.listTables(ctx, c, info); err != nil {
		return nil, nil, err
	}
	if info.generated, err = c.generatedIdentities(ctx); err != nil {
		return nil, nil, err
	}
	info.mayCreate = row[6] == "t"
	more, err := s.inspectPublication(ctx, c, info, row[7] == "t")
	if err != nil {
		return nil, nil, err
	}
	problems = append(problems, more...)
	s.markPolled(info)
	s.skipExtensionTables(info)
	if info.slot, err = c.slot(ctx, s.slot); err != nil {
		return nil, nil, err
	}
	if more, err = s.inspectStandby(ctx, c, info); err != nil {
		return nil, nil, err
	}
	problems = append(problems, more...)
	switch {
	case s.copySlot && info.version < 120000:
		problems.Add(connectors.CodeServerSetting, keySlotCopy, "true",
			"The server at %s is older than PostgreSQL 12, the first version that can copy slots", s.addr())
	case s.copySlot && info.slot == nil:
		problems.Add(connectors.CodeInvalidConfig, keySlot, s.slot,
			"The server at %s has no slot %s to copy", s.addr(), s.slot).
			Advise("name an existing slot, or leave out %s", keySlotCopy)
	case (s.copySlot || info.slot == nil) && atoi(row[8]) >= atoi(row[3]):
		problems.Add(connectors.CodeServerSetting, keySlot, s.slot,
			"All %s replication slots of the server are in use", row[3]).
			Advise("raise max_replication_slots, or drop unused slots (SELECT * FROM pg_replication_slots WHERE NOT active)")
	case info.slot == nil:
	case info.slot.plugin != "pgoutput":
		problems.Add(connectors.CodeInvalidConfig, keySlot, s.slot,
			"Slot %s uses the plugin %q, not pgoutput", s.slot, info.slot.plugin).
			Advise("choose another name")
	case info.slot.database != s.db:
		problems.Add(connectors.CodeInvalidConfig, keySlot, s.slot,
			"Slot %s belongs to database %s", s.slot, info.slot.database).
			Advise("choose another name")
	}
	return info, problems, nil
}

// some names a few of many.
func some(list []string) string {
	if len(list) > 5 {
		return strings.Join(list[:5], ", ") + fmt.Sprintf(" and %d more", len(list)-5)
	}
	return strings.Join(list, ", ")
}

// told is whether the log tells which row of a table an UPDATE or DELETE is of. A deferrable primary key does not.
const told = "(c.relreplident='f' OR EXISTS (SELECT 1 FROM pg_index i WHERE i.indrelid=c.oid AND " +
	"(c.relreplident='d' AND i.indisprimary AND i.indimmediate OR c.relreplident='i' AND i.indisreplident)))"

// ambiguousSQL is the condition for found.ambiguous.
const ambiguousSQL = "c.relreplident='f' AND " +
	"c.oid IN (SELECT indrelid FROM pg_index WHERE indisprimary AND NOT indimmediate)"

// listTables lists what the filter captures: partitions, or the partitioned table where the publication shows it in
// their place.
func (s *settings) listTables(ctx context.Context, c *conn, info *serverInfo) error {
	unfillable := "c.oid IN (SELECT a.attrelid FROM pg_attribute a WHERE " + c.generatedSQL() +
		" AND NOT a.attisdropped " +
		"AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid=a.attrelid AND i.indisprimary AND a.attnum<>ALL(i.indkey)))"
	rows, err := c.query(ctx, "SELECT n.nspname, c.relname, EXISTS (SELECT 1 FROM pg_index i WHERE i.indrelid=c.oid AND i.indisprimary), c.relreplident, c.reltuples::int8, "+
		"has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT'), pg_has_role(c.relowner, 'USAGE'), c.relkind, c.relispartition, c.oid, "+
		"(SELECT i.inhparent FROM pg_inherits i WHERE i.inhrelid=c.oid AND c.relispartition), row_security_active(c.oid), "+told+
		", c.relpersistence, c.relfilenode, c.reltoastrelid, "+unfillable+", "+ambiguousSQL+", c.relnatts=0, "+
		"c.oid IN (SELECT objid FROM pg_depend WHERE classid='pg_class'::regclass AND deptype='e') "+
		"FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace WHERE c.relkind IN ('r','p') AND c.relpersistence<>'t' AND n.nspname NOT LIKE 'pg\\_%' AND n.nspname<>'information_schema' ORDER BY 1, 2")
	if err != nil {
		return err
	}
	var out []found
	info.names = make(map[uint32]tableID, len(rows))
	captured := map[uint32]bool{}
	above, parts, untold := map[uint32]uint32{}, map[uint32]bool{}, map[uint32][]string{} // parts: whether the filter matches one of a table's, by its oid
	for _, r := range rows {
		above[uint32(atoi(r[9]))] = uint32(atoi(r[10]))
		captured[oidOf(r[9])] = s.filter.table(tableID{r[0], r[1]})
	}
	for _, r := range rows {
		t := found{
			id: tableID{r[0], r[1]}, key: r[2] == "t", identity: r[3], rows: max(0, atoi(r[4])), readable: r[5] == "t", owned: r[6] == "t",
			partitioned: r[7] == "p", partition: r[8] == "t", oid: uint32(atoi(r[9])), hidden: r[11] == "t", told: r[12] == "t",
			file: oidOf(r[14]), toast: oidOf(r[15]), unfillable: r[16] == "t", unlogged: r[13] == "u",
			ambiguous: r[17] == "t", ofExtension: r[19] == "t",
		}
		info.names[t.oid], t.told = t.id, t.told && !t.unlogged
		if r[18] == "t" && s.polls() { // most targets cannot have a table without columns
			continue
		}
		matches := captured[t.oid]
		if t.unlogged && !s.polls() {
			for at := above[t.oid]; at != 0 && s.viaRoot; at = above[at] {
				matches = matches || captured[at]
			}
			if matches && !t.partitioned {
				info.unlogged = append(info.unlogged, t.id)
			}
			continue
		}
		if matches || t.id == s.signals || s.isContext(t.id) {
			out = append(out, t)
		}
		for at := above[t.oid]; at != 0 && !t.partitioned; at = above[at] {
			parts[at] = parts[at] || matches || s.listed == keySchemaInclude && s.filter.Space(t.id.schema) // a list of tables may leave them out on purpose
			if !t.told {
				untold[at] = append(untold[at], t.id.quoted())
			}
		}
	}
	for i := range out {
		matched, has := parts[out[i].oid]
		out[i].missed, out[i].untold = has && !matched, untold[out[i].oid]
	}
	info.tables = out
	return nil
}

package mysqlcdc

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const taggedGTIDs = "tagged GTIDs" // only MySQL 8.3 and later has them

// reports are statements that have broken other connectors; internal/dev/peer-cases.md names the reports. Each case
// leaves rows in the table t. A title that begins with "mysql:" or "mariadb:" is only for that server.
var reports = map[string][]string{
	"synonyms of unsigned types": {
		"CREATE TABLE t (id INTEGER UNSIGNED PRIMARY KEY, a INT4 UNSIGNED, b MIDDLEINT UNSIGNED, c INT8 UNSIGNED, d INT1 ZEROFILL)",
		"INSERT INTO t VALUES (4294967295, 4294967295, 16777215, 18446744073709551615, 255)",
	},
	"MODIFY makes a column nullable without saying so": {
		"CREATE TABLE t (id INT PRIMARY KEY, a INT NOT NULL DEFAULT 5, b VARCHAR(5) NOT NULL)",
		"ALTER TABLE t MODIFY a BIGINT, CHANGE b c VARCHAR(9)", "INSERT INTO t VALUES (1, NULL, NULL)",
	},
	"BINARY as an attribute and as a type": {
		"CREATE TABLE t (id INT PRIMARY KEY, a CHAR(3) BINARY, b BINARY(3), c LONG VARBINARY, d CHAR(3) BYTE, e VARCHAR(3) CHARSET binary, f LONG)",
		"INSERT INTO t VALUES (1, 'é', 'é', 'é', 'é', 'é', 'é')",
	},
	"fractions of zero dates": {
		"CREATE TABLE t (id INT PRIMARY KEY, a DATETIME(4), b DATETIME(5), c DATETIME(6) NOT NULL DEFAULT 0)",
		"INSERT INTO t (id, a, b) VALUES (1, '2024-00-00 01:02:03.0001', '0000-00-00 00:00:00.00001')",
	},
	"quotes in comments": {
		"CREATE TABLE t (id INT PRIMARY KEY, -- it's\n a INT UNSIGNED /* \" ` */, # don't\n b INT COMMENT '-- /* ''')",
		"INSERT INTO t VALUES (1, 4294967295, -1)",
	},
	"several columns renamed, with a binary key": {
		"CREATE TABLE t (a BINARY(10), b DATETIME, c BOOL, PRIMARY KEY (a, b, c))",
		"ALTER TABLE t MODIFY a VARBINARY(34) NOT NULL COMMENT 'xx not null'",
		"ALTER TABLE t RENAME COLUMN a TO x, RENAME COLUMN b TO y", "INSERT INTO t VALUES (0x123F, '2024-09-19', 104)",
	},
	"a table option after DROP COLUMN": {
		"CREATE TABLE t (id INT PRIMARY KEY, a INT, b VARCHAR(3))", "ALTER TABLE t DROP COLUMN `A`, ROW_FORMAT=DEFAULT",
		"INSERT INTO t VALUES (1, 'b')",
	},
	"a number's default as text": {
		"CREATE TABLE t (id INT PRIMARY KEY)",
		"ALTER TABLE t ADD a TINYINT DEFAULT ' 0', ADD b SMALLINT NOT NULL DEFAULT '1.0', ADD c DECIMAL(5,2) DEFAULT '1e1'",
		"INSERT INTO t (id) VALUES (1)",
	},
	"columns reordered and put back": {
		"CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT)", "ALTER TABLE t MODIFY b INT FIRST",
		"ALTER TABLE t MODIFY b INT AFTER a", "INSERT INTO t VALUES (1, 2, 3)",
	},
	taggedGTIDs: {
		"CREATE TABLE t (id INT PRIMARY KEY)", "SET gtid_next='AUTOMATIC:import'", "INSERT INTO t VALUES (1)",
		"INSERT INTO t VALUES (2)", "SET gtid_next='AUTOMATIC'", "INSERT INTO t VALUES (3)",
	},
	"a tool's statement on a table that is not captured": {
		"CREATE TABLE t (id INT PRIMARY KEY)", "CREATE TABLE checksums (id INT PRIMARY KEY, n INT)",
		"SET SESSION binlog_format=STATEMENT", "/* tool */ REPLACE INTO checksums SELECT 1, COUNT(*) FROM t",
		"SET SESSION binlog_format=ROW", "INSERT INTO t VALUES (1)",
	},
	"small and large times, and signs after YEAR": {
		"CREATE TABLE t (id INT PRIMARY KEY, a TIME(2), b TIME, y YEAR, u TINYINT(1) UNSIGNED, s TINYINT, m MEDIUMINT " +
			"UNSIGNED)",
		"INSERT INTO t VALUES (1, '-00:00:00.12', '100:00:01', 0, 255, -1, 16777215), (2, NULL, NULL, NULL, NULL, " +
			"NULL, NULL)",
	},
	"lengths that select a type": {
		"CREATE TABLE t (id INT PRIMARY KEY, a TEXT(63), b TEXT(64), c TEXT(70000) CHARSET latin1, d BLOB(255), " +
			"e BLOB(20000000), f FLOAT(24), g FLOAT(25), h TEXT(0)) CHARSET utf8mb4",
		"INSERT INTO t VALUES (1, 'é', 'é', 'é', 'é', 'é', 0.1, 0.1, 'é')",
	},
	"CONVERT TO widens texts": {
		"CREATE TABLE t (id INT PRIMARY KEY, a TINYTEXT, b TEXT, c MEDIUMTEXT, d VARCHAR(9)) CHARSET latin1",
		"ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4",
		"ALTER TABLE t CONVERT TO CHARACTER SET utf16, ADD e TEXT CHARSET cp1251",
		"INSERT INTO t VALUES (1, 'é', 'é', 'é', 'é', 'é')",
	},
	"a table's new character set": {
		"CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(9)) CHARSET latin1", "ALTER TABLE t COLLATE cp1251_bin",
		"ALTER TABLE t ADD b VARCHAR(9)", "ALTER TABLE t ADD c VARCHAR(9), CHARACTER SET greek",
		"ALTER TABLE t CHARSET binary, ADD d CHAR(3), ADD e TEXT", "INSERT INTO t VALUES (1, 'é', 'Ж', 'Ω', 'é', 'é')",
	},
	"statements of a client in GBK": { // the second byte of one character is a backslash, of another a backtick
		"SET NAMES gbk",
		"CREATE TABLE t (id INT PRIMARY KEY COMMENT '\xd5\x5c', `\xc3\xfb\xb3\xc6` INT, \xb0\x60 INT UNSIGNED) " +
			"CHARSET utf8mb4",
		"INSERT INTO t VALUES (1, 2, 4294967295)", "SET NAMES utf8mb4",
	},
	"options in a row, and repeated ones": {
		"CREATE TABLE t (id INT PRIMARY KEY, a TIMESTAMP NULL ON UPDATE NOW() ON UPDATE NOW(), e ENUM('int','b') " +
			"COLLATE utf8_bin)",
		"ALTER TABLE t ROW_FORMAT=COMPACT KEY_BLOCK_SIZE=0",
		"ALTER TABLE t ADD b INT UNSIGNED AFTER id, ALGORITHM=COPY, LOCK=SHARED",
		"CREATE INDEX version_on ON t (b)", "INSERT INTO t VALUES (1, 4294967295, NULL, 'int')",
	},
	"partitions that are added together": {
		"CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (2))",
		"ALTER TABLE t ADD PARTITION (PARTITION b VALUES LESS THAN (9) ENGINE=InnoDB, PARTITION c VALUES LESS THAN " +
			"MAXVALUE ENGINE=InnoDB)",
		"INSERT INTO t VALUES (1), (5), (10)",
	},
	"mysql: indexes on expressions": {
		"CREATE TABLE t (id INT PRIMARY KEY, c VARCHAR(9), j JSON, UNIQUE KEY (id, (UPPER(c))), KEY ((CAST(j AS " +
			"UNSIGNED ARRAY))))",
		"INSERT INTO t VALUES (1, 'a', '[1, 2]')",
	},
	"mysql: a column after an index on an expression": {
		"CREATE TABLE t (id INT PRIMARY KEY, c VARCHAR(9))", "CREATE INDEX i ON t ((RIGHT(c, 4)))",
		"ALTER TABLE t ADD u INT UNSIGNED", "INSERT INTO t VALUES (1, 'a', 4294967295)",
	},
	"mysql: large and empty JSON": {
		"CREATE TABLE t (id INT PRIMARY KEY, j JSON NOT NULL)", "INSERT INTO t (id) VALUES (1)",
		`INSERT INTO t VALUES (2, CONCAT('[', REPEAT('"a",70000,', 9000), '{"":""}]'))`,
	},
	"mariadb: SET STATEMENT": {
		"CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT)",
		"SET STATEMENT lock_wait_timeout=60, max_statement_time=(30+30) FOR ALTER TABLE t MODIFY b INT UNSIGNED AFTER id",
		"INSERT INTO t VALUES (1, 4294967295, 3)",
	},
	"the SQL mode REAL_AS_FLOAT": {
		"SET sql_mode='REAL_AS_FLOAT'", "CREATE TABLE t (id SERIAL, a REAL)", "INSERT INTO t VALUES (1, 0.1)",
	},
	"mariadb: a name that begins with a dot": {
		"CREATE TABLE t (id INT PRIMARY KEY)", "ALTER TABLE .t ADD b INT UNSIGNED FIRST",
		"INSERT INTO t VALUES (4294967295, 1)",
	},
	"checksums that are switched off and on": {
		"CREATE TABLE t (id INT PRIMARY KEY)", "SET GLOBAL binlog_checksum=NONE", "INSERT INTO t VALUES (1)",
		"SET GLOBAL binlog_checksum=CRC32", "INSERT INTO t VALUES (2)",
	},
	"mariadb: several GTID domains": {
		"CREATE TABLE t (id INT PRIMARY KEY)", "SET gtid_domain_id=7, server_id=9", "INSERT INTO t VALUES (1)",
		"FLUSH BINARY LOGS", "SET gtid_domain_id=0", "INSERT INTO t VALUES (2)",
	},
	"IF NOT EXISTS with other columns": {
		"CREATE TABLE t (id INT PRIMARY KEY, a INT)", "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)",
		"INSERT INTO t VALUES (1, 2)",
	},
	"a table from a query of a client in GBK": {
		"SET NAMES gbk", "CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 AS id, 2 AS `\xc3\xfb\xb3\xc6`", "SET NAMES utf8mb4",
	},
}

// The rows from a binlog without column names equal those that the server returns to a snapshot. The task restarts
// after each batch.
func TestReportedStatements(t *testing.T) {
	t.Parallel()
	bare(t, func(t *testing.T, srv testkit.Server) {
		for title, statements := range reports {
			if title == taggedGTIDs && (srv.Kind != "mysql" || !srv.AtLeast(t, 8, 3)) {
				continue
			}
			if kind, _, only := strings.Cut(title, ":"); only && kind != srv.Kind {
				continue
			}
			t.Run(title, func(t *testing.T) {
				db, name := testkit.Database(t, srv)
				run := session(t, db)
				run("CREATE TABLE done (id INT PRIMARY KEY)")
				cfg := config(srv, name, "table.include.list", name+".(t|done)", "max.batch.size", "1",
					"snapshot.new.tables", "off")
				task := open(t, cfg, nil)
				steps := until(t, task, snapshotDone)
				_ = task.Close()
				run(statements...)
				// With later statements on the table, the connector cannot ask the server for its columns.
				run("ALTER TABLE t ADD later INT", "ALTER TABLE t DROP later", "INSERT INTO done VALUES (1)")
				for !sees("done")(steps[len(steps)-1]) {
					task := open(t, cfg, steps[len(steps)-1].offset)
					steps = append(steps, until(t, task, func(s step) bool { return len(s.events) > 0 })...)
					_ = task.Close()
				}
				rows := func(steps []step) (out []string) {
					for _, e := range flat(steps) {
						if e.Table == "t" && e.Op != "ddl" {
							out = append(out, e.Key+" "+e.After)
						}
					}
					return out
				}
				want := rows(until(t, open(t, cfg, nil), snapshotDone))
				if diff := cmp.Diff(want, rows(steps)); diff != "" || len(want) == 0 {
					t.Errorf("snapshot(-) and binlog(+):\n%s", diff)
				}
			})
		}
	})
}

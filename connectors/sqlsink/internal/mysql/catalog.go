package mysql

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

func (m *mysqlDatabase) Columns(ctx context.Context, table string) ([]sqldb.Column, error) {
	found, err := m.readColumns(ctx, "table_name=?", []any{table}, func(string) string { return table })
	return found[table], err
}

// ColumnsOfAll implements sqldb.Catalog. Unlike an equality, IN may ignore the case of names that
// the server tells apart.
func (m *mysqlDatabase) ColumnsOfAll(ctx context.Context, tables []string) (map[string][]sqldb.Column, error) {
	fold := func(name string) string { return name }
	hasUpperCase := func(name string) bool { return name != strings.ToLower(name) }
	if slices.ContainsFunc(tables, hasUpperCase) && m.FoldsNames(ctx) {
		fold = strings.ToLower
	}
	args, asked := make([]any, len(tables)), map[string]string{}
	for i, table := range tables {
		args[i], asked[fold(table)] = table, table
	}
	found, err := m.readColumns(ctx, "table_name IN (?"+strings.Repeat(",?", len(tables)-1)+")", args,
		func(stored string) string { return asked[fold(stored)] })
	if err != nil && m.Judge(err) != sqldb.Passing { // it may be that of one table, which Columns then reports
		return nil, nil
	}
	delete(found, "")
	return found, err
}

// readColumns returns the columns of the tables that meet a condition, under the keys of their names.
func (m *mysqlDatabase) readColumns(
	ctx context.Context, condition string, args []any, keyOf func(stored string) string,
) (map[string][]sqldb.Column, error) {
	// Columns that the server fills are VIRTUAL GENERATED or STORED GENERATED. DEFAULT_GENERATED ones
	// have an expression as their default, such as CURRENT_TIMESTAMP. MariaDB has a default as SQL.
	rows, err := m.db.QueryContext(ctx, "SELECT table_name, column_name, column_type, column_key='PRI', "+
		"column_comment<>'' OR extra<>'', extra LIKE '% GENERATED%', "+
		"CONCAT(COALESCE(CONCAT(' COLLATE ',collation_name),''), IF(is_nullable='NO',' NOT NULL',' NULL'), "+
		"CASE WHEN column_default IS NULL OR VERSION() LIKE '%MariaDB%' AND column_default='NULL' THEN '' "+
		"WHEN VERSION() LIKE '%MariaDB%' OR data_type='bit' THEN CONCAT(' DEFAULT ',column_default) "+
		"ELSE CONCAT(' DEFAULT ',QUOTE(column_default)) END), "+
		"is_nullable='NO' AND column_default IS NULL AND extra='' AND data_type<>'enum' "+
		"FROM information_schema.columns WHERE table_schema=DATABASE() AND "+condition+" AND NOT "+isRowKey+
		" ORDER BY ordinal_position", args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	found := map[string][]sqldb.Column{}
	for rows.Next() {
		var table string
		var c sqldb.Column
		err := rows.Scan(&table, &c.Name, &c.Text, &c.Key, &c.Special, &c.Generated, &c.Attributes, &c.Required)
		if err != nil {
			return nil, err
		}
		found[keyOf(table)] = append(found[keyOf(table)], c)
	}
	if err := rows.Err(); err != nil || len(found) == 0 {
		return nil, err
	}
	parts, err := m.Texts(ctx, "SELECT table_name, index_name, IF(sub_part IS NULL,'','prefix') "+
		"FROM information_schema.statistics WHERE table_schema=DATABASE() AND non_unique=0 AND "+condition, args...)
	if err != nil && m.Judge(err) == sqldb.Passing { // otherwise the server cannot tell
		return nil, err
	}
	first := map[string]string{} // unique index of each table
	for _, part := range parts {
		table := keyOf(part[0])
		first[table] = cmp.Or(first[table], part[1])
		for i := 0; i < len(found[table]) && (first[table] != part[1] || part[2] != ""); i++ {
			found[table][i].Astray = true
		}
	}
	return found, m.markJSON(ctx, found, condition, args, keyOf)
}

// markJSON finds MariaDB's columns of the type json, which its catalog shows as longtext with a check.
func (m *mysqlDatabase) markJSON(
	ctx context.Context, found map[string][]sqldb.Column, condition string, args []any, keyOf func(string) string,
) error {
	candidates := map[[2]string]*sqldb.Column{}
	for table, columns := range found {
		for i, c := range columns {
			if c.Text == "longtext" && strings.HasPrefix(c.Attributes, " COLLATE utf8mb4_bin ") {
				candidates[[2]string{table, "json_valid(" + dialect{}.Column(c.Name) + ")"}] = &columns[i]
			}
		}
	}
	if !m.server.isMariaDB || len(candidates) == 0 {
		return nil
	}
	checks, err := m.Texts(ctx, "SELECT table_name, check_clause FROM information_schema.check_constraints "+
		"WHERE constraint_schema=DATABASE() AND "+condition, args...)
	if err != nil && m.Judge(err) == sqldb.Passing { // otherwise only the server checks the values
		return err
	}
	for _, check := range checks {
		if c := candidates[[2]string{keyOf(check[0]), check[1]}]; c != nil {
			c.IsJSON = true
		}
	}
	return nil
}

// Unique implements sqldb.Database: ON DUPLICATE KEY takes whatever index there is. Without one
// each update would add a row, and by another one rows would replace each other.
func (m *mysqlDatabase) Unique(ctx context.Context, table string, columns []string) (bool, error) {
	args := []any{table}
	for _, c := range columns {
		args = append(args, strings.ToLower(c))
	}
	var n int
	err := m.db.QueryRowContext(ctx, "SELECT COUNT(*) FROM (SELECT index_name FROM information_schema.statistics WHERE table_schema=DATABASE() AND table_name=? AND non_unique=0 GROUP BY index_name "+
		"HAVING SUM(sub_part IS NULL AND LOWER(column_name) IN (?"+strings.Repeat(",?", len(columns)-1)+
		"))=COUNT(*) AND COUNT(*)="+strconv.Itoa(len(columns))+") i", args...).Scan(&n)
	return n > 0, err
}

// Parents implements sqldb.Database. It looks at this database only, for MariaDB opens each table
// that it looks at: 2,000 take 0.1 s.
func (m *mysqlDatabase) Parents(ctx context.Context) ([]string, error) {
	rows, err := m.db.QueryContext(ctx, "SELECT DISTINCT referenced_table_name FROM information_schema.referential_constraints "+
		"WHERE constraint_schema=DATABASE() AND unique_constraint_schema=DATABASE() AND delete_rule IN ('CASCADE','SET NULL','SET DEFAULT')")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var out []string
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		out = append(out, name)
	}
	return out, rows.Err()
}

// Ties implements sqldb.Database.
func (m *mysqlDatabase) Ties(ctx context.Context, table string) (string, error) {
	tx, err := m.db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	look := &mysqlTransaction{db: m, tx: tx}
	defer look.Rollback()
	var keys []string
	if err = look.plain(ctx, table, true); err == nil {
		keys, err = look.Texts(ctx, "SELECT constraint_name FROM information_schema.table_constraints "+
			"WHERE constraint_type='FOREIGN KEY' AND table_schema=DATABASE() AND table_name=?", table)
	}
	if why, ok := errors.AsType[sqldb.Unloaded](err); ok {
		return string(why), nil
	}
	if len(keys) > 0 {
		return "the table has a foreign key", nil
	}
	return "", err
}

// FoldsNames reports whether the server ignores the case of tables' names. A server that cannot tell does not.
func (m *mysqlDatabase) FoldsNames(ctx context.Context) bool {
	var mode int
	return m.db.QueryRowContext(ctx, "SELECT @@lower_case_table_names").Scan(&mode) == nil && mode != 0
}

const ofIndexes = "FROM information_schema.statistics WHERE table_schema=DATABASE() AND table_name=?"

func (m *mysqlDatabase) Indexed(ctx context.Context, table, column string) (bool, error) {
	rows, err := m.Texts(ctx, "SELECT '' "+ofIndexes+" AND seq_in_index=1 AND column_name=?", table, column)
	return len(rows) > 0, err
}

func (m *mysqlDatabase) Triggers(ctx context.Context, table string) ([][]string, error) {
	rows, err := m.Texts(ctx, "SELECT trigger_name, '' FROM information_schema.triggers WHERE "+
		"event_object_schema=DATABASE() AND event_object_table=? ORDER BY 1", table)
	for _, row := range rows {
		row[1] = "DROP TRIGGER " + dialect{}.Quote(row[0]) + ";"
	}
	return rows, err
}

// HasDependents looks for indexes and triggers. Views and grants refer to a table by its name.
func (m *mysqlDatabase) HasDependents(ctx context.Context, table string) (bool, error) {
	rows, err := m.Texts(ctx, "SELECT '' "+ofIndexes+" AND index_name<>'PRIMARY' AND LEFT(index_name,9)<>'millrace_' "+
		"AND index_comment NOT LIKE 'millrace %'", table)
	if len(rows) == 0 && err == nil {
		rows, err = m.Triggers(ctx, table)
	}
	return len(rows) > 0, err
}

func (m *mysqlDatabase) TableNames(ctx context.Context) ([][]string, error) {
	return m.Texts(ctx, "SELECT table_name FROM information_schema.tables WHERE table_schema=DATABASE()")
}

// Privileges checks the whole database once, for the sink's own table. The server checks privileges
// before it looks for a table, which also covers roles and patterns.
func (m *mysqlDatabase) Privileges(ctx context.Context, _ string, own bool) ([]sqldb.Privilege, error) {
	if !own {
		return nil, nil
	}
	absent := "millrace_" + rand.Text()
	var missing []string
	for _, probe := range [][2]string{
		{"SELECT", "SELECT * FROM %"},
		{"INSERT", "INSERT INTO % VALUES ()"},
		{"UPDATE", "UPDATE % SET a=1"},
		{"DELETE", "DELETE FROM %"},
		{"CREATE", "CREATE TABLE % (a int, a int)"}, // the repeated column prevents the table
		{"ALTER", "ALTER TABLE % DROP a"},
		{"DROP", "TRUNCATE %"},
		{"INDEX", "CREATE INDEX a ON % (a)"},
		{"CREATE TEMPORARY TABLES", "CREATE TEMPORARY TABLE % (a int, a int)"},
	} {
		if _, err := m.db.ExecContext(ctx, strings.ReplaceAll(probe[1], "%", absent)); hasNumber(err, 1044, 1142) {
			missing = append(missing, probe[0])
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	var user string
	if err := m.db.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&user); err != nil {
		return nil, err
	}
	q, at, list := dialect{}.Quote, max(strings.LastIndexByte(user, '@'), 0), strings.Join(missing, ", ")
	p := sqldb.Privilege{
		Message: fmt.Sprintf("User %s lacks privileges on the target database %s: %s", user, m.conf.DBName, list),
		Fix:     fmt.Sprintf("GRANT %s ON %s.* TO %s@%s;", list, q(m.conf.DBName), q(user[:at]), q(user[at+1:])),
	}
	if p.Creates = slices.Contains(missing, "CREATE"); p.Creates {
		p.Message = "The target's user may not create tables. " + p.Message
	}
	return []sqldb.Privilege{p}, nil
}

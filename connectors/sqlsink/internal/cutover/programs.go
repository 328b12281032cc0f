package cutover

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// definerSQL matches the beginning of a statement up to its definer, which becomes the target's
// user.
var definerSQL = regexp.MustCompile(`^(CREATE(?: ALGORITHM=\w+)?) DEFINER=(?:` + mysqlIdentifier +
	`|"[^"]*"|\w+)(?:@(?:` + "`[^`]*`" + `|"[^"]*"))?`)

// programCreator creates a routine, view, trigger or event of MySQL from the source's statement.
type programCreator struct {
	Databases
	session *ddlSession
}

// restoreProgram creates an object with the session settings that the source has stored for it.
func (p programCreator) restoreProgram(ctx context.Context, source *sql.Conn, e catalogEntry) error {
	query := "SHOW CREATE " + strings.ToUpper(e.kind) + " " + p.Source.identifier(e.name)
	rows, err := scanTexts(source.QueryContext(ctx, query))
	if err != nil || len(rows) == 0 {
		return fmt.Errorf("cannot read it; the source's user needs SHOW VIEW, TRIGGER and EVENT: %w",
			cmp.Or(err, sql.ErrNoRows))
	}
	mode, zone, v := "", "+00:00", rows[0][1:]
	if e.kind != "view" {
		mode, v = v[0], v[1:]
	}
	if e.kind == "event" {
		zone, v = v[0], v[1:]
	}
	statement, collation := p.relocate(e, definerSQL.ReplaceAllString(v[0], "$1")), v[2]
	if statement == "" {
		return errors.New("the source's user may not read its body; grant it SELECT ON *.*")
	}
	// Under its stored character set, the server would misread any other character than ASCII.
	charset := v[1]
	if strings.ContainsFunc(statement, func(c rune) bool { return c >= 0x80 }) && !strings.HasPrefix(charset, "utf8") {
		charset = "utf8mb4"
	}
	const set = "SET sql_mode=?, time_zone=?, character_set_client=?, collation_connection=?"
	if _, err = p.session.conn.ExecContext(ctx, set, mode, zone, charset, collation); err == nil {
		err = p.session.exec(ctx, statement)
	}
	_, reset := p.session.conn.ExecContext(ctx, set, mysqlMode, "+00:00", "utf8mb4", "utf8mb4_bin")
	if cmp.Or(err, reset) != nil {
		return fmt.Errorf("the target has refused it: %w", cmp.Or(err, reset))
	}
	return nil
}

// relocate makes the statement of a view or trigger refer to the target's database. On the source's
// own server, it would otherwise read or change the source.
func (p programCreator) relocate(e catalogEntry, statement string) string {
	from := p.Source.identifier(e.schema) + "."
	switch e.kind {
	case "view":
		statement = renameDatabase(statement, p.Source.identifier(e.schema), p.Target.identifier(p.session.home))
		return strings.Replace(statement, "CREATE ", "CREATE OR REPLACE ", 1)
	case "trigger":
		if head := triggerHead.FindString(statement); head != "" {
			return strings.NewReplacer(from, "", " "+e.schema+".", " ").Replace(head) + statement[len(head):]
		}
	}
	return statement
}

var triggerHead = regexp.MustCompile(`(?is)^.*?\sFOR\s+EACH\s+ROW`)

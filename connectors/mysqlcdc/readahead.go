package mysqlcdc

import (
	"context"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"
)

// The checks and lookups need a statement for each table. readAhead sends those of many tables in one
// request, so that their time does not grow with the distance to the server.

const (
	// aheadMin is the number of statements from which on it pays to switch scripts on and off.
	aheadMin = 8
	// aheadMax keeps a request below the servers' smallest default of max_allowed_packet.
	aheadMax = 2000
)

// answer is the result of conn.query.
type answer struct {
	rows [][]string
	err  error
}

// readAhead runs statements that consist of fixed text and quoted names. Until forget is called, the
// next query of each gets that answer. Any statement without an answer simply runs by itself.
func (c *conn) readAhead(ctx context.Context, statements []string) (forget func()) {
	forget = func() { c.ahead = nil }
	if len(statements) < aheadMin {
		return forget
	}
	defer c.guard(ctx)()
	if !c.allowScripts(true) {
		return forget
	}
	c.ahead = map[string]answer{}
	for len(statements) > 0 {
		some, done := statements[:min(len(statements), aheadMax)], 0
		_, err := c.c.ExecuteMultiple(strings.Join(some, ";"), func(r *mysql.Result, err error) {
			if done < len(some) {
				c.ahead[some[done]] = answerOf(ctx, some[done], r, err)
				done++
			}
		})
		if err != nil {
			break
		}
		statements = statements[done:] // the server ends a script at its first error
	}
	if !c.allowScripts(false) {
		c.close() // no other statement may run in such a session
	}
	return forget
}

// allowScripts sets whether a request may have several statements, and reports whether the server agrees.
func (c *conn) allowScripts(allowed bool) bool {
	const on, off = 0, 1
	packet := []byte{4: mysql.COM_SET_OPTION, 5: off, 6: 0} // the driver fills the header
	if allowed {
		packet[5] = on
	}
	c.c.ResetSequence()
	if c.c.WritePacket(packet) != nil {
		return false
	}
	reply, err := c.c.ReadPacket()
	return err == nil && len(reply) > 0 && reply[0] != mysql.ERR_HEADER
}

func showCreateSQL(id tableID) string { return "SHOW CREATE TABLE " + id.quoted() }

// showCreateAhead is readAhead for the declarations of tables.
func (c *conn) showCreateAhead(ctx context.Context, ids []tableID) (forget func()) {
	statements := make([]string, len(ids))
	for i, id := range ids {
		statements[i] = showCreateSQL(id)
	}
	return c.readAhead(ctx, statements)
}

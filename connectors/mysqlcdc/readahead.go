package mysqlcdc

import (
	"context"
	"errors"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"
)

// The checks and lookups need a statement for each table. readAhead sends those of many tables in one
// request, so that their time does not grow with the distance to the server.

// aheadMin is the number of statements from which on it pays to switch scripts on and off.
const aheadMin = 8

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
	c.ahead = map[string]answer{}
	_ = c.runScript(ctx, statements, func(nth int, r *mysql.Result, err error) { // query reports a failure
		c.ahead[statements[nth]] = answerOf(ctx, statements[nth], r, err)
	})
	return forget
}

var errNoScripts = errors.New("the server does not accept several statements in one request")

// runScript sends statements together, and passes each result to receive, which closes it. After an
// error of runScript itself, some statements have had no call.
func (c *conn) runScript(ctx context.Context, statements []string, receive func(nth int, r *mysql.Result, err error),
) (err error) {
	if len(statements) == 0 {
		return nil
	}
	defer c.guard(ctx)()
	if !c.allowScripts(true) {
		return errNoScripts
	}
	for done := 0; done < len(statements) && err == nil; { // the server ends a script at its first error
		end := done + scriptLength(statements[done:])
		_, err = c.c.ExecuteMultiple(strings.Join(statements[done:end], ";"), func(r *mysql.Result, err error) {
			if done < end {
				receive(done, r, err)
				done++
			}
		})
	}
	if !c.allowScripts(false) {
		c.close() // no other statement may run in such a session
	}
	return err
}

// scriptBytes keeps a request below the servers' smallest default of max_allowed_packet.
const scriptBytes = 1 << 20

// scriptLength returns the number of the first statements that fit into one request, and at least 1.
func scriptLength(statements []string) int {
	size := 0
	for n, s := range statements {
		size += len(s) + 1
		if size > scriptBytes {
			return max(n, 1)
		}
	}
	return len(statements)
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

package mysqlcdc

import (
	"errors"
	"net"
	"reflect"

	"github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/mysql"
)

var errCleartext = errors.New("the server asks for the password in clear text, but its certificate is not verified")

// cleartextGuard keeps a login from answering the method mysql_clear_password. The driver answers
// it over any TLS connection, even if the certificate is not verified. The request may be
// encrypted, so the guard reads the method from the driver.
type cleartextGuard struct {
	net.Conn
	// login is set during a login to a server that is not verified.
	login   *client.Conn
	refused bool
}

// Write implements net.Conn.
func (g *cleartextGuard) Write(p []byte) (int, error) {
	if g.login != nil {
		method := reflect.ValueOf(g.login).Elem().FieldByName("authPluginName")
		if g.refused = method.String() == mysql.AUTH_CLEAR_PASSWORD; g.refused {
			return 0, errCleartext
		}
	}
	return g.Conn.Write(p)
}

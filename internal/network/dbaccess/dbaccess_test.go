package dbaccess

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/crypto/ssh"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// lossy drops all writes after it is cut, like a firewall that has forgotten the connection.
type lossy struct {
	net.Conn
	cut *atomic.Bool
}

func (l lossy) Write(b []byte) (int, error) {
	if l.cut.Load() {
		return len(b), nil
	}
	return l.Conn.Write(b)
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestTunnel(t *testing.T) {
	v, problems := Spec().Parse(testkit.Bastion(t))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	var cut atomic.Bool
	dial := func(a connectors.DatabaseAccess) (net.Conn, error) {
		return Dialer(a, func(_ context.Context, network, addr string) (net.Conn, error) {
			conn, err := net.Dial(network, addr)
			return lossy{conn, &cut}, err
		})(t.Context(), "tcp", server.Listener.Addr().String())
	}
	conn, err := dial(From(v))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err = conn.Read(make([]byte, 1))
	wantError(t, err, "timeout")
	conn.SetReadDeadline(time.Time{})
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if got, err := io.ReadAll(conn); err != nil || !bytes.Contains(got, []byte("404")) {
		t.Errorf("%s, %v", got, err)
	}

	impostor := From(v)
	other, _ := ssh.ParsePrivateKey([]byte(impostor.SSHPrivateKey))
	impostor.SSHHostKeys = string(ssh.MarshalAuthorizedKey(other.PublicKey()))
	_, err = dial(impostor)
	wantError(t, err, "is not in ssh.host.key")

	defer func(old time.Duration) { silenceMax = old }(silenceMax)
	silenceMax = 100 * time.Millisecond
	if conn, err = dial(From(v)); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cut.Store(true)
	_, err = conn.Read(make([]byte, 1))
	wantError(t, err, "keepalives")
}

func TestTunnelNeedsHostKey(t *testing.T) {
	_, problems := Spec().Parse(map[string]string{keyHost: "b", keyUser: "u", keyPrivateKey: "k"})
	wantError(t, configdef.AsError(problems), "Missing configuration ssh.host.key")
}

func TestIAMNeedsVerifiedTLS(t *testing.T) {
	testkit.DummyAWS(t)
	for _, mode := range []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"} {
		c, err := pgconn.ParseConfig("postgres://cdc:x@db.invalid:5432/shop?sslmode=" + mode)
		if err != nil {
			t.Fatal(err)
		}
		err = Postgres(t.Context(), connectors.DatabaseAccess{IAMRegion: "eu-west-1"}, c)
		if !strings.HasPrefix(mode, "verify") {
			wantError(t, err, "verified TLS")
		} else if !strings.HasPrefix(c.Password, "db.invalid:5432") || !strings.Contains(c.Password, "DBUser=cdc") {
			t.Errorf("%s: %q, %v", mode, c.Password, err)
		}
	}
}

func TestPoolReadsPasswordForEachConnection(t *testing.T) {
	server, file := testkit.MariaDB(t), filepath.Join(t.TempDir(), "password")
	c, _ := mysql.ParseDSN(server.DSN)
	if err := MySQL(connectors.DatabaseAccess{PasswordFile: file}, c); err != nil {
		t.Fatal(err)
	}
	pool, _ := mysql.NewConnector(c)
	os.WriteFile(file, []byte("outdated"), 0o600)
	_, err := pool.Connect(t.Context())
	wantError(t, err, "Access denied")
	os.WriteFile(file, []byte(server.Password+"\n"), 0o600)
	conn, err := pool.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

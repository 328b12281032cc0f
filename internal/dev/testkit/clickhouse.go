package testkit

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// ClickHouse is a running server. ClickHouseServer starts that of Debian, which is of 2018, unless
// CLICKHOUSE_URL names another.
type ClickHouse struct {
	Addr, User, Password string // host:port of HTTP
	// Name is the database; empty: the default one.
	Name string
}

// ClickHouseServer returns the shared server, starting it on first use.
func ClickHouseServer(t testing.TB) ClickHouse {
	t.Helper()
	return clickHouse(t, start(t, "clickhouse"))
}

// ClickHouseCurrent returns the shared server of a current version, starting it on first use. It is
// chDB's library with ClickHouse's own HTTP handler.
func ClickHouseCurrent(t testing.TB) ClickHouse {
	t.Helper()
	return clickHouse(t, start(t, "chdb"))
}

// ClickHouseInstance starts a private server like [ClickHouseCurrent], and removes it when the test
// ends.
func ClickHouseInstance(t testing.TB) ClickHouse {
	t.Helper()
	return clickHouse(t, instance(t, "chdb", "", nil))
}

// Loader returns a [ClickHouseCurrent] server with the login of a user that has only the guide's
// privileges, in the databases that [ClickHouse.Database] creates.
func (s ClickHouse) Loader() ClickHouse {
	s.User, s.Password = "loader", "secret"
	return s
}

func clickHouse(t testing.TB, address string) ClickHouse {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatalf("the address of ClickHouse: %v", err)
	}
	password, _ := u.User.Password()
	return ClickHouse{Addr: u.Host, User: u.User.Username(), Password: password}
}

// Database returns an empty database with a name of its own, and drops it when the test ends.
func (s ClickHouse) Database(t testing.TB) ClickHouse {
	t.Helper()
	name := uniqueDatabase()
	s.Query(t, "CREATE DATABASE "+name)
	t.Cleanup(func() {
		if _, err := s.Try("DROP DATABASE " + name); err != nil {
			t.Errorf("drop database %s: %v", name, err)
		}
	})
	s.Name = name
	return s
}

// Query runs a statement and returns the lines of its answer, with tabs between the values.
func (s ClickHouse) Query(t testing.TB, q string) []string {
	t.Helper()
	out, err := s.Try(q)
	if err != nil {
		t.Fatalf("%s: %v", q, err)
	}
	return out
}

// Try is [ClickHouse.Query] for a statement that may fail.
func (s ClickHouse) Try(q string) ([]string, error) {
	// No context: databases are dropped when the test's own has ended. The client has a time limit.
	req, err := http.NewRequest(http.MethodPost, "http://"+s.Addr+"/?database="+s.Name, strings.NewReader(q))
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(s.User, s.Password)
	req.Close = true // a test that looks for leaks finds no idle connection
	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d: %s %w", resp.StatusCode, b, err)
	}
	if len(b) == 0 {
		return nil, nil
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n"), nil
}

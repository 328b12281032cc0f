package testkit

import (
	"database/sql"
	"net/url"
	"os"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
)

// Postgres is a running PostgreSQL server with wal_level=logical.
type Postgres struct {
	URL      string // postgres://user:password@host:port/database
	Addr     string // host:port
	User     string // a superuser
	Password string
}

// PostgreSQL returns the shared PostgreSQL, starting it on first use.
func PostgreSQL(t testing.TB) Postgres {
	t.Helper()
	return postgres(t, start(t, "postgres"))
}

// PostgresInstance starts a private PostgreSQL with more lines for its postgresql.conf, such as "wal_level = replica", and removes it when the
// test ends.
func PostgresInstance(t testing.TB, options ...string) Postgres {
	t.Helper()
	return postgres(t, instance(t, "postgres", "", options))
}

// RestartPostgres stops a private PostgreSQL and starts it again, on the same port. It may be called on any goroutine: the server waits for
// those who read its log.
func RestartPostgres(t testing.TB, options ...string) {
	t.Helper()
	name, args := instanceArgs(t, "postgres", "", options)
	if _, err := script("postgres", "down", "--instance", name); err != nil {
		t.Error(err)
		return
	}
	if _, err := script(args...); err != nil {
		t.Error(err)
	}
}

// PostgresStandby starts a standby of a private PostgreSQL. restart stops it and starts it again.
func PostgresStandby(t testing.TB, primary Postgres, options ...string) (standby Postgres, restart func()) {
	t.Helper()
	options = append([]string{"testkit.primary=" + primary.Port()}, options...)
	return PostgresInstance(t, options...), func() { RestartPostgres(t, options...) }
}

// PostgresLatest is an option of [PostgresInstance] for tests of features that the shared server lacks. The version
// comes from conda-forge.
const PostgresLatest = "testkit.version=18"

// StopPostgres stops a private PostgreSQL for good. Its standbys get all that it has written.
func StopPostgres(t testing.TB, options ...string) {
	t.Helper()
	name, _ := instanceArgs(t, "postgres", "", options)
	if _, err := script("postgres", "down", "--instance", name); err != nil {
		t.Error(err)
	}
}

func postgres(t testing.TB, address string) Postgres {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatalf("POSTGRES_URL: %v", err)
	}
	password, _ := u.User.Password()
	return Postgres{URL: address, Addr: u.Host, User: u.User.Username(), Password: password}
}

// Host returns the host of Addr.
func (s Postgres) Host() string { return Server{Addr: s.Addr}.Host() }

// Port returns the port of Addr.
func (s Postgres) Port() string { return Server{Addr: s.Addr}.Port() }

// WithDatabase returns the URL with another database.
func (s Postgres) WithDatabase(name string) string {
	u, err := url.Parse(s.URL)
	if err != nil {
		panic(err) // postgres parsed it
	}
	u.Path = "/" + name
	return u.String()
}

// AddVector adds the types of pgvector to a database.
func AddVector(t testing.TB, db *sql.DB) {
	t.Helper()
	_, err := db.ExecContext(t.Context(), "create extension vector")
	if err == nil {
		return
	}
	Integration(t, "pgvector")
	if os.Getenv("POSTGRES_VERSION") != "" {
		t.Skip("SKIP: pgvector is only installed for the default version of PostgreSQL")
	}
	if _, err := script("install", "pgvector"); err != nil {
		missing(t, "pgvector", err)
	}
	if _, err := db.ExecContext(t.Context(), "create extension vector"); err != nil {
		missing(t, "pgvector", err)
	}
}

// InstallRepack makes the extension pg_repack available on the test kit's PostgreSQL.
func InstallRepack(t testing.TB) {
	t.Helper()
	Integration(t, "pg_repack")
	if os.Getenv("POSTGRES_VERSION") != "" {
		t.Skip("SKIP: pg_repack is only installed for the default version of PostgreSQL")
	}
	if _, err := script("install", "repack"); err != nil {
		missing(t, "pg_repack", err)
	}
}

// Database creates an empty database with a name of its own, returns a handle that is connected to it, and drops it when the test ends,
// with the replication slots that are left on it.
func (s Postgres) Database(t testing.TB) (db *sql.DB, name string) {
	t.Helper()
	name = uniqueDatabase()
	admin, err := sql.Open("pgx", s.URL)
	if err != nil {
		t.Fatalf("open postgres: %v", err)
	}
	if _, err := admin.ExecContext(t.Context(), "create database "+name); err != nil {
		_ = admin.Close()
		t.Fatalf("create database %s on postgres: %v", name, err)
	}
	db, err = sql.Open("pgx", s.WithDatabase(name))
	if err != nil {
		t.Fatalf("open postgres: %v", err)
	}
	t.Cleanup(func() {
		_ = db.Close()
		// What a test's node still runs would come back between the steps.
		if _, err := admin.Exec("alter database " + name + " allow_connections false"); err != nil { // the test's own context has ended by now
			t.Errorf("close database %s on postgres: %v", name, err)
		}
		for _, step := range []string{
			"select pg_terminate_backend(pid, 5000) from pg_stat_activity where datname=$1",
			"select pg_drop_replication_slot(slot_name) from pg_replication_slots where database=$1",
		} {
			if _, err := admin.Exec(step, name); err != nil {
				t.Errorf("%s: %v", step, err)
			}
		}
		if _, err := admin.Exec("drop database " + name); err != nil {
			t.Errorf("drop database %s on postgres: %v", name, err)
		}
		_ = admin.Close()
	})
	return db, name
}

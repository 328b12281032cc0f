package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	_ "github.com/go-sql-driver/mysql" // the driver "mysql"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/port"
)

// The demo's server has this one login, and listens only on 127.0.0.1.
const user, password = "demo", "demo"

const setUp = `CREATE USER ` + user + `@'127.0.0.1' IDENTIFIED BY '` + password + `';
GRANT ALL ON *.* TO ` + user + `@'127.0.0.1';
CREATE DATABASE shop CHARACTER SET utf8mb4;
CREATE DATABASE shop_copy CHARACTER SET utf8mb4;
`

// server is a private MariaDB or MySQL process.
type server struct {
	product string
	port    int
	cmd     *exec.Cmd
	ended   chan struct{}
}

// startServer tries the server programs on PATH, and then an unpacked MariaDB. It returns nil if none starts.
func startServer(ctx context.Context, dir string) *server {
	try := func(program string) *server {
		s, err := launch(ctx, program, filepath.Join(dir, "database"))
		if err != nil {
			fmt.Printf("  %s does not start: %v\n", program, err)
			return nil
		}
		return s
	}
	for _, name := range []string{"mariadbd", "mysqld"} {
		if program, err := exec.LookPath(name); err == nil {
			if s := try(program); s != nil {
				return s
			}
		}
	}
	unpack := exec.CommandContext(ctx, "internal/dev/testkit/servers/unpack", "mariadb")
	unpack.Stderr = os.Stderr
	folder, err := unpack.Output()
	if err != nil {
		return nil // The script has printed the cause.
	}
	return try(filepath.Join(strings.TrimSpace(string(folder)), "bin", "mariadbd"))
}

// launch creates a data directory in dir, and starts the program on it. It ignores the system's option files.
func launch(ctx context.Context, program, dir string) (*server, error) {
	version, err := exec.CommandContext(ctx, program, "--no-defaults", "--version").Output()
	if err != nil {
		return nil, err
	}
	s := &server{product: "MySQL", ended: make(chan struct{})}
	if s.port, err = port.Free(1); err != nil {
		return nil, err
	}
	common := []string{"--no-defaults", "--datadir=" + dir, "--skip-name-resolve"}
	if os.Geteuid() == 0 {
		common = append(common, "--user=root")
	}
	create := exec.CommandContext(ctx, program, append(common, "--initialize")...)
	if strings.Contains(string(version), "MariaDB") {
		s.product = "MariaDB"
		create = exec.CommandContext(ctx, installer(program), append(common, "--skip-test-db")...)
	}
	if err := errors.Join(os.RemoveAll(dir), os.WriteFile(dir+".sql", []byte(setUp), 0o600)); err != nil {
		return nil, err
	}
	if out, err := create.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("create the data directory: %w\n%s", err, out)
	}

	log := dir + ".log"
	// After Ctrl-C, the shop's writers still finish their transactions. Only stop ends the server.
	s.cmd = exec.Command(program, append(common,
		"--bind-address=127.0.0.1", "--port="+strconv.Itoa(s.port), "--socket=socket", "--loose-mysqlx=OFF",
		"--server-id=1", "--log-bin=binlog", "--loose-binlog-format=ROW", "--secure-file-priv="+dir,
		"--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0", "--init-file="+dir+".sql", "--log-error="+log,
	)...)
	fleet.DieWithParent(s.cmd)
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = s.cmd.Wait() // The log has the cause.
		close(s.ended)
	}()
	if err := s.awaitLogin(ctx); err != nil {
		s.stop()
		return nil, fmt.Errorf("%w; see %s", err, log)
	}
	return s, nil
}

// installer returns the mariadb-install-db beside the server program, or else its bare name.
func installer(program string) string {
	const name = "mariadb-install-db"
	if beside, err := exec.LookPath(filepath.Join(filepath.Dir(program), name)); err == nil {
		return beside
	}
	return name
}

func (s *server) open(database string) (*sql.DB, error) {
	const dsn = "%s:%s@tcp(127.0.0.1:%d)/%s?charset=utf8mb4&collation=utf8mb4_unicode_ci"
	return sql.Open("mysql", fmt.Sprintf(dsn, user, password, s.port, database))
}

func (s *server) awaitLogin(ctx context.Context) error {
	db, err := s.open("shop_copy")
	if err != nil {
		return err
	}
	defer db.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		if err = db.PingContext(ctx); err == nil {
			return nil
		}
		select {
		case <-s.ended:
			return errors.New("the server ended")
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// stop kills the server. Its data is not needed again.
func (s *server) stop() {
	_ = s.cmd.Process.Kill() // It may have ended.
	<-s.ended
}

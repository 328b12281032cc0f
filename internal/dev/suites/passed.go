package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
)

// describeSetup prints the versions of the programs that build and run the tests, and the variables
// that select other flags, servers or sizes.
const describeSetup = `go version; python3 --version; node --version; java -version 2>&1
env | grep -E '^(GOFLAGS|KAFKA_BROKERS|(SYSTEST|SCALE)_.*|(MYSQL|POSTGRES|MONGO)_VERSION|[A-Z3]*_(DSN|URL))=' | sort`

// passes records which suites have passed with which inputs. All clones on a machine share it.
type passes struct {
	dir string
	// setup is the output of describeSetup. A pass counts only for the same setup.
	setup string
}

func openPasses(ctx context.Context) (passes, error) {
	home := os.Getenv("MILLRACE_SERVERS")
	if home == "" {
		user, err := os.UserHomeDir()
		if err != nil {
			return passes{}, err
		}
		home = filepath.Join(user, ".cache", "millrace", "servers")
	}
	setup, err := output(ctx, "", "bash", "-c", describeSetup)
	if err != nil {
		return passes{}, err
	}
	p := passes{dir: filepath.Join(home, "passed"), setup: setup}
	return p, os.MkdirAll(p.dir, 0o755)
}

func (p passes) file(name, inputs string) string {
	return filepath.Join(p.dir, fmt.Sprintf("%s-%x", name, sha256.Sum256([]byte(p.setup+inputs))))
}

func (p passes) has(name, inputs string) bool {
	_, err := os.Stat(p.file(name, inputs))
	return err == nil
}

func (p passes) add(name, inputs string) error { return os.WriteFile(p.file(name, inputs), nil, 0o644) }

func (p passes) remove(name, inputs string) error { return os.RemoveAll(p.file(name, inputs)) }

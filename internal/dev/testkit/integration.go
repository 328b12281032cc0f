package testkit

import (
	"os"
	"testing"
)

// Main is the import path of the millrace command, for tests that build it.
const Main = "github.com/millrace/millrace/millrace/cmd/millrace"

// BuiltVariable names a millrace command that the tests use instead of building one. millrace-iceberg
// must be in the same folder.
const BuiltVariable = "MILLRACE_BIN"

// IntegrationVariable switches the integration tests on. The gate, the shards and make test-go set it.
const IntegrationVariable = "MILLRACE_REQUIRE_SERVERS"

// IntegrationOn reports whether tests may start servers, download them, and run programs other than Go.
func IntegrationOn() bool {
	v := os.Getenv(IntegrationVariable)
	return v != "" && v != "0" && v != "false"
}

// Integration skips the test unless the integration tests are on. needs names the server or program that it uses.
func Integration(t testing.TB, needs string) {
	t.Helper()
	if !IntegrationOn() || testing.Short() {
		t.Skipf("SKIP: needs %s", needs)
	}
}

// missing fails an integration test whose server or program is not available.
func missing(t testing.TB, name string, err error) {
	t.Helper()
	t.Fatalf("%s is not available (make install-test-tools installs the programs that tests need): %v", name, err)
}

package transform

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	spec "github.com/millrace/millrace/connectors/transform"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestStartLogsDeployedVersion(t *testing.T) {
	t.Parallel()
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	version := &clusterv1.FunctionVersion{
		Version: "3", Settings: map[string]string{spec.Command: os.Args[0], spec.EnvPrefix + "EVIL": "stamp"},
	}
	f, err := OpenVersion(t.Context(), "f", version, nil, nil, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if text, err := os.ReadFile(log.Name()); err != nil || !strings.Contains(string(text), " version=3\n") {
		t.Errorf("the log is %q, %v", text, err)
	}
}

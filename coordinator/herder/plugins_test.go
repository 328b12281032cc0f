package herder

import (
	"testing"

	"github.com/millrace/millrace/internal/api/fault"
)

func TestValidatorChecksWholeConfig(t *testing.T) {
	t.Parallel()
	validator := newConfigValidator(newMemoryCluster(t))
	if err := validator.check(t.Context(), sinkConfig("a")); err != nil {
		t.Fatal(err)
	}
	for key, value := range map[string]string{"connector.class": "unknown", "tasks.max": "many", "topics": ""} {
		given := sinkConfig("a")
		given[key] = value
		wantFault(t, validator.check(t.Context(), given), fault.Invalid)
	}
}

func TestValidatorWithoutWorkerPlugins(t *testing.T) {
	t.Parallel()
	validator := newConfigValidator(newMemoryCluster(t))
	if _, err := validator.askWorker(t.Context(), []string{"x"}, askDescribe, pluginRequest{}); err == nil {
		t.Error("a worker has answered, but none has announced plugins")
	}
}

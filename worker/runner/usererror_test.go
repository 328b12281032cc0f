package runner

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
)

func TestErrorForUserChoosesTextAndHidesSecrets(t *testing.T) {
	t.Setenv("MILLRACE_SECRET_USER", "hunter2hunter2")
	secrets := &config.Secrets{}
	secrets.Learn(map[string]string{"password": "${env:MILLRACE_SECRET_USER}"})
	advice := configdef.Advice{Connector: ": set a.b", Pipeline: ": add a route"}
	err := connectors.Retriable(fmt.Errorf("login: %w", configdef.WithAdvice(errors.New("bad hunter2hunter2"), advice)))
	for pipeline, want := range map[string]string{
		"":     "login: bad ${env:MILLRACE_SECRET_USER}: set a.b",
		"shop": "login: bad ${env:MILLRACE_SECRET_USER}: add a route",
	} {
		got := Deps{Pipeline: pipeline, Secrets: secrets}.ErrorForUser(err)
		if got.Error() != want || !connectors.IsRetriable(got) {
			t.Errorf("pipeline %q: got %q, want the retriable %q", pipeline, got, want)
		}
	}
}

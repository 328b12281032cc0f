package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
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

func TestStatusCarriesMentionsWithoutSecrets(t *testing.T) {
	t.Setenv("MILLRACE_SECRET_USER", "hunter2hunter2")
	secrets := &config.Secrets{}
	secrets.Learn(map[string]string{"password": "${env:MILLRACE_SECRET_USER}"})
	cause := configdef.Errorf("bad %s: set %s", "hunter2hunter2", configdef.Ref("a.b"))
	err := Deps{Pipeline: "shop", Secrets: secrets}.ErrorForUser(fmt.Errorf("a.b: %w", cause))

	var failed *clusterv1.UnitStatus
	ctx, stop := context.WithCancel(t.Context())
	u := &Unit{Gate: &Gate{}, Progress: NewProgress(), Logger: slog.New(slog.DiscardHandler)}
	u.Report = func(s *clusterv1.UnitStatus) { failed = s; stop() }
	u.Progress.Hide(secrets.Text)
	u.fail(ctx, err)
	u.Progress.live = &Live{}
	u.Progress.gate = u.Gate
	u.Progress.live.RetryingAfter(err)
	u.Progress.setFindings(u.Logger, "check", []connectors.Finding{connectors.Finding{}.WithMessage("a.b: %v", cause)})
	failed.Progress = u.Progress.Message()
	if text := failed.String(); strings.Contains(text, "hunter2") {
		t.Errorf("the status has the secret: %s", text)
	}

	problems := health.Judge(health.Connector{Units: []health.Unit{
		{State: "FAILED", Status: failed}, {State: "RUNNING", Status: failed},
	}})
	for _, p := range problems {
		want := []configdef.Span{{Start: len(p.Message) - len("a.b"), End: len(p.Message)}}
		if got := p.Mentions.In(p.Message); !slices.Equal(got, want) {
			t.Errorf("%q has keys at %v, want %v", p.Message, got, want)
		}
	}
	if len(problems) != 4 {
		t.Errorf("got %+v, want a failure, a retry, and the finding of each unit", problems)
	}
}

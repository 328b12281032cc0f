package config

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestReadProviders(t *testing.T) {
	t.Parallel()
	const kafka = "config.providers=file\n" +
		"config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
	for text, want := range map[string]string{
		"group.id=x":               "does not set config.providers;",
		"config.providers=a":       "does not set config.providers.a.class",
		"config.providers=my.safe": "must consist of letters",
		kafka:                      "[] <nil>",
		kafka + "config.providers.file.param.allowed.paths=/s": "FileConfigProvider map[allowed.paths:/s]}] <nil>",
	} {
		file := filepath.Join(t.TempDir(), "worker.properties")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintln(ReadProviders(file)); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// A provider is asked once for a config, never by Recall, and its secrets are hidden.
func TestProvidedSecrets(t *testing.T) {
	t.Parallel()
	asked := 0
	RegisterProvider("counting", func(path, key string) (string, time.Duration, error) {
		asked++
		return path + "-" + key, 0, nil
	})
	given, s := map[string]string{"password": "${counting:db:pw}"}, &Secrets{}
	if s.Recall(given); asked != 0 {
		t.Error("Recall has asked the provider")
	}
	resolved, problems := Resolve(given)
	s.Recall(given)
	NewRedactor(given)
	if resolved["password"] != "db-pw" || len(problems) > 0 || asked != 1 || s.Text("db-pw") != given["password"] {
		t.Errorf("%v, %v, asked %d times, shown as %s", resolved, problems, asked, s.Text("db-pw"))
	}
}

// An expired secret is read again, and only a new value ends the wait. Reports: KAFKA-17627, and issue 9 of
// jcustenborder/kafka-config-provider-aws.
func TestWatchSecrets(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	RegisterProvider("expiring", func(_, key string) (string, time.Duration, error) {
		switch {
		case key == "lasting":
			return "same", 0, nil
		case asked.Add(1) < 4:
			return "old", time.Millisecond, nil
		}
		return "new", time.Millisecond, nil
	})
	watch := func(given map[string]string) func(context.Context) bool {
		resolved, _ := Resolve(given)
		return WatchSecrets(given, resolved, slog.New(slog.DiscardHandler))
	}
	if changed := watch(map[string]string{"a": "${expiring:pw}"}); !changed(t.Context()) || asked.Load() != 4 {
		t.Errorf("the wait ended after %d answers; the fourth is the first new one", asked.Load())
	}
	if watch(map[string]string{"a": "${expiring:pw}", ActionReload: "none"}) != nil {
		t.Error("config.action.reload=none watches the secret")
	}
	if watch(map[string]string{"a": "${expiring:lasting}"}) != nil {
		t.Error("a secret without a lifetime is watched")
	}
}

// A provider that fails when a secret expires restarts nothing.
func TestWatchSecretsOfFailingProvider(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answered := false
	RegisterProvider("failing", func(string, string) (string, time.Duration, error) {
		if answered {
			cancel()
			return "", 0, errors.New("sealed")
		}
		answered = true
		return "old", time.Millisecond, nil
	})
	given := map[string]string{"a": "${failing:pw}"}
	resolved, _ := Resolve(given)
	if WatchSecrets(given, resolved, slog.New(slog.DiscardHandler))(ctx) {
		t.Error("the failure counts as a new value")
	}
}

package pipelinetest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// pickyChat is a webhook of Slack that rejects the messages about cards, until it is lenient.
type pickyChat struct {
	mu      sync.Mutex
	lenient bool
	// lines has no repetitions, which a killed worker may cause.
	lines []string
}

func (c *pickyChat) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var m struct{ Text string }
	if json.NewDecoder(r.Body).Decode(&m) != nil || strings.Contains(m.Text, "cards") && !c.lenient {
		http.Error(w, "invalid_payload", http.StatusBadRequest)
		return
	}
	for line := range strings.SplitSeq(m.Text, "\n") {
		if strings.Contains(line, "limit from") && !slices.Contains(c.lines, line) {
			c.lines = append(c.lines, line)
		}
	}
	_, _ = w.Write([]byte("ok"))
}

func (c *pickyChat) await(t *testing.T, want []string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the messages", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !slices.Equal(c.lines, want) {
			return fmt.Errorf("got %q, want %q", c.lines, want)
		}
		return nil
	})
}

// A message has the true old and new value, and a rejected one holds up no other table.
func TestRecipeNotify(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		chat := &pickyChat{}
		server := httptest.NewServer(chat)
		defer server.Close()
		for _, table := range []string{"accounts", "cards"} {
			r.write("CREATE TABLE "+table+" (id int PRIMARY KEY, email text, credit int)",
				"INSERT INTO "+table+" VALUES (1, 'ann@example.com', 0)")
			if strings.HasPrefix(r.source.url(), "postgres") {
				r.write("ALTER TABLE " + table + " REPLICA IDENTITY FULL")
			}
		}
		r.applyGuide("notify.md", "limits", "slack://hooks.slack.com", "slack+"+server.URL)
		var want []string
		raise := func(i int) string {
			want = append(want, fmt.Sprintf("accounts 1 (***): limit from %d to %d", i-1, i))
			return fmt.Sprintf("UPDATE accounts SET credit = %d, email = 'ann%[1]d@example.com'", i)
		}
		const count = 60
		r.write("UPDATE accounts SET email = 'other@example.com'")
		r.writeDisturbed(count, raise, `"***")`, `"***").with({"version":2})`)
		chat.await(t, want)

		r.write("UPDATE cards SET credit = 5", raise(count+1))
		chat.await(t, want)
		r.awaitStatus(r.name, "cards", "id=1", "invalid_payload")
		chat.mu.Lock()
		chat.lenient = true
		chat.mu.Unlock()
		chat.await(t, append(want, "cards 1 (***): limit from 0 to 5"))
	})
}

package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestNotifications follows a new user from a failing plan to the messages of a mail and a chat.
func TestNotifications(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	copied, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, "CREATE TABLE loans (id int PRIMARY KEY, status text)")
	mails, mailServer := mailInbox(t)
	chat, chatURL := httpInbox(t)
	mailURL := "smtp://" + mailServer + "/?to=desk@example.com"
	expect := func(want []string, args ...string) {
		t.Helper()
		out, _ := n.pipeline(args...).CombinedOutput()
		for _, text := range want {
			if !strings.Contains(string(out), text) {
				t.Errorf("the output lacks %q:\n%s", text, out)
			}
		}
	}
	// --replace concerns only the copy.
	expect([]string{"target2: public.loans", "target2: mail server", "parameter security=none"},
		"plan", "p", "--from", source.url(), "--to", copied.url, "--to", mailURL, "--replace", "--columns")

	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], targets: [{name: mail, url: "%s&security=none"},
		{name: chat, url: "webhook+%s/hook?text=Loan {{row.id}} is {{row.status}}"}]}`, source.url(), mailURL, chatURL))
	n.wait("p")
	execute(t, source.db, "INSERT INTO loans VALUES (3, 'lost')")
	n.wait("p")
	if got := strings.Join(mails.all(), ""); !strings.Contains(got, "\n\nid=3D3 | status: lost") { // = is escaped
		t.Errorf("mails: %q", got)
	}
	if got := strings.Join(chat.all(), ""); !strings.Contains(got, `"text":"Loan 3 is lost"`) {
		t.Errorf("chat: %q", got)
	}
	expect([]string{"no target keeps a copy of public.loans"}, "table", "pause", "p", "loans")
}

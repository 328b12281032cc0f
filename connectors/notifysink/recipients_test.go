package notifysink

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit/mailbox"
)

func mailTo(t *testing.T, to string, findings *[]connectors.Finding) (*task, *mailbox.Server) {
	t.Helper()
	box := mailbox.Start(t, false)
	host, port, err := net.SplitHostPort(box.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return opened(t, map[string]string{
		Channel: "mail", SMTPHost: host, SMTPPort: port, webclient.User: mailbox.User, webclient.Password: mailbox.Password,
		webclient.SSLCA: box.CA, MailFrom: "alerts@example.com", MailTo: to, MailCc: "boss@example.com", Template: "hello",
	}, func(tc *connectors.TaskContext) {
		tc.Findings = func(_ string, list []connectors.Finding) { *findings = list }
	}), box
}

func TestAddressOfARowStaysOneAddress(t *testing.T) {
	t.Parallel()
	k, box := mailTo(t, "{{row.status}}", new([]connectors.Finding))
	for i, value := range []string{
		"", "ann", "ann@example.com, eve@example.com", "ann@example.com\r\nBcc: eve@example.com", "all: eve@example.com;",
		"ann@example.com <eve@example.com>", "ann@example.com (eve@example.com)", `"a,b"@example.com`, "unknown@example.com",
	} {
		err := k.Put(t.Context(), []record.Record{changeOf(int64(i+1), nil, row(1, "1", value))})
		if len(connectors.Blamed(err)) != 1 || len(box.Mails()) > 0 {
			t.Fatalf("%q: error %v, mails %+v", value, err, box.Mails())
		}
	}
	put(t, k, changeOf(20, nil, row(1, "1", " ann+shop@example.com ")), changeOf(21, nil, row(2, "1", "bob@example.com")))
	var got []string
	for _, m := range box.Mails() {
		got = append(got, strings.Join(m.To, " "))
	}
	if !slices.Equal(got, []string{"ann+shop@example.com boss@example.com", "bob@example.com boss@example.com"}) {
		t.Errorf("the mails went to %q", got)
	}
}

func TestOthersGetAMailWithAnUnknownRecipient(t *testing.T) {
	t.Parallel()
	var findings []connectors.Finding
	k, box := mailTo(t, `unknown@example.com, "Ops, Night" <ops@example.com>`, &findings)
	put(t, k, changeOf(1, nil, row(1, "1", "new")))
	if m := box.Mails(); len(m) != 1 || !slices.Equal(m[0].To, []string{"ops@example.com", "boss@example.com"}) {
		t.Errorf("%+v", m)
	}
	if len(findings) != 1 || !strings.Contains(findings[0].Message, "unknown@example.com") {
		t.Errorf("the findings are %+v", findings)
	}
}

func TestRefusedAddressConcernsItsRow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		to, cc              string
		isBlamed, isSuspect bool
	}{
		{to: "unknownAnn@example.com", isBlamed: true},
		{to: "deniedAnn@example.com", isBlamed: true},
		{to: "Ann@example.invalid", isBlamed: true, isSuspect: true},
		{to: "deniedAnn@example.com", cc: "denied@example.com"},
		{to: "Ann@example.com", cc: "denied@example.com"},
	} {
		k, box := mailTo(t, "{{row.status}}", new([]connectors.Finding))
		if m, ok := k.sender.(*mailer); ok && c.cc != "" {
			m.cc = c.cc
		}
		k.Probe(true)
		err := k.Put(t.Context(), []record.Record{changeOf(1, nil, row(1, "1", c.to))})
		_, isSuspect := errors.AsType[*connectors.SuspectError](err)
		isBlamed := len(connectors.Blamed(err)) == 1
		if err == nil || isBlamed != c.isBlamed || isSuspect != c.isSuspect || len(box.Mails()) > 0 {
			t.Fatalf("%+v: error %v, mails %+v", c, err, box.Mails())
		}
		if strings.Contains(strings.ToLower(err.Error()), "ann@") {
			t.Errorf("the error shows the row's address: %v", err)
		}
	}
}

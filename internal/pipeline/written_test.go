package pipeline

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

const keyHTTPURL = "http.api.url"

func withTargetURL(text string) string {
	return fmt.Sprintf("pipeline: p\nsources: [{url: 'mysql://cdc@db/shop'}]\ntargets: [{url: %q}]", text)
}

func TestURLsKeepTheirSpelling(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{ // given, sent, shown; = stands for the given URL
		{"https://h/a%2Fb/?z=a+b&flag&a=1&a=2&&user=bob&x[]=%2f", "=", "="},
		{"https://h/${topic}?sig=${file:/a b&c:k}", "=", "="},
		{"https://h/ä |%2F?q=1% #|", "https://h/%C3%A4%20%7C%2F?q=1%25%20%23|", "="},
		{"https://h?token=a&b=%2f&token=c==", "=", "https://h?token=[hidden]&b=%2f&token=[hidden]"},
		{"https://h/?user=u&a&password=p", "https://h/?a", "https://u:[hidden]@h/?a"},
		{"slack://h/a%2F?k&text=hi&b=1", "https://h/a%2F?k&b=1", "slack://h/[hidden]?[hidden]&text=hi&b=[hidden]"},
	} {
		for i := range c {
			if c[i] == "=" {
				c[i] = c[0]
			}
		}
		spec := mustParse(t, withTargetURL(c[0]))
		sent, shown := expanded(t, spec).End(api.RoleTarget).Config[keyHTTPURL], hideSecrets(spec).Targets[0].URL
		if got := [3]string{c[0], sent, shown}; got != c {
			t.Errorf("got %q, want %q", got, c)
		}
	}
}

func TestEditKeepsStoredSpelling(t *testing.T) {
	t.Parallel()
	const stored = "https://h/a/b?a=1&z=2"
	text := strings.Replace(withTargetURL("https://h/a%2Fb?z=2&a=1"), "mysql://cdc@db/shop", "https://h/a%2Fb?z=2&a=1", 1)
	old := healing(t, text)
	for _, m := range old.Members {
		m.Config[keyHTTPURL] = stored
	}
	c, err := NewService(storedOnly{stored: old}).prepare(t.Context(), mustParse(t, text+"\nverify: {every: 'off'}"))
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range c.next.Members {
		if m.Name != old.Members[i].Name || m.Config[keyHTTPURL] != stored {
			t.Errorf("%s has become %s with %s", old.Members[i].Name, m.Name, m.Config[keyHTTPURL])
		}
	}
}

func TestPlannedTopicIsValid(t *testing.T) {
	t.Parallel()
	d := defined(t, mustParse(t, withTargetURL("kafka:///${table}")))
	if got := d.namingOf(d.targets[0]).name("source", "shop.a$b"); !strings.HasPrefix(got, "a_b_") {
		t.Errorf("got the topic %s", got)
	}
}

// net/url must not change the URL that a connector gets.
func FuzzWrittenURL(f *testing.F) {
	f.Add("a%2Fb[|]/ä?x=1+2&&y#%")
	f.Fuzz(func(t *testing.T, rest string) {
		a, err := parseAddress("https://h/"+rest, connectors.KindSink)
		if err != nil || a.shown() == "" || strings.Contains(rest, "${") {
			return
		}
		sent := a.endpoint.Target.Config(connectors.TargetRequest{Address: &a.Address})[keyHTTPURL]
		if u, err := url.Parse(sent); err != nil || "https://h"+u.RequestURI() != sent {
			t.Errorf("%s becomes %v: %v", sent, u, err)
		}
	})
}

package definition

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

const keyHTTPURL = "http.api.url"

func withTargetURL(text string) string {
	return fmt.Sprintf("pipeline: p\nsources: [{url: 'mysql://cdc@db/shop'}]\ntargets: [{url: %q}]", text)
}

func TestPlannedTopicIsValid(t *testing.T) {
	t.Parallel()
	d := defined(t, mustParse(t, withTargetURL("kafka:///${table}")))
	if got := d.NamingOf(d.Targets[0]).Name("source", "shop.a$b"); !strings.HasPrefix(got, "a_b_") {
		t.Errorf("got the topic %s", got)
	}
}

// net/url must not change the URL that a connector gets.
func FuzzWrittenURL(f *testing.F) {
	f.Add("a%2Fb[|]/ä?x=1+2&&y#%")
	f.Fuzz(func(t *testing.T, rest string) {
		a, err := ParseAddress("https://h/"+rest, connectors.KindSink)
		if err != nil || a.shown() == "" || strings.Contains(rest, "${") {
			return
		}
		sent := a.Endpoint.Target.Config(connectors.TargetRequest{Address: &a.Address})[keyHTTPURL]
		if u, err := url.Parse(sent); err != nil || "https://h"+u.RequestURI() != sent {
			t.Errorf("%s becomes %v: %v", sent, u, err)
		}
	})
}

package expansion_test

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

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
		spec := fixture.Parse(t, fixture.WithTargetURL(c[0]))
		sent, shown := fixture.Expand(t, spec).End(api.RoleTarget).Config[fixture.KeyHTTPURL],
			definition.HideSecrets(spec).Targets[0].URL
		if got := [3]string{c[0], sent, shown}; got != c {
			t.Errorf("got %q, want %q", got, c)
		}
	}
}

package clickhousesink

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPortWithoutTLSIsNamed(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	problems := validate(t.Context(), map[string]string{
		keyHost: host, keyPort: port, keyDatabase: "shop", keyUser: "loader", keySSL: "true",
	})
	if len(problems) != 1 || !strings.Contains(problems[0].Message, "does not use TLS on this port") {
		t.Errorf("got the problems %v, want one about TLS", problems)
	}
}

package httpclient

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestOptions(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.IsAbs() { // a request to a proxy
			w.WriteHeader(http.StatusAccepted)
		} else if r.URL.Path == "/silent" {
			<-r.Context().Done()
		}
	})
	secure, plain := httptest.NewTLSServer(handler), httptest.NewServer(handler)
	defer secure.Close()
	defer plain.Close()
	roots := x509.NewCertPool()
	roots.AddCert(secure.Certificate())
	proxy, _ := url.Parse(plain.URL)
	for _, c := range []struct {
		url, want string
		options   Options
	}{
		{secure.URL, "certificate", Options{}},
		{secure.URL, "200 OK", Options{TLS: &tls.Config{RootCAs: roots}}},
		{plain.URL, "202 Accepted", Options{Proxy: http.ProxyURL(proxy)}},
		{plain.URL + "/silent", "timeout", Options{HeaderTimeout: time.Millisecond}},
	} {
		var got string
		if resp, err := New(time.Minute, c.options).Get(c.url); err != nil {
			got = err.Error()
		} else {
			got = resp.Status
			resp.Body.Close()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

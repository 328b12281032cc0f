package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
)

// verify_ca skips the host name only for an authority that the user has chosen.
func TestVerifyCAChecksHostWithSystemAuthorities(t *testing.T) {
	addr, authority := startServer(t)
	trusted, err := Keys{}.Files(authority, "", "")
	if err != nil {
		t.Fatal(err)
	}
	dial := func(host, file string) error {
		config, err := Keys{}.Database(host, "verify_ca", file, "", "")
		if err != nil {
			t.Fatal(err)
		}
		if file == "" {
			config.RootCAs = trusted.RootCAs // stands for the system's authorities
		}
		conn, err := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	if err := dial("other", ""); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("another host without a file: got %v, want an error about the host name", err)
	}
	if err := dial("db", ""); err != nil {
		t.Errorf("the right host without a file: %v", err)
	}
	if err := dial("other", authority); err != nil {
		t.Errorf("another host with the authority's file: %v", err)
	}
}

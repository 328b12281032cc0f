// Package clienttls makes the TLS configuration of connectors that connect, from the PEM files that their config names.
//
// The files of the own certificate are read again for each connection, so that one that was renewed counts.
package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/millrace/millrace/connectors/configdef"
)

// Keys are the names of the config keys that name the files.
type Keys struct{ CA, Cert, Key string }

// Config reads the files of a config. Errors name the key.
func (k Keys) Config(v configdef.Values) (*tls.Config, error) {
	return k.Files(v.String(k.CA), v.String(k.Cert), v.String(k.Key))
}

// Files reads files; empty names are the defaults.
func (k Keys) Files(ca, cert, key string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		b, err := os.ReadFile(ca)
		if err != nil {
			return nil, &FileError{k.CA, ca, err}
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(b) {
			return nil, &FileError{k.CA, ca, fmt.Errorf("%s contains no PEM certificate", ca)}
		}
	}
	if cert == "" {
		return c, nil
	}
	if _, err := tls.LoadX509KeyPair(cert, key); err != nil {
		return nil, &FileError{k.Cert, cert, err}
	}
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(cert, key)
		return &pair, err
	}
	return c, nil
}

// FileError is a file that can't be used, and the key that names it.
type FileError struct {
	Key, File string
	Err       error
}

func (e *FileError) Error() string { return e.Key + ": " + e.Err.Error() }

// Mentions returns the place of the key in the error's text.
func (e *FileError) Mentions() configdef.Mentions {
	return configdef.Phrasef("%s: %v", configdef.Ref(e.Key), e.Err).Mentions
}
func (e *FileError) Unwrap() error { return e.Err }

// Database is Files for the server of a database; mode is a word of connectors.Database.SSLMode. nil: no TLS.
func (k Keys) Database(host, mode, ca, cert, key string) (*tls.Config, error) {
	if mode == "" || mode == "disabled" {
		return nil, nil
	}
	c, err := k.Files(ca, cert, key)
	if err != nil {
		return nil, err
	}
	c.ServerName = host
	if mode == "verify_ca" && ca == "" {
		// Anyone can get a certificate from the system's authorities, so only the host name identifies the server.
		mode = "verify_identity"
	}
	// preferred and required encrypt without verifying, as their names say
	c.InsecureSkipVerify = mode != "verify_identity"
	if mode == "verify_ca" {
		c.VerifyConnection = func(cs tls.ConnectionState) error {
			opts := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
			for _, between := range cs.PeerCertificates[1:] {
				opts.Intermediates.AddCert(between)
			}
			_, err := cs.PeerCertificates[0].Verify(opts)
			return err
		}
	}
	if own := c.GetClientCertificate; own != nil {
		c.GetClientCertificate = func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := own(asked)
			if err == nil && asked.SupportsCertificate(pair) != nil {
				// A server that knows only other authorities would refuse ours, and may do without.
				return &tls.Certificate{}, nil //nolint:nilerr // see above
			}
			return pair, err
		}
	}
	return c, nil
}

// Wrong is the key that an error of Config is about, as near as can be told.
func (k Keys) Wrong(v configdef.Values) string {
	if v.String(k.Cert) != "" {
		return k.Cert
	}
	return k.CA
}

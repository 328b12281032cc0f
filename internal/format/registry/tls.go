package registry

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"
)

// TLS configures connections to an https registry. The zero value trusts the system's authorities.
type TLS struct {
	// Trust has the authorities of the registry's certificate, and Own the client's certificate with its key.
	Trust, Own Store
	// AnyHost accepts a trusted certificate that names another host.
	AnyHost bool
}

// Store is a Java trust store or key store. Its content shows its format: PEM, JKS or PKCS #12.
type Store struct {
	// File is the store's path. PEM is the store itself, instead of a file.
	File, PEM string
	// KeyPassword protects the key within the store; empty: Password does.
	Password, KeyPassword string
}

// config reads the stores.
func (t TLS) config() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.Trust.File != "" || t.Trust.PEM != "" {
		certs, _, err := t.Trust.read()
		if c.RootCAs = x509.NewCertPool(); err == nil && !c.RootCAs.AppendCertsFromPEM(certs) {
			err = errors.New("it contains no certificate")
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the trust store (schema.registry.ssl.truststore.*): %w", err)
		}
	}
	if t.Own.File != "" || t.Own.PEM != "" {
		var pair tls.Certificate
		_, own, err := t.Own.read()
		if err == nil {
			pair, err = tls.X509KeyPair(own, own)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the key store (schema.registry.ssl.keystore.*): %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	if t.AnyHost {
		c.InsecureSkipVerify = true // VerifyConnection checks the chain instead
		c.VerifyConnection = func(s tls.ConnectionState) error {
			opts := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
			for _, cert := range s.PeerCertificates[1:] {
				opts.Intermediates.AddCert(cert)
			}
			_, err := s.PeerCertificates[0].Verify(opts)
			return err
		}
	}
	return c, nil
}

// read returns the store's trusted certificates, and its first key with that key's chain. Both are PEM.
func (s Store) read() (trusted, own []byte, err error) {
	b := []byte(s.PEM)
	if s.File != "" {
		if b, err = os.ReadFile(s.File); err != nil {
			return nil, nil, err
		}
	}
	switch {
	case bytes.HasPrefix(b, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return s.readJKS(b)
	case bytes.Contains(b, []byte("ENCRYPTED")):
		return nil, nil, errors.New("encrypted PEM keys are not supported: decrypt the key, or use PKCS #12")
	case bytes.Contains(b, []byte("-----BEGIN ")):
		// A line of a properties file has spaces instead of the line breaks around the markers.
		b = bytes.ReplaceAll(b, []byte("-----BEGIN "), []byte("\n-----BEGIN "))
		b = bytes.ReplaceAll(b, []byte("-----END "), []byte("\n-----END "))
		for _, end := range []string{"CERTIFICATE-----", "KEY-----"} {
			b = bytes.ReplaceAll(b, []byte(end), []byte(end+"\n"))
		}
		return b, b, nil
	}
	return s.readPKCS12(b)
}

func appendPEM(dst []byte, kind string, der []byte) []byte {
	return append(dst, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
}

func (s Store) readJKS(b []byte) (trusted, own []byte, err error) {
	store := keystore.New(keystore.WithOrderedAliases())
	if err := store.Load(bytes.NewReader(b), []byte(s.Password)); err != nil {
		return nil, nil, fmt.Errorf("the JKS file is damaged, or its password is wrong or missing: %w", err)
	}
	for _, alias := range store.Aliases() {
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			trusted = appendPEM(trusted, "CERTIFICATE", entry.Certificate.Content)
		}
		// A trust store may be the key store's file, and has no password for its key.
		entry, err := store.GetPrivateKeyEntry(alias, []byte(cmp.Or(s.KeyPassword, s.Password)))
		if err != nil || own != nil {
			continue
		}
		own = appendPEM(own, "PRIVATE KEY", entry.PrivateKey)
		for _, cert := range entry.CertificateChain {
			own = appendPEM(own, "CERTIFICATE", cert.Content)
		}
	}
	return trusted, own, nil
}

func (s Store) readPKCS12(b []byte) (trusted, own []byte, err error) {
	certs, err := pkcs12.DecodeTrustStore(b, s.Password)
	if err != nil {
		key, leaf, chain, keyErr := pkcs12.DecodeChain(b, s.Password)
		if keyErr != nil {
			return nil, nil, fmt.Errorf("it is not PEM or JKS, and reading it as PKCS #12 fails: %w", keyErr)
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return nil, nil, err
		}
		own, certs = appendPEM(appendPEM(nil, "PRIVATE KEY", der), "CERTIFICATE", leaf.Raw), chain
	}
	for _, cert := range certs {
		trusted = appendPEM(trusted, "CERTIFICATE", cert.Raw)
	}
	return trusted, append(own, trusted...), nil
}

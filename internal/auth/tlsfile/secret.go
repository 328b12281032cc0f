package tlsfile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"time"
)

// FromSecret returns a Source for nodes that share a secret instead of an authority. The key of its certificate
// follows from the secret, so whoever shows that key knows the secret; hosts and dates do not matter. The secret must
// be a long random one: whoever connects can try guesses on what he is shown.
func FromSecret(secret string, log *slog.Logger) (*Source, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, "millrace cluster-secret", ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("cannot derive a key from the secret: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	shown := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "millrace node"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280's word for no end
	}
	der, err := x509.CreateCertificate(rand.Reader, shown, shown, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("cannot create a certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("cannot create a certificate: %w", err)
	}
	s := &Source{log: log, looked: time.Now(), stamp: Files{}.stamp(), shared: leaf.RawSubjectPublicKeyInfo}
	s.now.Store(&material{cert: &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}})
	return s, nil
}

var errOtherSecret = errors.New("the other node has a different cluster-secret")

// sharing makes a configuration for both ends of a connection: each must show the shared key.
func (s *Source) sharing() *tls.Config {
	return &tls.Config{
		// In TLS 1.3 only the two ends see the certificates.
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{*s.now.Load().cert},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, //nolint:gosec // names and authorities say nothing here; the key does, below
		VerifyConnection: func(c tls.ConnectionState) error {
			if len(c.PeerCertificates) == 0 || !bytes.Equal(c.PeerCertificates[0].RawSubjectPublicKeyInfo, s.shared) {
				return errOtherSecret
			}
			return nil
		},
	}
}

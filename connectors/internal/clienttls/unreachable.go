package clienttls

import (
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/configdef"
)

// Unreachable returns the error for a failed connection, and wraps err. server is the subject of the
// sentence, such as "the server at db:5432". If the client has refused the server's certificate,
// the error says how to fix that.
func (k Keys) Unreachable(server string, err error) error {
	return Unreachable(server, configdef.Phrasef("%s", configdef.Ref(k.CA)), err)
}

// Unreachable is Keys.Unreachable for a connector whose URL names the certificate authority.
// authority is the setting that takes the authority's file.
func Unreachable(server string, authority configdef.Phrase, err error) error {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return configdef.Errorf("the certificate of %s is not trusted; set %s to the file of its certificate "+
			"authority: %w", server, authority, err)
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("the certificate of %s is for another host; connect by a name that it contains: %w", server, err)
	case errors.As(err, new(x509.CertificateInvalidError)):
		return fmt.Errorf("the certificate of %s is invalid; replace it on the server: %w", server, err)
	}
	return fmt.Errorf("%s does not answer: %w", server, err)
}

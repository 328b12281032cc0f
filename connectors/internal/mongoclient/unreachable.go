package mongoclient

import (
	"crypto/tls"
	"errors"

	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
)

// Unreachable returns the error for a failed connection. uriKey is the config key of the URI.
func Unreachable(uriKey string, err error) error {
	// The driver reports a timeout, and keeps the cause in its description of each server.
	if selection, ok := errors.AsType[topology.ServerSelectionError](err); ok {
		for _, server := range selection.Desc.Servers {
			if _, refused := errors.AsType[*tls.CertificateVerificationError](server.LastError); refused {
				err = server.LastError
			}
		}
	}
	return clienttls.Unreachable("the server", configdef.Phrasef("tlsCAFile in %s", configdef.Ref(uriKey)), err)
}

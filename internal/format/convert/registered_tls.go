package convert

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/registry"
)

// The keys for TLS to a schema registry; all are Confluent's.
const (
	sslPrefix         = "schema.registry.ssl."
	trustLocation     = sslPrefix + "truststore.location"
	trustPassword     = sslPrefix + "truststore.password"
	trustCertificates = sslPrefix + "truststore.certificates"
	ownLocation       = sslPrefix + "keystore.location"
	ownPassword       = sslPrefix + "keystore.password"
	ownChain          = sslPrefix + "keystore.certificate.chain"
	ownKey            = sslPrefix + "keystore.key"
	ownKeyPassword    = sslPrefix + "key.password"
	identification    = sslPrefix + "endpoint.identification.algorithm"
)

func tlsKeys() []configdef.Key {
	key := func(name string, kind configdef.Type, doc string) configdef.Key {
		return configdef.Key{Name: name, Type: kind, Default: "", Importance: configdef.Low, Doc: doc}
	}
	storeType := func(name string) configdef.Key {
		return configdef.Key{
			Name: name, Type: configdef.String, Default: "JKS", OneOf: []string{"JKS", "PKCS12", "PEM"}, Hidden: true,
			Doc: "Accepted for existing configs. The store's content shows its type.",
		}
	}
	return []configdef.Key{
		key(trustLocation, configdef.String,
			"File on the worker with the authorities of the registry's certificate: PEM, JKS or PKCS #12. Not set: the system's authorities."),
		key(trustPassword, configdef.Password, "Password of the trust store."),
		key(trustCertificates, configdef.Password, "The authorities as PEM text, instead of a file."),
		key(ownLocation, configdef.String,
			"File on the worker with the client's certificate and key: PEM, JKS or PKCS #12."),
		key(ownPassword, configdef.Password, "Password of the key store."),
		key(ownKeyPassword, configdef.Password, "Password of the key in a JKS file, if it differs from the store's."),
		key(ownChain, configdef.Password, "The client's certificates as PEM text, instead of a file."),
		key(ownKey, configdef.Password, "The client's unencrypted key as PEM text, instead of a file."),
		{
			Name: identification, Type: configdef.String, Default: "https", Importance: configdef.Low,
			Doc: "Empty: accept a trusted certificate that does not name the registry's host.",
		},
		storeType(sslPrefix + "truststore.type"), storeType(sslPrefix + "keystore.type"),
	}
}

// checkTLS rejects settings for TLS that would have no effect.
func checkTLS(v configdef.Values) (problems []configdef.Problem) {
	plain := func(url string) bool { return strings.HasPrefix(strings.ToLower(url), "http://") }
	for key, file := range map[string]string{
		trustLocation: "", ownLocation: "", trustCertificates: trustLocation, ownChain: ownLocation, ownKey: ownLocation,
	} {
		switch {
		case v.String(key) == "":
		case v.OK(registryURL) && slices.ContainsFunc(v.List(registryURL), plain):
			problems = append(problems, configdef.Problem{
				Key: key, Message: key + " has no effect on an http:// address: use https:// in " + registryURL,
			})
		case file != "" && v.String(file) != "":
			problems = append(problems, configdef.Problem{Key: key, Message: key + " cannot be combined with " + file})
		}
	}
	slices.SortFunc(problems, func(a, b configdef.Problem) int { return strings.Compare(a.Key, b.Key) })
	return problems
}

func tlsOf(v configdef.Values) registry.TLS {
	return registry.TLS{
		Trust: registry.Store{
			File: v.String(trustLocation), PEM: v.String(trustCertificates), Password: v.String(trustPassword),
		},
		Own: registry.Store{
			File: v.String(ownLocation), PEM: v.String(ownChain) + v.String(ownKey),
			Password: v.String(ownPassword), KeyPassword: v.String(ownKeyPassword),
		},
		AnyHost: v.String(identification) == "",
	}
}

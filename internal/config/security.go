package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// Settings of a node that secure its connections. Those to the brokers have Kafka's own names, those of files librdkafka's.
const (
	ClusterCert = "cluster-tls-cert"
	ClusterKey  = "cluster-tls-key"
	ClusterCA   = "cluster-tls-ca"
	// ClusterSecret is for clusters without an authority.
	ClusterSecret = "cluster-secret"

	RESTCert       = "rest-tls-cert"
	RESTKey        = "rest-tls-key"
	RESTCA         = "rest-tls-ca"
	RESTClientAuth = "rest-tls-client-auth"
	RESTLogins     = "rest-logins"
	AllowOrigin    = "access-control-allow-origin"
	AllowMethods   = "access-control-allow-methods"

	// ClusterName is among the keys for Kafka, because commands that read topics need it, too.
	ClusterName = "cluster-name"

	KafkaProtocol        = "kafka-security-protocol"
	KafkaMechanism       = "kafka-sasl-mechanism"
	KafkaUser            = "kafka-sasl-username"
	KafkaPassword        = "kafka-sasl-password"
	KafkaTokenURL        = "kafka-sasl-oauthbearer-token-endpoint-url"
	KafkaTokenScope      = "kafka-sasl-oauthbearer-scope"
	KafkaTokenExtensions = "kafka-sasl-oauthbearer-extensions"
	KafkaKeytab          = "kafka-sasl-kerberos-keytab"
	KafkaService         = "kafka-sasl-kerberos-service-name"
	KafkaCA              = "kafka-ssl-ca-location"
	KafkaCert            = "kafka-ssl-certificate-location"
	KafkaKey             = "kafka-ssl-key-location"
)

// KafkaClient declares how to talk to brokers that ask for TLS or a login, for nodes and for commands that read topics.
func KafkaClient() *configdef.Spec { return configdef.New(withEnv(kafkaKeys())...).Cross(kafkaChecks) }

func kafkaKeys() []configdef.Key {
	file := func(name, doc, example string) configdef.Key {
		return configdef.Key{Name: name, Type: configdef.String, Group: "Kafka", Doc: doc, Example: example}
	}
	return []configdef.Key{
		{
			Name: ClusterName, Type: configdef.String, Group: "Kafka", Check: CheckClusterName, Example: "prod",
			Doc: "Name of the cluster. With a dot, it prefixes the internal topics, consumer groups and transactional " +
				"ids. Use the same name on all nodes, from their first start; it cannot change. Empty: no prefix.",
		},
		{Name: KafkaProtocol, Type: configdef.String, Default: "PLAINTEXT", OneOf: []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, Group: "Kafka", Doc: "Protocol for connections to the brokers (Kafka's security.protocol): SSL encrypts, SASL logs in."},
		{
			Name: KafkaMechanism, Type: configdef.String, Default: "PLAIN",
			OneOf: Mechanisms, Group: "Kafka",
			Doc: "SASL mechanism of the login (Kafka's sasl.mechanism).",
		},
		{Name: KafkaUser, Type: configdef.String, Group: "Kafka", Doc: "User for SASL; with OAUTHBEARER the client id; with GSSAPI the principal, as NAME@REALM."},
		{Name: KafkaPassword, Type: configdef.Password, Group: "Kafka", Doc: "Password for SASL; with OAUTHBEARER the client secret. It is safer as an environment variable than as a flag."},
		{Name: KafkaTokenURL, Type: configdef.String, Group: "Kafka", Doc: "With OAUTHBEARER: URL that issues tokens for the client id and secret, or file:///PATH of a token.", Example: "https://login.example.com/oauth2/token"},
		{Name: KafkaTokenScope, Type: configdef.String, Group: "Kafka", Doc: "With OAUTHBEARER: scope to request. Empty: the endpoint's default."},
		{Name: KafkaTokenExtensions, Type: configdef.List, Default: "", Group: "Kafka", Check: labels, Doc: "With OAUTHBEARER: SASL extensions that some hosted brokers need, as name=value.", Example: "logicalCluster=lkc-1,identityPoolId=pool-1"},
		file(KafkaKeytab, "With GSSAPI: keytab of the principal.", "/etc/millrace/kafka.keytab"),
		{
			Name: KafkaService, Type: configdef.String, Default: "kafka", Group: "Kafka",
			Doc: "With GSSAPI: first part of the brokers' principals.",
		},
		file(KafkaCA, "PEM file with the certificate authorities for the brokers' certificates. Empty: those of the system. The node reloads a changed file.", "/etc/millrace/kafka-ca.pem"),
		file(KafkaCert, "PEM file with the client certificate for the brokers. Empty: none.", "/etc/millrace/kafka.crt"),
		file(KafkaKey, "PEM file with the private key of kafka-ssl-certificate-location, not encrypted.", "/etc/millrace/kafka.key"),
	}
}

func tlsKeys() []configdef.Key {
	file := func(name, doc, example string) configdef.Key {
		return configdef.Key{Name: name, Type: configdef.String, Group: "TLS", Doc: doc, Example: example}
	}
	return []configdef.Key{
		file(ClusterCert, "PEM file with this node's certificate for other nodes, followed by any intermediate certificates. With cluster-tls-key and cluster-tls-ca, it encrypts all traffic between nodes, and both sides check each other. Set it on all nodes or on none. A coordinator's certificate must be valid for the host in its cluster address. The node reloads changed files.", "/etc/millrace/node.crt"),
		file(ClusterKey, "PEM file with the private key of cluster-tls-cert, not encrypted.", "/etc/millrace/node.key"),
		file(ClusterCA, "PEM file with the certificate authorities for nodes' certificates. Everybody with a certificate from them can join as a node, so use a separate authority.", "/etc/millrace/ca.pem"),
		{
			Name:    ClusterSecret,
			Type:    configdef.Password,
			Group:   "TLS",
			Example: "${file:/etc/millrace/secrets.properties:cluster}",
			Doc:     "Shared secret with which nodes recognise each other if they have no certificates (cluster-tls-cert). It also encrypts all traffic between them. Set the same secret on all nodes, or none. The first node of a cluster with logins (rest-logins) creates one if it has neither, stores it in the file cluster-secret of its data directory, and prints it once; other nodes need it to join. It is safer as an environment variable or a reference than as a flag.",
		},
		file(RESTCert, "PEM file with the certificate of the REST API. With rest-tls-key, the API only answers https. Set it on all nodes or on none, because nodes forward requests to each other. It must be valid for the host in the node's REST address. The node reloads changed files.", "/etc/millrace/rest.crt"),
		file(RESTKey, "PEM file with the private key of rest-tls-cert, not encrypted.", "/etc/millrace/rest.key"),
		file(RESTCA, "PEM file with the certificate authorities for REST clients (rest-tls-client-auth) and for other nodes' REST certificates. Empty: those of the system.", "/etc/millrace/rest-ca.pem"),
		{Name: RESTClientAuth, Type: configdef.String, Default: "none", OneOf: []string{"none", "requested", "required"}, Group: "TLS", Doc: "Whether REST clients need a certificate (Kafka's ssl.client.auth). required: only clients with a certificate from rest-tls-ca have access. requested: the node checks a certificate if the client sends one. none: it requests none."},
	}
}

// restKeys say who may use REST, and which web pages.
func restKeys() []configdef.Key {
	return []configdef.Key{
		{Name: RESTLogins, Type: configdef.String, Group: "REST", Doc: "Login file of the REST API: users with hashed passwords (basic) and tokens (bearer), each with the role read, records, operate or admin. millrace login creates its entries. Use the same file on all nodes, because they forward requests with their login. The node reloads a changed file. Empty: everybody has full access. Without TLS (rest-tls-cert), logins are sent unencrypted.", Example: "/etc/millrace/logins"},
		{Name: AllowOrigin, Type: configdef.List, Default: "", Group: "REST", Doc: "Origins of web pages that may use the REST API in a browser (Kafka Connect's access.control.allow.origin); * for all. Empty: none.", Example: "https://console.example.com"},
		{Name: AllowMethods, Type: configdef.List, Default: "GET,POST,HEAD", OneOf: []string{"GET", "POST", "HEAD", "PUT", "PATCH", "DELETE"}, Group: "REST", Doc: "HTTP methods that these web pages may use (Kafka Connect's access.control.allow.methods).", Example: "GET,POST,PUT,PATCH,DELETE,HEAD"},
	}
}

func withEnv(keys []configdef.Key) []configdef.Key {
	for i := range keys {
		keys[i].Env = "MILLRACE_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(keys[i].Name))
	}
	return keys
}

// Pairs reads a list of name=value, which labels has checked.
func Pairs(list []string) map[string]string {
	out := map[string]string{}
	for _, item := range list {
		name, value, _ := strings.Cut(item, "=")
		out[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return out
}

func kafkaChecks(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	bad := func(key, format string, args ...any) {
		out = append(out, configdef.Problem{Key: key, Message: "Invalid value for configuration " + key + ": " + fmt.Sprintf(format, args...)})
	}
	protocol := v.String(KafkaProtocol)
	sasl, ssl := strings.HasPrefix(protocol, "SASL_"), strings.HasSuffix(protocol, "SSL")
	switch l := NodeLogin(v); {
	case !l.needsPassword() && !sasl, l.Mechanism == MechanismIAM && !ssl:
		bad(KafkaProtocol, "%s does not work with %s; set it to SASL_SSL", l.Mechanism, protocol)
	case !l.needsPassword() && l.Check() != nil:
		bad(KafkaMechanism, "%v", l.Check())
	case l.Keytab != "" && l.Mechanism != MechanismKerberos:
		bad(KafkaKeytab, "it needs %s=%s", KafkaMechanism, MechanismKerberos)
	case sasl && l.needsPassword() && (v.String(KafkaUser) == "" || v.String(KafkaPassword) == ""):
		bad(KafkaProtocol, "%s needs %s and %s", protocol, KafkaUser, KafkaPassword)
	case !sasl && v.String(KafkaUser) != "":
		bad(KafkaUser, "%s=%s does not use a login; set it to SASL_SSL or SASL_PLAINTEXT", KafkaProtocol, protocol)
	}
	switch oauth := v.String(KafkaMechanism) == MechanismOAuth; {
	case oauth && v.String(KafkaTokenURL) == "":
		out = append(out, configdef.Problem{Key: KafkaTokenURL, Message: fmt.Sprintf("Missing configuration %s: %s=%s needs the URL that issues its tokens", KafkaTokenURL, KafkaMechanism, MechanismOAuth)})
	case !oauth && v.String(KafkaTokenURL) != "":
		bad(KafkaTokenURL, "%s=%s does not use tokens; set it to %s", KafkaMechanism, v.String(KafkaMechanism),
			MechanismOAuth)
	}
	for _, key := range []string{KafkaCA, KafkaCert} {
		if !ssl && v.String(key) != "" {
			bad(key, "%s=%s does not encrypt; set it to SSL or SASL_SSL", KafkaProtocol, protocol)
		}
	}
	return append(out, pair(v, KafkaCert, KafkaKey)...)
}

func tlsChecks(v configdef.Values) []configdef.Problem {
	out := append(pair(v, ClusterCert, ClusterKey), pair(v, RESTCert, RESTKey)...)
	need := func(key, other, why string) {
		if v.String(key) != "" && v.String(other) == "" {
			out = append(out, configdef.Problem{Key: other, Message: fmt.Sprintf("Missing configuration %s: %s is set, and %s", other, key, why)})
		}
	}
	need(ClusterCert, ClusterCA, "nodes need it to check each other's certificates")
	need(ClusterCA, ClusterCert, "a node needs its own certificate")
	if v.String(ClusterCert) != "" && v.String(ClusterSecret) != "" {
		out = append(
			out,
			configdef.Problem{
				Key: ClusterSecret,
				Message: fmt.Sprintf(
					"Invalid value for configuration %s: %s is also set, but nodes need only one of the two",
					ClusterSecret,
					ClusterCert,
				),
			},
		)
	}
	need(RESTCA, RESTCert, "the REST API needs its own certificate for TLS")
	if v.String(RESTClientAuth) != "none" && v.String(RESTCA) == "" {
		out = append(out, configdef.Problem{Key: RESTCA, Message: fmt.Sprintf("Missing configuration %s: %s=%s needs the certificate authorities for clients' certificates", RESTCA, RESTClientAuth, v.String(RESTClientAuth))})
	}
	return out
}

// pair: a certificate is of no use without its key, nor the other way round.
func pair(v configdef.Values, cert, key string) []configdef.Problem {
	have, miss := cert, key
	if v.String(cert) == "" {
		have, miss = key, cert
	}
	if v.String(have) == "" || v.String(miss) != "" {
		return nil
	}
	return []configdef.Problem{{
		Key:     miss,
		Message: fmt.Sprintf("Missing configuration %s: %s has no effect without it", miss, have),
	}}
}

var clusterName = regexp.MustCompile(`^([a-zA-Z0-9][\w-]{0,31})?$`)

// CheckClusterName returns an error if a name cannot prefix topics.
func CheckClusterName(name string) error {
	if !clusterName.MatchString(name) {
		return errors.New("the name must have at most 32 letters, digits, - and _, and begin with a letter or digit")
	}
	return nil
}

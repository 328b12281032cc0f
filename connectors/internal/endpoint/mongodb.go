package endpoint

import "github.com/millrace/millrace/connectors"

// MongoDB returns the common part of the endpoints for MongoDB. The driver reads all parameters of
// the URL. ignored are those that the connector overrides.
func MongoDB(class string, ignored ...connectors.Param) connectors.Endpoint {
	return connectors.Endpoint{
		Class: class, System: "mongodb", ManyHosts: true, Sockets: true, OtherParams: connectors.ParamsIgnored,
		Schemes: []connectors.Scheme{
			{Name: "mongodb", Port: "27017", Label: "MongoDB"}, {Name: "mongodb+srv", Port: "27017"},
		},
		Example: "mongodb://user:password@host:27017/database",
		Help:    "It takes MongoDB's own options, such as ?authSource=admin.",
		Params: append(ignored, connectors.Param{
			Names: "appName", Keep: true, Ignored: "Millrace has its own name",
		}, connectors.Param{
			Names: "connectTimeoutMS serverSelectionTimeoutMS", Keep: true, Ignored: OwnTimeouts,
		}, connectors.Param{
			Names: "tlsAllowInvalidCertificates tlsAllowInvalidHostnames", Keep: true,
			Ignored: "only tlsInsecure turns off the checks of the server's certificate",
		}, connectors.Param{
			Names: "authMechanism authMechanismProperties authSource compressors connect directConnection " +
				"heartbeatIntervalMS heartbeatFrequencyMS journal loadBalanced localThresholdMS maxIdleTimeMS maxPoolSize " +
				"minPoolSize maxConnecting readConcernLevel readPreference readPreferenceTags maxStaleness " +
				"maxStalenessSeconds replicaSet retryWrites retryReads maxAdaptiveRetries enableOverloadRetargeting " +
				"serverMonitoringMode socketTimeoutMS srvMaxHosts srvServiceName ssl tls sslClientCertificateKeyFile " +
				"tlsCertificateKeyFile sslClientCertificateKeyPassword tlsCertificateKeyFilePassword tlsCertificateFile " +
				"tlsPrivateKeyFile sslInsecure tlsInsecure sslCertificateAuthorityFile tlsCAFile timeoutMS " +
				"tlsDisableOCSPEndpointCheck w zlibCompressionLevel zstdCompressionLevel",
			Keep: true,
		}),
	}
}

// MongoURI returns the connection string without the login.
func MongoURI(a *connectors.Address) string {
	server := *a
	server.User, server.Password = "", ""
	return server.URL()
}

// SameMongoDB is the Key.Harmless of a connection string. No option changes which documents it
// reaches.
var SameMongoDB = SameExceptParams(func(name, _ string) bool { return name == "srvservicename" })

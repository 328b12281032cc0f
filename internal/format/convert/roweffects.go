package convert

import (
	"sync"

	"github.com/millrace/millrace/connectors/configdef"
)

// AllSettings declares the settings of all built-in converters under their full names, with their
// effects on rows.
var AllSettings = sync.OnceValue(func() *configdef.Spec {
	var keys []configdef.Key
	all := options("", canalKeys(), plainKeys()).With(registrySpecOf(JSONSchema)).Declare(rowEffects)
	for _, prefix := range []string{keyPrefix, valuePrefix} {
		for _, k := range all.Keys() {
			k.Name = prefix + k.Name
			keys = append(keys, k)
		}
	}
	return configdef.New(keys...)
})

var rowEffects = configdef.RowEffects{
	Change: []string{
		optSchemas, optReplaceNull, optDecimal, optCompat, optEnum, optZone, optDeletes, optFields, registryURL,
		useLatest, ExactSchemas, "use.optional.for.nonrequired",
	},
	Stay: []string{
		"encoding", "converter.encoding", "converter.type", "schemas.cache.size", "plugin.version", optRows,
		registryAuthSource, registryAuth, registryAuthLong, autoRegister, nameStrategy, keyStrategy, valueStrategy,
		"enhanced.avro.schema.support", "connect.meta.data", "schemas.cache.config",
		"schema.registry.ssl.truststore.location", "schema.registry.ssl.truststore.password",
		"schema.registry.ssl.truststore.certificates", "schema.registry.ssl.keystore.location",
		"schema.registry.ssl.keystore.password", "schema.registry.ssl.key.password",
		"schema.registry.ssl.keystore.certificate.chain", "schema.registry.ssl.keystore.key",
		"schema.registry.ssl.endpoint.identification.algorithm", "schema.registry.ssl.truststore.type",
		"schema.registry.ssl.keystore.type", failInvalid,
	},
}

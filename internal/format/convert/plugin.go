package convert

import (
	"slices"

	"github.com/millrace/millrace/connectors"
)

// FromPlugin returns the plugin's class that a key such as value.converter names. Built-in converters take precedence,
// except for Confluent's JsonSchemaConverter: existing configs run it from its plugin.
func FromPlugin(key, name string) (connectors.Part, bool) {
	own, builtIn := Named(name)
	kind := connectors.PartConverter
	if key == headerKey {
		kind, builtIn = connectors.PartHeaderConverter, slices.Contains(HeaderNames(), own)
	}
	if builtIn && aliases[name] != JSONSchema || name == "" {
		return connectors.Part{}, false
	}
	return connectors.LookupPart(kind, name)
}

// withoutPlugins replaces the converters of plugins by bytes, and reports whether there are any. The chain of
// transforms runs them, because they read and write headers.
func (c *Config) withoutPlugins() (found bool) {
	replace := func(key string, name *string, options *map[string]string) {
		if _, ok := FromPlugin(key, *name); ok {
			*name, *options, found = Bytes, nil, true
		}
	}
	replace("key.converter", &c.Key, &c.KeyOptions)
	replace("value.converter", &c.Value, &c.ValueOptions)
	replace(headerKey, &c.Header, &c.HeaderOptions)
	return found
}

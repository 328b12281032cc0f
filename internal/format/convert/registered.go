package convert

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/registry"
)

// The keys of the converters with a schema registry; all are Confluent's.
const (
	registryURL        = "schema.registry.url"
	registryAuthSource = "basic.auth.credentials.source"
	registryAuth       = "basic.auth.user.info"
	registryAuthLong   = "schema.registry.basic.auth.user.info"
	autoRegister       = "auto.register.schemas"
	useLatest          = "use.latest.version"
	nameStrategy       = "subject.name.strategy"
	keyStrategy        = "key.subject.name.strategy"
	valueStrategy      = "value.subject.name.strategy"
)

// ExactSchemas is the key with which a converter with a registry gets Config.ExactNames.
const ExactSchemas = "exact.schemas.enable"

const strategyPackage = "io.confluent.kafka.serializers.subject."

func strategyKey(name, doc string) configdef.Key {
	return configdef.Key{Name: name, Type: configdef.Class, Default: "TopicNameStrategy", Check: checkStrategy, Importance: configdef.Low, Doc: doc}
}

func checkStrategy(v string) error {
	switch strings.TrimPrefix(v, strategyPackage) {
	case "TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy":
		return nil
	}
	return errors.New("must be TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy")
}

func checkURLs(v string) error {
	for u := range strings.SplitSeq(v, ",") {
		p, err := url.Parse(strings.TrimSpace(u))
		if strings.Contains(u, "${") {
			continue // a reference; looked at once it is resolved
		}
		if err != nil || p.Host == "" || p.Scheme != "http" && p.Scheme != "https" {
			return errors.New("must be http://host:port; separate several by commas")
		}
	}
	return nil
}

// RegistrySpec declares the settings of all converters with a registry, without their prefix.
func RegistrySpec() *configdef.Spec {
	return configdef.New(
		configdef.Key{Name: registryURL, Type: configdef.List, Required: true, Check: checkURLs, Importance: configdef.High, Example: "http://registry:8081", Doc: "URL of the schema registry. If there are several, separated by commas, the converter tries them in turn."},
		configdef.Key{Name: registryAuthSource, Type: configdef.String, Default: "URL", OneOf: []string{"URL", "USER_INFO"}, Doc: "Source of user and password for basic authentication: the URL, or basic.auth.user.info."},
		configdef.Key{Name: registryAuth, Type: configdef.Password, Default: "", Doc: "user:password."},
		configdef.Key{
			Name: registryAuthLong, Type: configdef.Password, Default: "", DeprecatedBy: registryAuth,
			Doc: "Another name of basic.auth.user.info.",
		},
		configdef.Key{Name: autoRegister, Type: configdef.Boolean, Default: "true", Doc: "Whether the converter registers new schemas. Otherwise an unregistered schema is an error of its record."},
		configdef.Key{Name: useLatest, Type: configdef.Boolean, Default: "false", Doc: "With auto.register.schemas=false: write with the subject's newest schema instead of the record's own. A field that this schema lacks is an error."},
		configdef.Key{
			Name: ExactSchemas, Type: configdef.Boolean, Default: "false",
			Doc: "Whether schemas keep all names, unsigned types and the values of added columns. Protobuf then also " +
				"keeps logical types, defaults and null lists. Stream topics always have exact schemas.",
		},
		strategyKey(nameStrategy, "How the subject is named: after the topic, the record's type, or both."),
		strategyKey(keyStrategy, "Like subject.name.strategy, but only for keys; overrides it."),
		strategyKey(valueStrategy, "Like subject.name.strategy, but only for values; overrides it."),
		configdef.Key{
			Name:    "enhanced.avro.schema.support",
			Type:    configdef.Boolean,
			Default: "false",
			Hidden:  true,
			Doc:     "Accepted for existing configs.",
		},
		configdef.Key{
			Name:    "connect.meta.data",
			Type:    configdef.Boolean,
			Default: "true",
			Hidden:  true,
			Doc:     "Accepted for existing configs.",
		},
		configdef.Key{
			Name:    "schemas.cache.config",
			Type:    configdef.Int,
			Default: "1000",
			Hidden:  true,
			Doc:     "Accepted for existing configs.",
		},
		configdef.Key{
			Name:    "plugin.version",
			Type:    configdef.String,
			Default: "",
			Hidden:  true,
			Doc:     "Accepted for existing configs. There is only one version.",
		},
		configdef.Key{
			Name:    "schemas.enable",
			Type:    configdef.Boolean,
			Default: "true",
			Hidden:  true,
			Doc:     "Accepted for existing configs. Messages always have a schema.",
		},
	).With(configdef.New(tlsKeys()...)).Cross(checkTLS)
}

// registrySpecOf declares the settings of a converter; nil if it has no registry.
func registrySpecOf(name string) *configdef.Spec {
	switch name {
	case Avro, Protobuf:
		return RegistrySpec()
	case JSONSchema:
		return RegistrySpec().With(configdef.New(jsonSchemaKeys()...))
	}
	return nil
}

// SpecOf declares the keys of the converters of a config that have a schema registry, as the config writes them.
func SpecOf(given map[string]string) *configdef.Spec {
	var keys []configdef.Key
	for _, part := range []string{"key.converter", "value.converter"} {
		spec := registrySpecOf(cmp.Or(aliases[given[part]], given[part]))
		if _, plugin := FromPlugin(part, given[part]); spec == nil || plugin {
			continue
		}
		for _, k := range spec.Keys() {
			k.Name, k.Group = part+"."+k.Name, "Common"
			keys = append(keys, k)
		}
	}
	return configdef.New(keys...)
}

// registrySettings reads the settings behind a prefix where they are of a converter with a registry, and returns those
// for the others. class is what the config calls the converter.
func (s *settings) registrySettings(
	prefix, class string,
	given map[string]string,
) (rest map[string]string, problems []configdef.Problem) {
	name, _ := s.half(prefix)
	spec := registrySpecOf(name)
	if spec == nil {
		if aliases[class] == "" {
			return given, nil
		}
		// Kafka Connect's converters ignore what they do not know, and configs keep a registry's address when they change
		// the class.
		rest = maps.Clone(given)
		for _, k := range RegistrySpec().Keys() {
			if k.Name != optSchemas {
				delete(rest, k.Name)
			}
		}
		return rest, nil
	}
	v, problems := spec.Parse(given)
	problems = append(problems, spec.Unknown(given)...)
	for i, p := range problems {
		problems[i] = p.WithKey(prefix + p.Key)
		if p.Kind == "" {
			problems[i].Message = strings.Replace(p.Message, p.Key, prefix+p.Key, 1)
		}
		if k, ok := spec.Lookup(p.Key); ok && k.Type == configdef.Password && p.Value != "" {
			problems[i].Value = "[hidden]"
		}
	}
	if s.registry == nil {
		s.registry = map[string]configdef.Values{}
	}
	s.registry[prefix] = v
	return nil, problems
}

// coder is a converter with a schema registry.
type coder interface {
	append(dst []byte, topic string, v any) ([]byte, bool, error)
	read(b []byte) (any, error)
}

// coders are those of the settings, by prefix. They ask nothing yet.
func (s *settings) coders() map[string]coder {
	out := map[string]coder{}
	for _, prefix := range slices.Sorted(maps.Keys(s.registry)) {
		v := s.registry[prefix]
		auth := v.String(registryAuth)
		if auth == "" {
			auth = v.String(registryAuthLong)
		}
		if v.String(registryAuthSource) == "URL" {
			auth = ""
		}
		user, password, _ := strings.Cut(auth, ":")
		r := &registered{
			client: registry.New(registry.Options{URLs: v.List(registryURL), User: user, Password: password, TLS: tlsOf(v)}),
			part:   strings.TrimSuffix(prefix, ".converter."), register: v.Bool(autoRegister), latest: v.Bool(useLatest),
		}
		r.strategy = v.String(nameStrategy)
		if own := r.part + ".subject.name.strategy"; v.IsSet(own) {
			r.strategy = v.String(own)
		}
		r.strategy = strings.TrimPrefix(r.strategy, strategyPackage)
		name, _ := s.half(prefix)
		exact := s.exactNames || v.Bool(ExactSchemas)
		switch name {
		case Avro:
			out[prefix] = withExactNames(newAvro(r), exact)
		case Protobuf:
			out[prefix] = withExactNames(newProtobuf(r, exact), exact)
		case JSONSchema:
			out[prefix] = newJSONSchema(r, v)
		}
	}
	return out
}

// registered holds the registry operations of these converters.
type registered struct {
	client           *registry.Client
	part             string // key or value
	register, latest bool
	strategy         string
}

// registryLimit bounds one question to the registry.
const registryLimit = 30 * time.Second

// subject names a schema's subject.
func (r *registered) subject(topic, schema string) (string, error) {
	if r.strategy == "TopicNameStrategy" {
		return topic + "-" + r.part, nil
	}
	if schema == "" {
		return "", fmt.Errorf("%s needs a record with a name, but this schema has none: use TopicNameStrategy", r.strategy)
	}
	if r.strategy == "RecordNameStrategy" {
		return schema, nil
	}
	return topic + "-" + schema, nil
}

// id finds the schema to write with, and its id.
func (r *registered) id(subject string, s registry.Schema) (int, registry.Schema, error) {
	ctx, cancel := context.WithTimeout(context.Background(), registryLimit)
	defer cancel()
	switch {
	case r.register:
		id, err := r.client.Register(ctx, subject, s)
		return id, s, err
	case r.latest:
		return r.client.Latest(ctx, subject)
	}
	id, err := r.client.Lookup(ctx, subject, s)
	if err != nil && !connectors.IsRetriable(err) {
		err = fmt.Errorf("%w: register the schema, or set auto.register.schemas=true", err)
	}
	return id, s, err
}

// schema returns the schema of an id.
func (r *registered) schema(id int, kind string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), registryLimit)
	defer cancel()
	s, err := r.client.Get(ctx, id)
	if err == nil && s.Type != kind {
		err = fmt.Errorf("schema %d has the type %s, not %s", id, s.Type, kind)
	}
	return s.Text, err
}

// magic begins each message of Confluent's format; four bytes of the schema's id follow.
const magic = 0

func appendID(dst []byte, id int) []byte {
	return binary.BigEndian.AppendUint32(append(dst, magic), uint32(id))
}

func cutID(b []byte) (int, []byte, error) {
	if len(b) < 5 || b[0] != magic {
		return 0, nil, errors.New("the message does not have a schema registry's format: Unknown magic byte!")
	}
	return int(binary.BigEndian.Uint32(b[1:])), b[5:], nil
}

// written is what a schema is written with for a topic.
type written struct {
	topic  string
	schema *record.Schema
}

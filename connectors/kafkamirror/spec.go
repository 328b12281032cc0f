package kafkamirror

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
)

// The keys, which are MirrorMaker 2's.
const (
	Brokers    = "source.cluster.bootstrap.servers"
	Alias      = "source.cluster.alias"
	Target     = "target.cluster.alias"
	Protocol   = "source.cluster.security.protocol"
	Mechanism  = "source.cluster.sasl.mechanism"
	JAAS       = "source.cluster.sasl.jaas.config"
	tokenURL   = "source.cluster.sasl.oauthbearer.token.endpoint.url"
	TrustStore = "source.cluster.ssl.truststore.location"
	KeyStore   = "source.cluster.ssl.keystore.location"
	Topics     = "topics"
	Exclude    = "topics.exclude"
	Policy     = "replication.policy.class"
	Separator  = "replication.policy.separator"
	Refresh    = "refresh.topics.interval.seconds"
	SyncConfig = "sync.topic.configs.enabled"
	FetchBytes = "source.consumer.fetch.max.bytes"
	Reset      = "source.consumer.auto.offset.reset"
)

const (
	defaultPolicy  = "org.apache.kafka.connect.mirror.DefaultReplicationPolicy"
	identityPolicy = "org.apache.kafka.connect.mirror.IdentityReplicationPolicy"
	ownBrokers     = "self"
	groupSource    = "Source cluster"
	groupTopics    = "Topics"
)

var rowEffects = configdef.RowEffects{
	Change: []string{Brokers, Alias, Topics, Exclude, Policy, Separator, Target, Reset, "gap.policy"},
	Stay:   []string{Protocol, Mechanism, tokenURL, JAAS, TrustStore, KeyStore, Refresh, SyncConfig, FetchBytes},
}

// Files are PEM: the own certificate and its key are in one.
var tlsKeys = clienttls.Keys{CA: TrustStore, Cert: KeyStore, Key: KeyStore}

var spec = configdef.New(
	configdef.Key{
		Name: Brokers, Type: configdef.List, Required: true, Check: checkBrokers, Importance: configdef.High,
		Group: groupSource, Example: "kafka1.east:9092,kafka2.east:9092",
		Doc: "Brokers of the cluster to copy from, as host:port. self: the Kafka of this cluster.",
	},
	configdef.Key{Name: Alias, Type: configdef.String, Default: "source", Importance: configdef.High, Group: groupSource, Example: "east", Doc: "Name of the source cluster. Names of copied topics begin with it, and the stored offsets contain it."},
	configdef.Key{Name: Protocol, Type: configdef.String, Default: "PLAINTEXT", OneOf: []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, Importance: configdef.Medium, Group: groupSource, Doc: "Whether connections use encryption (SSL) and a login (SASL)."},
	configdef.Key{
		Name: Mechanism, Type: configdef.String, Default: "PLAIN", OneOf: kafkaconf.Mechanisms(),
		Importance: configdef.Medium, Group: groupSource, DependsOn: []string{Protocol}, Doc: "SASL mechanism of the login.",
	},
	configdef.Key{
		Name: tokenURL, Type: configdef.String, Importance: configdef.Low, Group: groupSource, DependsOn: []string{Protocol},
		Doc: "With OAUTHBEARER: URL that issues tokens, or file:///PATH of a token.",
	},
	configdef.Key{
		Name: JAAS, Type: configdef.Password, Default: "", Importance: configdef.Medium, Group: groupSource, DependsOn: []string{Protocol}, Width: configdef.WidthLong,
		Doc: `Login in the format of Kafka's clients: username="…" password="…", or OAuthBearerLoginModule or Krb5LoginModule with their options.`,
	},
	configdef.Key{Name: TrustStore, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupSource, DependsOn: []string{Protocol}, Doc: "PEM file (not JKS) with the certificate authorities to trust. Empty: those of the system."},
	configdef.Key{Name: KeyStore, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupSource, DependsOn: []string{Protocol}, Doc: "PEM file (not JKS) with the connector's own certificate and its key."},
	configdef.Key{Name: Topics, Type: configdef.List, Default: ".*", Check: checkPatterns, Importance: configdef.High, Group: groupTopics, Example: "orders.*,payments", Doc: "Topics to copy, as regular expressions that match the whole name. The connector copies new matching topics from their beginning."},
	configdef.Key{Name: Exclude, Type: configdef.List, Default: `.*[\-\.]internal,.*\.replica,__.*`, Check: checkPatterns, Importance: configdef.Medium, Group: groupTopics, Doc: "Topics to leave out, as regular expressions that match the whole name. The connector never copies topics whose names begin with target.cluster.alias, because these are copies from this cluster. It never writes to the topics with this cluster's offsets and ledger."},
	configdef.Key{
		Name: Policy, Type: configdef.String, Default: defaultPolicy, Check: checkPolicy, Importance: configdef.High, Group: groupTopics, Width: configdef.WidthLong,
		Doc: "How copied topics are named. DefaultReplicationPolicy: alias, separator and topic name, as in east.orders. IdentityReplicationPolicy: the same name, for mirrors in one direction only. MirrorMaker's package name may precede it.",
	},
	configdef.Key{
		Name: Separator, Type: configdef.String, Default: ".", Importance: configdef.Low, Group: groupTopics,
		Doc: "Separator between alias and topic name.",
	},
	configdef.Key{Name: Target, Type: configdef.String, Default: "target", Importance: configdef.Medium, Group: groupTopics, Doc: "Alias that a mirror in the other direction uses for this cluster."},
	configdef.Key{Name: Refresh, Type: configdef.Int, Default: "60", HasMin: true, Min: 1, Importance: configdef.Low, Group: groupTopics, Doc: "Interval in seconds between searches for new topics and partitions."},
	configdef.Key{Name: SyncConfig, Type: configdef.Boolean, Default: "true", Importance: configdef.Low, Group: groupTopics, Doc: "Whether new copies get the source topic's settings for cleanup, retention and message size. The connector does not follow later changes."},
	configdef.Key{Name: Reset, Type: configdef.String, Default: "earliest", OneOf: []string{"earliest", "latest"}, Importance: configdef.Medium, Group: groupTopics, Doc: "Where a new connector starts: at the oldest records, or at new ones. It copies topics and partitions that appear later from their beginning."},
	configdef.Key{
		Name: FetchBytes, Type: configdef.Int, Default: "8388608", HasMin: true, Min: 65536, HasMax: true, Max: 1 << 30, Importance: configdef.Low, Group: groupTopics,
		Doc: "Size in bytes of one response from a broker, compressed as it is stored. Each broker can need up to twice this in memory, uncompressed. A larger value is faster over long distances.",
	},
	queue.GapKey("What to do when the source cluster has deleted records before the connector copied them."),
).Declare(rowEffects)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "kafka-source", Aliases: []string{"org.apache.kafka.connect.mirror.MirrorSourceConnector"}, Kind: connectors.KindSource, Version: "1.0.0",
		Doc: "Copies topics of another Kafka cluster, each record once, with partitions, keys, headers and times.", Spec: spec,
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate, CheckOffset: checkOffset, NewSource: func() connectors.SourceTask { return &source{} },
	})
}

func checkBrokers(text string) error {
	if strings.Contains(text, "${") || text == ownBrokers {
		return nil
	}
	for b := range strings.SplitSeq(text, ",") {
		if host, port, ok := strings.Cut(strings.TrimSpace(b), ":"); !ok || host == "" || port == "" || strings.Contains(b, "/") {
			return errors.New("the value must be host:port; separate several by commas")
		}
	}
	return nil
}

func checkPatterns(text string) error {
	_, err := patterns(strings.Split(text, ","))
	return err
}

// patterns is one expression for whole names; nil: for none.
func patterns(list []string) (*regexp.Regexp, error) {
	var all []string
	for _, p := range list {
		if p = strings.TrimSpace(p); p == "" {
			continue
		}
		if _, err := regexp.Compile(p); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return regexp.Compile("^(?:" + strings.Join(all, "|") + ")$")
}

func checkPolicy(name string) error {
	switch simple(name) {
	case simple(defaultPolicy), simple(identityPolicy):
		return nil
	}
	return errors.New("the value must be DefaultReplicationPolicy or IdentityReplicationPolicy; for other names, use the transform RegexRouter")
}

// ownTopics are those of this cluster that say how far its groups and connectors are, and what they have written.
func ownTopics(config map[string]string) map[string]bool {
	return map[string]bool{
		"__consumer_offsets": true, "__transaction_state": true, "__share_group_state": true,
		kafka.OffsetsTopic: true, config["offsets.storage.topic"]: true, "millrace-ledger": true, config["ledger.topic"]: true,
	}
}

// checkOwn refuses what names a topic that is passed over.
func checkOwn(v configdef.Values, own map[string]bool) error {
	for _, topic := range v.List(Topics) {
		if name := copyOf(v, topic); own[name] {
			return &queue.KeyError{Key: Topics, Err: configdef.Errorf(
				"the source would copy %s into this cluster's own topic %s: exclude the topic, or set %s", topic, name,
				configdef.Ref(Policy+"="+simple(defaultPolicy)))}
		}
	}
	return nil
}

func simple(class string) string { return class[strings.LastIndexByte(class, '.')+1:] }

// sourceCluster is cluster, but also knows ownBrokers.
func sourceCluster(ctx context.Context, v configdef.Values) (kafka.Config, error) {
	if v.Given()[Brokers] != ownBrokers {
		return cluster(v)
	}
	if home, ok := kafka.Home(ctx); ok {
		return home, nil
	}
	return kafka.Config{}, errors.New("the Kafka of this cluster is not known here: name its brokers")
}

// cluster says how to reach the source.
func cluster(v configdef.Values) (kafka.Config, error) {
	c := kafka.Config{Brokers: v.List(Brokers), ClientID: "millrace-mirror"}
	protocol := v.String(Protocol)
	if strings.HasSuffix(protocol, "SSL") {
		secure, err := tlsKeys.Config(v)
		if err != nil {
			return c, &queue.KeyError{Key: tlsKeys.Wrong(v), Err: err}
		}
		c.Dial = (&tls.Dialer{Config: secure}).DialContext
	}
	if strings.HasPrefix(protocol, "SASL") {
		var err error
		if c.Login, err = kafkaconf.JAASLogin(c, v.String(Mechanism), v.String(JAAS), v.String(tokenURL)); err != nil {
			return c, &queue.KeyError{Key: JAAS, Err: err}
		}
	}
	return c, nil
}

func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 || config[Brokers] == ownBrokers {
		return problems
	}
	c, err := cluster(v)
	if err == nil {
		err = checkOwn(v, ownTopics(config))
	}
	if err == nil {
		var a *kafka.Admin
		if a, err = kafka.NewAdmin(ctx, c); err == nil {
			_ = a.Close()
			return nil
		}
		err = explain(err)
	}
	key, shown := Brokers, v.Given()[Brokers]
	if keyed, ok := errors.AsType[*queue.KeyError](err); ok {
		if key, shown = keyed.Key, v.Given()[keyed.Key]; key == JAAS {
			shown = "[hidden]"
		}
	}
	return []configdef.Problem{configdef.InvalidBecause(key, shown, err)}
}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case strings.Contains(err.Error(), "SASL Authentication failed"), strings.Contains(err.Error(), "client credentials"):
		return &queue.KeyError{Key: JAAS, Err: fmt.Errorf("the source cluster refuses the login: %w", err)}
	case kafka.Retriable(err), errors.Is(err, kafka.ErrOutOfRange), errors.Is(err, context.DeadlineExceeded):
		return connectors.Retriable(err) // a topic that was deleted is no more among them when the task begins anew
	}
	return err
}

package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Settings of Kafka's Java clients, by which existing configs set up those of a connector. The others that they know are taken and do nothing, since
// the clients here see to that themselves.
const (
	producerOverride = "producer.override."
	consumerOverride = "consumer.override."
	adminOverride    = "admin.override."

	LingerOverride = producerOverride + "linger.ms"
	PollOverride   = consumerOverride + "max.poll.records"
	// RequestSizeOverride and TransactionTimeoutOverride are empty or a positive number.
	RequestSizeOverride        = producerOverride + "max.request.size"
	TransactionTimeoutOverride = producerOverride + "transaction.timeout.ms"

	clientID      = "client.id"
	saslMechanism = "sasl.mechanism"
	saslLogin     = "sasl.jaas.config"
	saslTokenURL  = "sasl.oauthbearer.token.endpoint.url"
)

// tuning lists what does nothing, by the client's prefix; the first list is of all.
var tuning = map[string]string{
	"": `client.dns.lookup connections.max.idle.ms default.api.timeout.ms enable.metrics.push metadata.max.age.ms metadata.max.idle.ms metadata.recovery.rebootstrap.trigger.ms
		metadata.recovery.strategy metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms receive.buffer.bytes reconnect.backoff.max.ms reconnect.backoff.ms
		request.timeout.ms retries retry.backoff.max.ms retry.backoff.ms security.protocol send.buffer.bytes socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms`,
	producerOverride: `acks batch.size buffer.memory compression.gzip.level compression.lz4.level compression.type compression.zstd.level delivery.timeout.ms enable.idempotence linger.ms
		max.block.ms max.in.flight.requests.per.connection max.request.size partitioner.adaptive.partitioning.enable partitioner.availability.timeout.ms transaction.timeout.ms`,
	consumerOverride: `allow.auto.create.topics auto.commit.interval.ms auto.offset.reset check.crcs client.rack enable.auto.commit exclude.internal.topics fetch.max.bytes fetch.max.wait.ms
		fetch.min.bytes group.id group.instance.id group.protocol heartbeat.interval.ms isolation.level max.partition.fetch.bytes max.poll.interval.ms max.poll.records
		partition.assignment.strategy session.timeout.ms`,
	adminOverride: "",
}

// client is the prefix of the client that does a connector's work.
func client(kind connectors.Kind) string {
	if kind == connectors.KindSink {
		return consumerOverride
	}
	return producerOverride
}

// overrides declares the settings of clients, but for those that declared has already.
func overrides(kind connectors.Kind, declared []configdef.Key) []configdef.Key {
	mine := client(kind)
	keys := []configdef.Key{
		{Name: mine + clientID, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Clients", Doc: "Client id that the brokers see, for example for quotas. Empty: millrace-, the connector's name and the task."},
		{
			Name: mine + saslLogin, Type: configdef.Password, Default: "", Importance: configdef.Low, Group: "Clients",
			Check:   func(text string) error { _, err := ParseJAAS(text); return err },
			Example: `org.apache.kafka.common.security.plain.PlainLoginModule required username="me" password="${env:MINE}";`,
			Doc:     "Login of the connector's tasks at the brokers, in the format of Java's clients, with PlainLoginModule, ScramLoginModule, OAuthBearerLoginModule, Krb5LoginModule or IAMLoginModule. Empty: the node's login. The node's settings decide about TLS.",
		},
		{
			Name: mine + saslMechanism, Type: configdef.String, Default: "PLAIN",
			OneOf: Mechanisms, Importance: configdef.Low,
			Group: "Clients", Doc: "SASL mechanism for that login. If the key is not set, ScramLoginModule uses the " +
				"node's SCRAM mechanism, and the other modules use their only mechanism.",
		},
		{
			Name: mine + saslTokenURL, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Clients",
			Doc: "With OAUTHBEARER: URL that issues tokens for the clientId and clientSecret of " +
				mine + saslLogin + ", or file:///PATH of a token.",
		},
	}
	if kind != connectors.KindSink {
		keys = append(keys, configdef.Key{Name: LingerOverride, Type: configdef.Long, Default: "0", HasMin: true, HasMax: true, Max: 60000, Importance: configdef.Low, Group: "Clients", Doc: "Another name of linger.ms, which overrides it."})
		keys = append(keys, configdef.Key{
			Name: TransactionTimeoutOverride, Type: configdef.String, Check: positive, Importance: configdef.Low,
			Group: "Clients", Doc: "Time in milliseconds after which the brokers abort an open transaction. " +
				"Empty: one minute plus linger.ms, or 15 minutes with transaction.boundary=connector.",
		})
	}
	keys = append(keys, configdef.Key{
		Name: RequestSizeOverride, Type: configdef.String, Check: positive, Importance: configdef.Low, Group: "Clients",
		Doc: "Largest produce request in bytes, before compression. A larger record is sent alone. Empty: no limit.",
	})
	if kind != connectors.KindSource {
		keys = append(keys, configdef.Key{
			Name: PollOverride, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1,
			Importance: configdef.Low, Group: "Clients", Doc: "Another name of batch.max.records, which overrides it.",
		})
	}
	there := func(name string) bool {
		is := func(k configdef.Key) bool { return k.Name == name }
		return slices.ContainsFunc(declared, is) || slices.ContainsFunc(keys, is)
	}
	for _, prefix := range []string{producerOverride, consumerOverride, adminOverride} {
		for _, name := range append(strings.Fields(tuning[""]+" "+tuning[prefix]), clientID, saslMechanism, saslTokenURL) {
			if !there(prefix + name) {
				keys = append(keys, configdef.Key{Name: prefix + name, Type: configdef.String, Default: "", Hidden: true, Doc: "Accepted for existing configs."})
			}
		}
		if !there(prefix + saslLogin) {
			keys = append(keys, configdef.Key{Name: prefix + saslLogin, Type: configdef.Password, Default: "", Hidden: true, Doc: "Accepted for existing configs."})
		}
	}
	for i := range keys {
		keys[i].Rows = configdef.RowsStay
	}
	return keys
}

// ClientID is the name that a connector's tasks have at the brokers; empty: none is set.
func ClientID(v configdef.Values, kind connectors.Kind) string {
	return v.String(client(kind) + clientID)
}

func positive(text string) error {
	if n, err := strconv.ParseInt(text, 10, 32); text != "" && (err != nil || n < 1) {
		return errors.New("the value must be a number from 1 to 2147483647")
	}
	return nil
}

// TLSOverride returns a key with which a connector demands TLS for Kafka, or "".
func TLSOverride(v configdef.Values) string {
	for _, prefix := range []string{producerOverride, consumerOverride, adminOverride} {
		if key := prefix + "security.protocol"; strings.HasSuffix(strings.ToUpper(v.String(key)), "SSL") {
			return key
		}
	}
	return ""
}

// OverrideNotice names the client overrides of a config that have no effect. It returns "" if there is none.
func OverrideNotice(given map[string]string) string {
	p, ok := connectors.Lookup(given[ConnectorClass])
	if !ok {
		return ""
	}
	mine := client(p.Kind)
	var idle []string
	for _, key := range slices.Sorted(maps.Keys(given)) {
		prefix, _, _ := strings.Cut(key, ".override.")
		if _, override := tuning[prefix+".override."]; !override {
			continue
		}
		noLogin := given[mine+saslLogin] == "" && (key == mine+saslMechanism || key == mine+saslTokenURL)
		if k, declared := Connector(p.Kind).Lookup(key); !declared || k.Hidden || noLogin {
			idle = append(idle, key)
		}
	}
	if len(idle) == 0 {
		return ""
	}
	return fmt.Sprintf("These client overrides have no effect: %s. Millrace tunes its Kafka clients itself, takes TLS "+
		"from the node, and takes the login from %s or the node.", strings.Join(idle, ", "), mine+saslLogin)
}

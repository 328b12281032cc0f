package kafkaconf

import (
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/kafka"
)

// ForConnector applies a connector's client overrides to the node's client configuration.
func ForConnector(k kafka.Config, v configdef.Values, kind connectors.Kind) (kafka.Config, error) {
	if key := config.TLSOverride(v); key != "" && k.Dial == nil {
		return k, fault.New(fault.Invalid, "%s demands TLS, but the node connects to Kafka without it: "+
			"set %s on the nodes, or remove the key", key, config.KafkaProtocol)
	}
	// The spec has checked the numbers. An empty value gives 0.
	k.MaxRequestBytes, _ = strconv.Atoi(v.String(config.RequestSizeOverride))
	timeoutMS, _ := strconv.Atoi(v.String(config.TransactionTimeoutOverride))
	k.TransactionTimeout = time.Duration(timeoutMS) * time.Millisecond

	l := config.ClientLogin(v, kind)
	if l.User == "" {
		return k, nil
	}
	if l.Mechanism == config.AnySCRAM {
		if l.Mechanism = k.Login.Mechanism; !strings.HasPrefix(l.Mechanism, config.AnySCRAM) {
			l.Mechanism = "PLAIN" // the key's default
		}
	}
	k.Login = kafka.NewLogin(l.Mechanism, l.User, l.Password,
		kafka.OAuth{Endpoint: l.TokenURL, Scope: l.Scope, Extensions: l.Extensions})
	return k, nil
}

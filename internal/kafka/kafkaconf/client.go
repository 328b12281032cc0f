package kafkaconf

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/awsiam"
	"github.com/millrace/millrace/internal/config"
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

	if !config.HasClientLogin(v, kind) {
		return k, nil
	}
	l := config.ClientLogin(v, kind)
	if l.Mechanism == config.AnySCRAM {
		if l.Mechanism = k.Login.Mechanism; !strings.HasPrefix(l.Mechanism, config.AnySCRAM) {
			l.Mechanism = "PLAIN" // the key's default
		}
	}
	k.Login = Login(k, l)
	return k, nil
}

// Login returns the login for the clients of k, whose brokers and TLS must be set already.
func Login(k kafka.Config, l config.Login) kafka.Login {
	switch {
	case l.Mechanism == config.MechanismKerberos:
		return kafka.KerberosLogin(l.User, l.Keytab, l.Service)
	case l.Mechanism == config.MechanismIAM:
		return kafka.TokenLogin(l.Mechanism, nil, func(ctx context.Context) (string, error) {
			if k.Dial == nil {
				return "", errors.New("AWS_MSK_IAM needs the security protocol SASL_SSL")
			}
			return awsiam.MSKToken(ctx, k.Brokers)
		})
	case l.TokenFile() != "":
		return kafka.TokenLogin(l.TokenURL, l.Extensions, func(context.Context) (string, error) {
			token, err := config.ReadSecret(l.TokenFile())
			return strings.TrimSpace(string(token)), err
		})
	}
	return kafka.NewLogin(l.Mechanism, l.User, l.Password,
		kafka.OAuth{Endpoint: l.TokenURL, Scope: l.Scope, Extensions: l.Extensions})
}

// JAASLogin is Login for the settings sasl.mechanism, sasl.jaas.config and sasl.oauthbearer.token.endpoint.url.
// Logins with a password may name any module.
func JAASLogin(k kafka.Config, mechanism, jaas, tokenURL string) (kafka.Login, error) {
	if mechanism == "PLAIN" || strings.HasPrefix(mechanism, config.AnySCRAM) {
		options := config.JAASOptions(jaas)
		if options["username"] == "" {
			return kafka.Login{}, errors.New(`the value has no username="…"`)
		}
		return kafka.Login{Mechanism: mechanism, User: options["username"], Password: options["password"]}, nil
	}
	l, err := config.ParseJAAS(jaas)
	l.Mechanism, l.TokenURL = mechanism, tokenURL
	return Login(k, l), cmp.Or(err, l.Check())
}

// Mechanisms returns the SASL mechanisms that JAASLogin accepts.
func Mechanisms() []string { return config.Mechanisms }

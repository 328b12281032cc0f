package kafka

import (
	"cmp"
	"context"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// Login is a SASL login.
type Login struct {
	// Mechanism is PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI; empty: PLAIN.
	Mechanism string
	// User and Password; with OAUTHBEARER the client's id and secret.
	User, Password string
	tokens         sarama.AccessTokenProvider // shared by all clients with this login
	kerberos       *sarama.GSSAPIConfig
}

// NewLogin makes a login; o is for OAUTHBEARER.
func NewLogin(mechanism, user, password string, o OAuth) Login {
	l := Login{Mechanism: mechanism, User: user, Password: password}
	if mechanism == MechanismOAuth {
		l.tokens = newTokens(user, password, o)
	}
	return l
}

// TokenLogin returns an OAUTHBEARER login that calls fetch for each authentication. name tells such logins apart.
func TokenLogin(name string, extensions map[string]string, fetch func(context.Context) (string, error)) Login {
	return Login{Mechanism: MechanismOAuth, User: name, tokens: &fetchedTokens{fetch, extensions}}
}

type fetchedTokens struct {
	fetch      func(context.Context) (string, error)
	extensions map[string]string
}

// Token implements sarama.AccessTokenProvider.
func (f *fetchedTokens) Token() (*sarama.AccessToken, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenLimit)
	defer cancel()
	token, err := f.fetch(ctx)
	return &sarama.AccessToken{Token: token, Extensions: f.extensions}, err
}

// KerberosLogin returns a GSSAPI login for a principal (NAME@REALM). Each authentication reads the keytab and gets
// a new ticket.
func KerberosLogin(principal, keytab, service string) Login {
	name, realm, _ := strings.Cut(principal, "@")
	return Login{Mechanism: sarama.SASLTypeGSSAPI, User: principal, kerberos: &sarama.GSSAPIConfig{
		AuthType: sarama.KRB5_KEYTAB_AUTH, KeyTabPath: keytab, Username: name, Realm: realm,
		ServiceName: cmp.Or(service, "kafka"), KerberosConfigPath: cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf"),
		DisablePAFXFAST: true, // Active Directory does not answer this negotiation by default
	}}
}

func (l Login) apply(s *sarama.Config) {
	if l.User == "" {
		return
	}
	s.Net.SASL.Enable = true
	s.Net.SASL.User, s.Net.SASL.Password = l.User, l.Password
	hash := scram.SHA256
	switch l.Mechanism {
	case sarama.SASLTypeSCRAMSHA512:
		hash = scram.SHA512
	case sarama.SASLTypeSCRAMSHA256:
	case MechanismOAuth:
		s.Net.SASL.Mechanism, s.Net.SASL.TokenProvider = MechanismOAuth, l.tokens
		return
	case sarama.SASLTypeGSSAPI:
		s.Net.SASL.Mechanism, s.Net.SASL.GSSAPI = sarama.SASLTypeGSSAPI, *l.kerberos
		return
	default:
		s.Net.SASL.Mechanism = sarama.SASLTypePlaintext
		return
	}
	s.Net.SASL.Mechanism = sarama.SASLMechanism(l.Mechanism)
	s.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{hash: hash} }
}

// scramClient is the dialogue of one login.
type scramClient struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

// Begin implements sarama.SCRAMClient.
func (c *scramClient) Begin(user, password, authzID string) error {
	client, err := c.hash.NewClient(user, password, authzID)
	if err != nil {
		return err
	}
	c.ClientConversation = client.NewConversation()
	return nil
}

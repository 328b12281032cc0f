package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// SASL mechanisms that need more than a user and a password.
const (
	MechanismOAuth    = "OAUTHBEARER"
	MechanismKerberos = "GSSAPI"
	MechanismIAM      = "AWS_MSK_IAM"
	// AnySCRAM is the mechanism of a login that names only ScramLoginModule. The node's mechanism decides.
	AnySCRAM = "SCRAM"
)

// Mechanisms are the SASL mechanisms that settings may name.
var Mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", MechanismOAuth, MechanismKerberos, MechanismIAM}

// Login is a login at the brokers.
type Login struct {
	// User is a client's id with OAUTHBEARER, and a principal with GSSAPI.
	Mechanism, User, Password string
	TokenURL, Scope           string
	Extensions                map[string]string
	Keytab, Service           string
}

// TokenFile returns the file that TokenURL names, or "".
func (l Login) TokenFile() string {
	if u, err := url.Parse(l.TokenURL); err == nil && u.Scheme == "file" && l.Mechanism == MechanismOAuth {
		return cmp.Or(u.Opaque, u.Host+u.Path)
	}
	return ""
}

func (l Login) needsPassword() bool {
	return l.Mechanism != MechanismKerberos && l.Mechanism != MechanismIAM && l.TokenFile() == ""
}

// Check returns an error if the login lacks something that its mechanism needs.
func (l Login) Check() error {
	switch {
	case l.Mechanism == MechanismKerberos && (l.Keytab == "" || !strings.Contains(l.User, "@")):
		return errors.New("GSSAPI needs a keytab, and a principal of the form NAME@REALM")
	case l.Mechanism == MechanismOAuth && l.TokenURL == "":
		return errors.New("OAUTHBEARER needs the URL that issues its tokens, or file:///PATH")
	case l.needsPassword() && (l.User == "" || l.Password == ""):
		return fmt.Errorf("%s needs a user and a password, or a clientId and a clientSecret", l.Mechanism)
	case l.Mechanism == MechanismIAM && l.User != "":
		return errors.New("AWS_MSK_IAM takes no user; it uses the node's AWS credentials")
	}
	return nil
}

// NodeLogin returns the login in the settings of a node or command.
func NodeLogin(v configdef.Values) Login {
	return Login{
		Mechanism: v.String(KafkaMechanism), User: v.String(KafkaUser), Password: v.String(KafkaPassword),
		TokenURL: v.String(KafkaTokenURL), Scope: v.String(KafkaTokenScope), Extensions: Pairs(v.List(KafkaTokenExtensions)),
		Keytab: v.String(KafkaKeytab), Service: v.String(KafkaService),
	}
}

// HasClientLogin reports whether a connector has its own login.
func HasClientLogin(v configdef.Values, kind connectors.Kind) bool {
	return v.OK(client(kind)+saslLogin) && v.String(client(kind)+saslLogin) != ""
}

// ClientLogin returns a connector's own login.
func ClientLogin(v configdef.Values, kind connectors.Kind) Login {
	prefix := client(kind)
	l, _ := ParseJAAS(v.String(prefix + saslLogin)) // checked by the spec
	if l.TokenURL = v.String(prefix + saslTokenURL); v.IsSet(prefix + saslMechanism) {
		l.Mechanism = v.String(prefix + saslMechanism)
	}
	return l
}

func checkLogin(kind connectors.Kind) func(configdef.Values) []configdef.Problem {
	return func(v configdef.Values) []configdef.Problem {
		l, key := ClientLogin(v, kind), client(kind)+saslLogin
		err := l.Check()
		if err == nil || !HasClientLogin(v, kind) {
			return nil
		}
		if l.Mechanism == MechanismOAuth && l.TokenURL == "" {
			key = client(kind) + saslTokenURL
		}
		return []configdef.Problem{{Key: key, Message: fmt.Sprintf("Missing configuration %s: %v", key, err)}}
	}
}

var (
	loginModule = regexp.MustCompile(`(?s)^\s*(?:[\w$]+\.)*(Plain|Scram|OAuthBearer|Krb5|IAM)LoginModule\s+\w+(\s.*)?;\s*$`)
	loginOption = regexp.MustCompile(`(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s"'][^\s"]*))`)
)

// JAASOptions returns the options of a login in the format of Java's clients.
func JAASOptions(text string) map[string]string {
	given := map[string]string{}
	for _, o := range loginOption.FindAllStringSubmatch(strings.TrimSuffix(strings.TrimSpace(text), ";"), -1) {
		given[o[1]] = strings.NewReplacer(`\"`, `"`, `\'`, `'`, `\\`, `\`).Replace(o[2]+o[3]) + o[4]
	}
	return given
}

// ParseJAAS reads a login in the format of Java's clients. The mechanism is the one that its module implies.
func ParseJAAS(text string) (Login, error) {
	if text == "" {
		return Login{}, nil
	}
	m := loginModule.FindStringSubmatch(text)
	if m == nil {
		return Login{}, errors.New(`the value must be …PlainLoginModule required username="…" password="…"; or use ` +
			"ScramLoginModule, OAuthBearerLoginModule, Krb5LoginModule or IAMLoginModule")
	}
	given := JAASOptions(text)
	l := Login{
		Mechanism: "PLAIN", User: given["username"], Password: given["password"], Scope: given["scope"],
		Extensions: map[string]string{},
	}
	for option, value := range given {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			l.Extensions[name] = value
		}
	}
	switch m[1] {
	case "OAuthBearer":
		l.Mechanism, l.User, l.Password = MechanismOAuth, given["clientId"], given["clientSecret"]
		return l, nil
	case "Krb5":
		l.Mechanism, l.User, l.Keytab = MechanismKerberos, given["principal"], given["keyTab"]
		l.Service = given["serviceName"]
		return l, l.Check()
	case "IAM":
		if len(given) > 0 { // ignoring awsRoleArn would log in as somebody else
			return Login{}, errors.New("IAMLoginModule takes no options; select the role in the node's AWS profile")
		}
		return Login{Mechanism: MechanismIAM}, nil
	case "Scram":
		l.Mechanism = AnySCRAM
	}
	if l.User == "" || l.Password == "" {
		return Login{}, errors.New("the value needs username and password")
	}
	return l, nil
}

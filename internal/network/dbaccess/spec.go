package dbaccess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// TunnelKey is the key with the SSH server, which resolves the database's host name.
const TunnelKey = "ssh.host"

const (
	keyHost         = TunnelKey
	keyHostKey      = "ssh.host.key"
	keyUser         = "ssh.user"
	keyPrivateKey   = "ssh.private.key"
	keyPasswordFile = "password.file"
	keyIAMRegion    = "rds.iam.region"
)

var rowEffects = configdef.RowEffects{
	Change: []string{TunnelKey},
	Stay:   []string{keyHostKey, keyUser, keyPrivateKey, keyPasswordFile, keyIAMRegion},
}

// Spec declares the keys, which are the same in all connectors.
func Spec() *configdef.Spec {
	keys := []configdef.Key{
		{
			Name: keyHost, Type: configdef.String, Example: "bastion.example.com:22",
			Doc: "SSH server through which to reach the database. It resolves the database's name. Empty: no tunnel.",
		},
		{
			Name: keyHostKey, Type: configdef.String, Example: "ssh-ed25519 AAAAC3Nza…",
			Check: func(text string) error { _, err := parseHostKeys(text); return err },
			Doc:   "Public key of the SSH server, as in its file /etc/ssh/ssh_host_ed25519_key.pub. Commas separate several.",
		},
		{Name: keyUser, Type: configdef.String, Doc: "User at the SSH server."},
		{
			Name: keyPrivateKey, Type: configdef.Password, Example: "${dir:/run/secrets:tunnel-key}",
			Doc: "Private key of that user, without a passphrase. Use a reference to its file.",
		},
		{
			Name: keyPasswordFile, Type: configdef.String,
			Doc: "File with the database's password. It is read for each connection, and overrides any other password.",
		},
		{
			Name: keyIAMRegion, Type: configdef.String, Example: "eu-west-1",
			Doc: "Region of Amazon RDS. If it is set, each connection logs in with a new IAM token. It needs verified TLS.",
		},
	}
	for i := range keys {
		keys[i].Group, keys[i].Importance = "Tunnel and login", configdef.Low
	}
	return configdef.New(keys...).Declare(rowEffects).Cross(check)
}

func check(v configdef.Values) (problems []configdef.Problem) {
	tunnel := []string{keyHost, keyHostKey, keyUser, keyPrivateKey}
	set := func(key string) bool { return !v.OK(key) || v.String(key) != "" }
	for _, key := range tunnel {
		if !set(key) && slices.ContainsFunc(tunnel, set) {
			problems = append(problems, configdef.Problem{
				Key: key, Message: fmt.Sprintf("Missing configuration %s: a tunnel needs %s", key, strings.Join(tunnel, ", ")),
			})
		}
	}
	if set(keyPasswordFile) && set(keyIAMRegion) {
		problems = append(problems, configdef.Problem{Key: keyPasswordFile}.
			WithMessage("%s and %s both supply the password; set only one", configdef.Ref(keyPasswordFile),
				configdef.Ref(keyIAMRegion)))
	}
	return problems
}

// From reads the keys of Spec.
func From(v configdef.Values) connectors.DatabaseAccess {
	return connectors.DatabaseAccess{
		SSHHost: v.String(keyHost), SSHHostKeys: v.String(keyHostKey),
		SSHUser: v.String(keyUser), SSHPrivateKey: v.String(keyPrivateKey),
		PasswordFile: v.String(keyPasswordFile), IAMRegion: v.String(keyIAMRegion),
	}
}

package config

import (
	"errors"
	"os"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// Settings for references to HashiCorp Vault.
const (
	VaultAddress   = "vault-address"
	VaultToken     = "vault-token"
	VaultNamespace = "vault-namespace"
	VaultCA        = "vault-ca"
)

// VaultFromEnv returns these settings for commands, which read them from the environment.
func VaultFromEnv() (configdef.Values, error) {
	keys, given := withEnv(vaultKeys()), map[string]string{}
	for _, k := range keys {
		given[k.Name] = os.Getenv(k.Env)
	}
	v, problems := configdef.New(keys...).Parse(given)
	return v, configdef.AsError(problems)
}

func vaultKeys() []configdef.Key {
	return inGroup("Vault", []configdef.Key{
		{
			Name: VaultAddress, Type: configdef.String, Check: secureURL, Example: "https://vault.example.com:8200",
			Doc: "Address of HashiCorp Vault, for references of the form ${vault:PATH:KEY}. Empty: off.",
		},
		{
			Name: VaultToken, Type: configdef.Password, Example: "${dir:/run/vault:token}",
			Doc: "Token for Vault. The node resolves a reference for each request, so Vault Agent can replace the file.",
			Check: func(text string) error {
				if strings.Contains(text, "${vault:") {
					return errors.New("the token cannot come from Vault itself")
				}
				return nil
			},
		},
		{Name: VaultNamespace, Type: configdef.String, Doc: "Namespace in Vault. Empty: the root."},
		{Name: VaultCA, Type: configdef.String, Doc: "PEM file with Vault's authorities. Empty: those of the system."},
	})
}

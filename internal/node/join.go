package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/host/atomicfile"
)

// secretMin is how many characters a secret must have that whoever reaches the port may try to guess.
const secretMin = 20

// loadSecret returns what nodes prove themselves with where they have no certificates: the secret that is set, or the
// one that this node made when it made its cluster. nil: there is none. said gets a secret that was just made.
func loadSecret(v configdef.Values, log *slog.Logger, said io.Writer) (*tlsfile.Source, error) {
	resolved, problems := config.Resolve(map[string]string{config.ClusterSecret: v.String(config.ClusterSecret)})
	if err := configdef.AsError(problems); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	secret := resolved[config.ClusterSecret]
	if secret == "" {
		var err error
		if secret, err = ownSecret(v, said); err != nil || secret == "" {
			return nil, err
		}
	}
	if len(secret) < secretMin {
		return nil, fault.New(
			fault.Invalid,
			"setting %s: it has %d characters, but needs at least %d to be safe; to create one, run openssl rand -hex 20", config.ClusterSecret,
			len(secret), secretMin,
		)
	}
	return tlsfile.FromSecret(secret, log)
}

// ownSecret is the secret in the data directory. A node that makes a cluster with logins makes one; in a cluster that
// was there before, others would not know it.
func ownSecret(v configdef.Values, said io.Writer) (string, error) {
	data := v.String(config.NodeData)
	path := filepath.Join(data, "cluster-secret")
	b, err := os.ReadFile(path)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(b)), err
	}
	_, noLog := os.Stat(filepath.Join(data, "raft"))
	alone := len(v.List(config.NodeJoin)) == 0 && slices.Contains(v.List(config.NodeRoles), "coordinator")
	if v.String(config.RESTLogins) == "" || !alone || !errors.Is(noLog, fs.ErrNotExist) {
		return "", nil
	}
	secret := rand.Text()
	if err := atomicfile.Write(path, []byte(secret+"\n")); err != nil {
		return "", fault.New(fault.Invalid, "data directory (--data): %v", err)
	}
	fmt.Fprintf(
		said, "Nodes need the cluster secret (%s) to join this cluster. It is in %s: %s\n", config.ClusterSecret,
		path, secret,
	)
	return secret, nil
}

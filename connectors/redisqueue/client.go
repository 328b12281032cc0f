package redisqueue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
)

// The keys. redis.stream.name is that of Redis' own connector.
const (
	Stream     = "redis.stream.name"
	KeyField   = "redis.key.field"
	ValueField = "redis.value.field"
	Start      = "redis.start"
	Trim       = "redis.trim.committed"
	MaxLength  = "redis.stream.max.length"
	Offsets    = "redis.offsets.prefix"
)

var server = queue.Server{
	Schemes: map[string]bool{"redis": false, "rediss": true}, Port: "6379", Example: "redis://cache:6379/0",
	Doc: " A number after the address is the database. The server must be Redis 7 or later, or speak its protocol; Redis Cluster is not supported.",
}

// The driver's errors come back from its calls; it need not also write them to standard error.
func init() { redis.SetLogger(quiet{}) }

type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

// dial logs in.
func dial(ctx context.Context, v configdef.Values) (*redis.Client, error) {
	a, err := server.Address(v)
	if err != nil {
		return nil, err
	}
	db := 0
	if path := strings.Trim(a.URLs[0].Path, "/"); path != "" {
		if db, err = strconv.Atoi(path); err != nil {
			return nil, configdef.Errorf("%s: %q is not a database number", configdef.Ref(queue.URL), path)
		}
	}
	c := redis.NewClient(&redis.Options{
		Addr: a.URLs[0].Host, DB: db, Username: a.User, Password: a.Password, TLSConfig: a.TLS, ClientName: "millrace",
		ContextTimeoutEnabled: true, DialTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, PoolSize: 2,
		MaxRetries: -1, DialerRetries: 1, // the worker repeats
		DisableIdentity: true,
	})
	if err := c.Ping(ctx).Err(); err != nil {
		_ = c.Close()
		return nil, explain(err)
	}
	return c, nil
}

func validate(spec *configdef.Spec) func(context.Context, map[string]string) []configdef.Problem {
	return func(ctx context.Context, config map[string]string) []configdef.Problem {
		return queue.Validate(ctx, spec, config, func(ctx context.Context, v configdef.Values) error {
			c, err := dial(ctx, v)
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
}

// passing are the first words of the errors that end by themselves: a server that starts, a failover, a full memory.
var passing = []string{"LOADING", "READONLY", "MASTERDOWN", "TRYAGAIN", "CLUSTERDOWN", "OOM", "BUSY", "NOREPLICAS", "MISCONF", "UNBLOCKED"}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	var answer redis.Error
	var n net.Error
	if !errors.As(err, &answer) || errors.As(err, &n) {
		return connectors.Retriable(queue.Unreachable("the server", err))
	}
	text := strings.TrimPrefix(err.Error(), "ERR ")
	word, _, _ := strings.Cut(text, " ")
	switch word {
	case "WRONGPASS", "NOAUTH":
		return fmt.Errorf("%w: %w", queue.ErrLogin, err)
	case "NOPERM":
		return fmt.Errorf("the user lacks a permission (see the server's ACL): %w", err)
	case "MOVED", "CROSSSLOT":
		return fmt.Errorf("the server is a Redis Cluster, which Millrace does not support: %w", err)
	}
	if slices.Contains(passing, word) {
		return connectors.Retriable(err)
	}
	return err
}

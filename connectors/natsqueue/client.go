package natsqueue

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
)

// The keys.
const (
	Stream      = "nats.stream"
	Subject     = "nats.subject"
	Credentials = "nats.credentials.file"
	KeyFrom     = "nats.key.from"
	WorkQueue   = "nats.work.queue"
	JetStream   = "nats.jetstream"
)

var loginEffects = configdef.RowEffects{
	Stay: []string{Credentials},
}

var server = queue.Server{
	Schemes: map[string]bool{"nats": false, "tls": true}, Port: "4222", Example: "nats://nats1:4222,nats://nats2:4222", Several: true,
	Doc: " Separate several servers of a cluster by commas.",
}

func serverSpec() *configdef.Spec {
	return server.Spec().With(configdef.New(
		configdef.Key{Name: Credentials, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: queue.GroupConnection, Doc: "Credentials file (.creds) with the user's JWT and key, for servers that use it instead of a password."},
	).Declare(loginEffects))
}

// dial logs in. The connection does not mend itself: what was under way is the task's to repeat.
func dial(ctx context.Context, v configdef.Values) (*nats.Conn, error) {
	a, err := server.Address(v)
	if err != nil {
		return nil, err
	}
	wait := 5 * time.Second
	if until, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(until))
	}
	o := []nats.Option{
		nats.Name("millrace"), nats.NoReconnect(), nats.Timeout(wait), nats.PingInterval(10 * time.Second), nats.MaxPingsOutstanding(2),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), // else it writes to standard error
	}
	if a.User != "" {
		o = append(o, nats.UserInfo(a.User, a.Password))
	}
	if a.TLS != nil {
		o = append(o, nats.Secure(a.TLS))
	}
	if file := v.String(Credentials); file != "" {
		o = append(o, nats.UserCredentials(file))
	}
	urls := make([]string, len(a.URLs))
	for i, u := range a.URLs {
		urls[i] = u.String()
	}
	c, err := nats.Connect(strings.Join(urls, ","), o...)
	return c, explain(err)
}

// errGone: who waits for an answer gets none any more.
var errGone = connectors.Retriable(errors.New("the connection is closed"))

func validate(spec *configdef.Spec, look func(context.Context, *nats.Conn, configdef.Values) error) func(context.Context, map[string]string) []configdef.Problem {
	return func(ctx context.Context, config map[string]string) []configdef.Problem {
		return queue.Validate(ctx, spec, config, func(ctx context.Context, v configdef.Values) error {
			c, err := dial(ctx, v)
			if err != nil {
				return err
			}
			defer c.Close()
			return look(ctx, c, v)
		})
	}
}

// denied returns the permission error that the server has reported on c, or else err. A forbidden
// request or subscription has no error of its own: it only gets no answer.
func denied(c *nats.Conn, err error) error {
	if last := c.LastError(); errors.Is(last, nats.ErrPermissionViolation) {
		return fmt.Errorf("the user lacks a permission; grant it on the NATS server: %w", last)
	}
	return err
}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	var api *jetstream.APIError
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired):
		return fmt.Errorf("%w: %w", queue.ErrLogin, err)
	case errors.Is(err, nats.ErrPermissionViolation), errors.Is(err, nats.ErrMaxPayload), errors.Is(err, nats.ErrBadSubject), errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return err
	case errors.As(err, &api) && api.Code < 500 && api.Code != 409: // 409: an earlier attempt is still under way in the cluster
		return err
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return connectors.Retriable(queue.Unreachable("the server", err))
	}
	return connectors.Retriable(err)
}

package rabbitqueue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
)

// The keys. Where Confluent's connectors have a key for it, it is that one.
const (
	Queue      = "rabbitmq.queue"
	Stream     = "rabbitmq.stream"
	Prefetch   = "rabbitmq.prefetch.count"
	Limit      = "rabbitmq.delivery.limit"
	KeyFrom    = "rabbitmq.key.from"
	Exchange   = "rabbitmq.exchange"
	RoutingKey = "rabbitmq.routing.key"
)

var server = queue.Server{
	Schemes: map[string]bool{"amqp": false, "amqps": true}, Port: "5672", Example: "amqp://rabbit:5672/shop",
	Doc: " The path of the URL is the virtual host. Without a path: /.",
}

// heartbeat also decides how long a frozen worker keeps its queue: two or three intervals. A shorter
// one would end the connections of busy machines, and so repeat messages without ids.
const heartbeat = 10 * time.Second

// errOtherConsumer is the reason why a source waits. AMQP has no way to end another consumer.
var errOtherConsumer = errors.New("another consumer reads the queue, so the source waits to keep the messages in " +
	"order. The server drops a frozen worker within about 30 seconds, or at once if you end it with kill -9. " +
	"Stop any other consumer that rabbitmqctl list_consumers shows")

// link is a connection with one channel.
type link struct {
	conn    *amqp.Connection
	ch      *amqp.Channel
	raw     net.Conn
	closed  chan *amqp.Error
	removed chan string  // the consumer that the server has ended
	why     func() error // why the channel ended
}

// dial logs in.
func dial(ctx context.Context, v configdef.Values) (*link, error) {
	a, err := server.Address(v)
	if err != nil {
		return nil, err
	}
	u := *a.URLs[0]
	if a.User != "" {
		u.User = url.UserPassword(a.User, a.Password)
	}
	if u.Path == "/" {
		u.Path = ""
	}
	l := &link{}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	l.conn, err = amqp.DialConfig(u.String(), amqp.Config{
		TLSClientConfig: a.TLS, Heartbeat: heartbeat,
		Properties: amqp.Table{"connection_name": "millrace", "product": "millrace"},
		Dial: func(network, addr string) (net.Conn, error) {
			if l.raw, err = (&net.Dialer{}).DialContext(ctx, network, addr); err != nil {
				return nil, err
			}
			until, _ := ctx.Deadline()
			return l.raw, l.raw.SetDeadline(until) // the driver takes it away after the handshake
		},
	})
	if err != nil {
		return nil, explain(err)
	}
	if l.ch, err = l.conn.Channel(); err != nil {
		l.close()
		return nil, explain(err)
	}
	l.closed, l.removed = l.ch.NotifyClose(make(chan *amqp.Error, 1)), l.ch.NotifyCancel(make(chan string, 1))
	l.why = sync.OnceValue(l.reason) // the driver tells it once, and two may ask
	return l, nil
}

// major is the server's version.
func (l *link) major() int {
	text, _ := l.conn.Properties["version"].(string)
	text, _, _ = strings.Cut(text, ".")
	n, _ := strconv.Atoi(text)
	return n
}

// bounded has the connection cut when ctx ends: the driver's calls know no context. The caller calls undo.
func (l *link) bounded(ctx context.Context) (undo func() bool) {
	return context.AfterFunc(ctx, func() { _ = l.raw.Close() })
}

// close does not wait for a server that does not answer.
func (l *link) close() {
	if l != nil && l.conn != nil {
		_ = l.conn.CloseDeadline(time.Now().Add(time.Second))
		_ = l.raw.Close()
	}
}

func (l *link) reason() error {
	select {
	case name, ok := <-l.removed:
		if ok { // else it is closed, as the channel is
			return connectors.Retriable(fmt.Errorf("the server has cancelled consumer %s: its queue was deleted or is moving", name))
		}
	default:
	}
	select {
	case err := <-l.closed:
		if err != nil {
			return explain(err)
		}
	case <-time.After(time.Second):
	}
	return connectors.Retriable(errors.New("the connection is closed"))
}

// explain is for errors of calls on the channel: one that has ended says no more than that.
func (l *link) explain(err error) error {
	if errors.Is(err, amqp.ErrClosed) {
		return l.why()
	}
	return explain(err)
}

func validate(spec *configdef.Spec, look func(*link, configdef.Values) error) func(context.Context, map[string]string) []configdef.Problem {
	return func(ctx context.Context, config map[string]string) []configdef.Problem {
		return queue.Validate(ctx, spec, config, func(ctx context.Context, v configdef.Values) error {
			l, err := dial(ctx, v)
			if err != nil {
				return err
			}
			defer l.close()
			defer l.bounded(ctx)()
			return look(l, v)
		})
	}
}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	var said *amqp.Error
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	if !errors.As(err, &said) || errors.Is(err, amqp.ErrClosed) {
		return connectors.Retriable(queue.Unreachable("the server", err))
	}
	switch said.Code {
	case amqp.AccessRefused:
		if strings.Contains(said.Reason, "exclusive") {
			return connectors.Retriable(fmt.Errorf("%w: %w", errOtherConsumer, err))
		}
		if errors.Is(err, amqp.ErrCredentials) || strings.Contains(said.Reason, "Login was refused") || strings.Contains(said.Reason, "username or password") {
			return fmt.Errorf("%w: %w", queue.ErrLogin, err)
		}
		return fmt.Errorf("the user lacks a permission (see rabbitmqctl list_permissions): %w", err)
	case amqp.PreconditionFailed:
		if strings.Contains(said.Reason, "timed out") { // an acknowledgement: Kafka was away for long
			return connectors.Retriable(err)
		}
		return err
	case amqp.NotFound, amqp.NotAllowed, amqp.NotImplemented, amqp.SyntaxError:
		return err
	}
	return connectors.Retriable(err)
}

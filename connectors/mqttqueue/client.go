package mqttqueue

import (
	"context"
	"errors"
	"fmt"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
)

// The keys. Where Confluent's connectors have a key for it, it is that one.
const (
	Topics   = "mqtt.topics"
	Target   = "mqtt.topic"
	QoS      = "mqtt.qos"
	Retained = "mqtt.retained"
	ClientID = "mqtt.client.id"
	KeyFrom  = "mqtt.key.from"
	InFlight = "mqtt.max.in.flight"
)

var server = queue.Server{Schemes: map[string]bool{"mqtt": false, "mqtts": true}, Port: "1883", Example: "mqtt://broker:1883"}

func qosKey(doc string) configdef.Key {
	return configdef.Key{Name: QoS, Type: configdef.Int, Default: "1", HasMin: true, HasMax: true, Max: 2, Importance: configdef.High, Group: queue.GroupMessage, Doc: doc}
}

// dial logs in. The client does not mend its connection: the task does.
func dial(ctx context.Context, v configdef.Values, id string, change func(*mqtt.ClientOptions)) (c mqtt.Client, known bool, err error) {
	a, err := server.Address(v)
	if err != nil {
		return nil, false, err
	}
	o := mqtt.NewClientOptions().AddBroker(a.URLs[0].String()).SetClientID(id).SetUsername(a.User).SetPassword(a.Password).
		SetAutoReconnect(false).SetConnectRetry(false).SetConnectTimeout(5 * time.Second).SetWriteTimeout(5 * time.Second).SetKeepAlive(20 * time.Second).SetProtocolVersion(4)
	if a.TLS != nil {
		o.SetTLSConfig(a.TLS)
	}
	change(o)
	c = mqtt.NewClient(o)
	t := c.Connect()
	if err := wait(ctx, t); err != nil {
		c.Disconnect(0)
		return nil, false, explain(err)
	}
	if ct, ok := t.(*mqtt.ConnectToken); ok {
		known = ct.SessionPresent()
	}
	return c, known, nil
}

func wait(ctx context.Context, t mqtt.Token) error {
	select {
	case <-t.Done():
		return t.Error()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func validate(spec *configdef.Spec) func(context.Context, map[string]string) []configdef.Problem {
	return func(ctx context.Context, config map[string]string) []configdef.Problem {
		return queue.Validate(ctx, spec, config, func(ctx context.Context, v configdef.Values) error {
			// A name of its own: the task's would throw the task out.
			c, _, err := dial(ctx, v, fmt.Sprintf("millrace%x", time.Now().UnixNano()&0xffffffffff), func(*mqtt.ClientOptions) {})
			if err == nil {
				c.Disconnect(0)
			}
			return err
		})
	}
}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, packets.ErrorRefusedBadUsernameOrPassword), errors.Is(err, packets.ErrorRefusedNotAuthorised):
		return fmt.Errorf("%w: %w", queue.ErrLogin, err)
	case errors.Is(err, packets.ErrorRefusedIDRejected), errors.Is(err, packets.ErrorRefusedBadProtocolVersion):
		return err
	}
	return connectors.Retriable(queue.Unreachable("the broker", err))
}

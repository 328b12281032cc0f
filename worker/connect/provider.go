package connect

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/config"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// secretLimit is how long a config provider may take for one secret.
const secretLimit = 15 * time.Second

// The bounds of a secret's lifetime. Without the lower one, a task could restart for ever before it has started. The
// upper one prevents an overflow: some providers say Long.MAX_VALUE.
const ttlMinMS, ttlMaxMS = 1000, 1 << 40

// Provide lets the references of all configs use config providers of plugins. It starts each provider once, so that
// wrong settings show when the node starts. Their hosts run until Close, because a check of a built-in connector
// cannot wait for Java to start.
func (h *Hosts) Provide(ctx context.Context, providers []config.ProviderClass) error {
	for _, p := range providers {
		folders := h.having(map[string]bool{p.Class: true})
		start, cancel := context.WithTimeout(ctx, checkLimit)
		_, err := h.readSecret(start, folders, &connectorv1.ReadSecretRequest{Provider: p.Class, Config: p.Params})
		cancel()
		if err != nil {
			return fmt.Errorf("cannot start the config provider %s: %w", p.Name, err)
		}
		config.RegisterProvider(p.Name, h.provider(p, folders)) //nolint:contextcheck // it has a limit of its own
	}
	return nil
}

// provider returns the function that asks p for a secret.
func (h *Hosts) provider(p config.ProviderClass, folders []*folder) config.Provider {
	return func(path, key string) (string, time.Duration, error) {
		ctx, cancel := context.WithTimeout(context.Background(), secretLimit)
		defer cancel()
		r, err := h.readSecret(ctx, folders, &connectorv1.ReadSecretRequest{
			Provider: p.Class, Config: p.Params, Path: path, Key: &key,
		})
		switch {
		case err != nil:
			return "", 0, fmt.Errorf("the config provider %s failed: %w", p.Name, err)
		case r.Value == nil:
			return "", 0, fmt.Errorf("the config provider %s has no key %q at the path %q", p.Name, key, path)
		case r.TtlMs == nil:
			return *r.Value, 0, nil
		}
		return *r.Value, time.Duration(min(max(*r.TtlMs, ttlMinMS), ttlMaxMS)) * time.Millisecond, nil
	}
}

// readSecret sends a request to the host of some plugins. It starts the host if none runs, and keeps it running.
func (h *Hosts) readSecret(
	ctx context.Context, folders []*folder, q *connectorv1.ReadSecretRequest,
) (*connectorv1.ReadSecretResponse, error) {
	x, release, err := h.acquire(ctx, folders)
	if err != nil {
		return nil, err
	}
	defer release()
	x.kept.Do(func() { x.use(1) })
	r, err := x.ReadSecret(ctx, q)
	if err != nil {
		return nil, plain(err)
	}
	return r, nil
}

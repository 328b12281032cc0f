package config

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
)

// ActionReload is the key that says whether a changed secret restarts a connector.
const ActionReload = "config.action.reload"

// WatchSecrets returns a function that waits until a secret of given has expired and its new value differs from that in
// resolved. The function reports false if ctx ends first. Call WatchSecrets right after resolving the config. It
// returns nil if no secret expires, or the config has config.action.reload=none.
func WatchSecrets(given, resolved map[string]string, log *slog.Logger) func(context.Context) bool {
	first := expiry(given)
	if first.IsZero() || strings.EqualFold(resolved[ActionReload], "none") {
		return nil
	}
	used := maps.Clone(resolved)
	return func(ctx context.Context) bool {
		for next := first; !next.IsZero(); {
			select {
			case <-ctx.Done():
				return false
			case <-time.After(time.Until(next)):
			}
			now, problems := Resolve(given)
			switch next = expiry(given); {
			case len(problems) > 0: // the old value may still work, and a restart could not
				log.Warn("cannot renew an expired secret; the old value stays in use", "err", configdef.AsError(problems))
				next = time.Now().Add(providedFor)
			case !maps.Equal(now, used):
				log.Info("restarting because an expired secret has a new value (" + ActionReload + ")")
				return true
			}
		}
		return false
	}
}

// WatchSecretFiles returns a function that reports whether a reference of given to a file now has another value than in
// resolved. It returns nil if there is no such reference, or the config has config.action.reload=none.
func WatchSecretFiles(given, resolved map[string]string) (changed func() bool) {
	fromFiles, used := map[string]string{}, map[string]string{}
	for key, value := range given {
		references := reference.FindAllStringSubmatch(value, -1)
		fromProvider := func(parts []string) bool { return providerNamed(parts[1]) != nil }
		if len(references) > 0 && !slices.ContainsFunc(references, fromProvider) {
			fromFiles[key], used[key] = value, resolved[key]
		}
	}
	if len(fromFiles) == 0 || strings.EqualFold(resolved[ActionReload], "none") {
		return nil
	}
	return func() bool {
		now, problems := Resolve(fromFiles)
		return len(problems) == 0 && !maps.Equal(now, used)
	}
}

// expiry returns when the first of the providers' latest answers for a config expires; zero: none does.
func expiry(given map[string]string) (first time.Time) {
	for _, value := range given {
		for _, m := range reference.FindAllStringSubmatch(value, -1) {
			p := providerNamed(m[1])
			if p == nil {
				continue
			}
			if a := p.last(m[2], m[3]); a.ttl > 0 && (first.IsZero() || a.at.Add(a.ttl).Before(first)) {
				first = a.at.Add(a.ttl)
			}
		}
	}
	return first
}

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/distance"
	"github.com/millrace/millrace/internal/network/backoff"
)

// distantCopy is a pipeline whose target is behind a proxy.
type distantCopy struct {
	name   string
	tables *workload
	proxy  *distance.Proxy
	// quietSince is the end of the last burst.
	quietSince time.Time
}

// distantTargets compares the rate of a burst at a distance with that on loopback. The cases take
// turns, so that one's burst is a part of the others' quiet time.
func (t *trial) distantTargets(ctx context.Context, names []string) error {
	var copies []*distantCopy
	for _, name := range names {
		c, err := t.startDistantCopy(ctx, name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		copies = append(copies, c)
	}
	delays := [2]time.Duration{t.options.roundTrip, 0}
	for round := range t.options.rounds {
		rates, trips := make([][2]float64, len(copies)), make([][2]float64, len(copies))
		for _, at := range []int{round % 2, 1 - round%2} {
			for i, c := range copies {
				rate, count, err := c.measureBurst(ctx, t.options, delays[at])
				if err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
				rates[i][at], trips[i][at] = rate, float64(count.Serial)
			}
		}
		for i, c := range copies {
			t.results.add(c.name, changeRate, rates[i][0], rates[i][1])
			t.results.add(c.name, "serial round trips", trips[i][0], 0)
		}
	}
	for _, c := range copies {
		if err := c.tables.compare(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

func (t *trial) startDistantCopy(ctx context.Context, name string) (*distantCopy, error) {
	kind, size, _ := strings.Cut(strings.TrimPrefix(name, "distance:"), ":")
	target := map[string]string{postgres: durablePostgres, mariadb: durableMariaDB, "clickhouse": clickHouse}[kind]
	tables, err := strconv.Atoi(size)
	if err != nil || tables < 1 || target == "" {
		return nil, fmt.Errorf("the form is distance:TARGET:TABLES, with postgres, mariadb or clickhouse, not %s", name)
	}
	w, err := t.newWorkload(ctx, durablePostgres, target, tables, t.rows(200_000))
	if err != nil {
		return nil, err
	}
	proxy, err := distance.Listen(w.to.addr)
	if err != nil {
		return nil, err
	}
	t.atEnd(func(context.Context) error { proxy.Close(); return nil })
	proxied := *w
	proxied.to.addr = proxy.Addr()
	_, err = t.startPipeline(ctx, pipelineOf(&proxied), asPipeline)
	return &distantCopy{name: name, tables: w, proxy: proxy, quietSince: time.Now()}, err
}

// measureBurst waits for the end of the quiet time, and returns the rate and round trips of a burst.
func (c *distantCopy) measureBurst(
	ctx context.Context, o options, delay time.Duration,
) (float64, distance.Count, error) {
	if err := backoff.Sleep(ctx, time.Until(c.quietSince.Add(o.quiet))); err != nil {
		return 0, distance.Count{}, err
	}
	c.proxy.SetDelay(delay)
	c.proxy.Take()
	rate, err := rateOf(ctx, o.changes, c.tables.burst(o.changes), c.tables.burstArrived)
	c.proxy.SetDelay(0)
	c.quietSince = time.Now()
	return rate, c.proxy.Take(), err
}

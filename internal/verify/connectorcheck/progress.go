package connectorcheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
)

// stopped reports whether one of the connectors does not run, and says so: what has not arrived
// will not arrive now.
func (c *Cluster) stopped(ctx context.Context, names ...string) (some bool) {
	for _, n := range names {
		if why := c.halted(ctx, n); why != "" {
			c.warn("connector %s is %s, so it will not deliver missing rows", n, why)
			some = true
		}
	}
	return some
}

// halted says in which state a connector is that moves nothing until somebody acts; empty: it does,
// or that is not known.
func (c *Cluster) halted(ctx context.Context, name string) string {
	p, err := c.API.Progress(ctx, name)
	switch {
	case err != nil:
		return ""
	case p.State == "PAUSED", p.State == "STOPPED", p.State == "FAILED":
		return p.State
	}
	for _, t := range p.Tasks {
		if t.State == "FAILED" && t.RetryAtUnixMS == 0 {
			return fmt.Sprintf("FAILED (task %d: %s)", t.ID, fault.Gist(t.Error))
		}
	}
	return ""
}

// marks reports when the source's current rows have reached the copy. First the source connector's
// position must pass the log's current end. Then the sink's offsets must pass the topic's end.
func (c *Cluster) marks(src, dst *end, admin *kafka.Admin,
	topic string,
) func(context.Context) (func(context.Context) (bool, error), error) {
	group := admin.Names().Group(dst.Name, dst.v.String(config.GroupOverride))
	return func(ctx context.Context) (func(context.Context) (bool, error), error) {
		stored, err := src.Tables.Head(ctx, src.DB.SQL)
		if err != nil {
			return nil, err
		}
		var ends map[kafka.TopicPartition]int64
		begun, nudged := time.Now(), false
		var looked time.Time
		return func(ctx context.Context) (bool, error) {
			if time.Since(looked) > 2*time.Second {
				looked = time.Now()
				if c.halted(ctx, src.Name) != "" || c.halted(ctx, dst.Name) != "" { // it had its chance
					return true, nil
				}
			}
			if ends == nil {
				at, err := c.API.Offsets(ctx, src.Name)
				if err != nil {
					return false, err
				}
				if !slices.ContainsFunc(at.Offsets, func(o api.Offset) bool { return stored(o.Offset) }) {
					if !nudged && time.Since(begun) > time.Second {
						// A source that has nothing to do stores its position now and then; a signal has it do
						// so at once.
						nudged = true
						data := json.RawMessage(`{"message": "a comparison of tables waits for the position"}`)
						_ = c.API.Signal(ctx, src.Name, api.Signal{Type: "log", Data: data})
					}
					return false, nil
				}
				if ends, err = admin.CommittedEnds(ctx, topic); err != nil {
					return false, err
				}
			}
			done, err := admin.GroupOffsets(ctx, group)
			if err != nil {
				return false, err
			}
			for tp := range maps.Keys(ends) {
				if done[tp] < ends[tp] {
					return false, nil
				}
			}
			return true, nil
		}, nil
	}
}

// readAnew has a source connector read rows of a table again, which its sinks then write.
func (c *Cluster) readAnew(ctx context.Context, connector string, table verify.Place, where string) error {
	name := regexp.QuoteMeta(table.Schema + "." + table.Table)
	data, err := json.Marshal(map[string]any{
		"data-collections":      []string{name},
		"additional-conditions": []map[string]string{{"data-collection": name, "filter": where}},
	})
	if err != nil {
		return err
	}
	err = c.API.Signal(ctx, connector, api.Signal{Type: "execute-snapshot", Data: data})
	if fault.KindOf(err) == fault.Conflict {
		return errors.Join(fmt.Errorf("connector %s cannot read rows again now; try again later", connector), err)
	}
	return err
}

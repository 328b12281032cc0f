package postgrescdc

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// dialSlotServer connects to the server that has the slot, which may be a standby.
func dialSlotServer(ctx context.Context, config map[string]string) (*conn, error) {
	s, problems := parseSettings(config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	return s.slotServer().dial(ctx)
}

// CheckLog implements contract.LogChecker.
func (*source) CheckLog(ctx context.Context, config map[string]string, unreadFor time.Duration,
) ([]connectors.Finding, error) {
	c, err := dialSlotServer(ctx, config)
	if err != nil {
		return nil, err
	}
	defer c.close()
	slot, err := c.slot(ctx, c.set.slot)
	if err != nil {
		return nil, err
	}
	row, err := c.one(ctx, "SELECT coalesce(max(setting), '-1') FROM pg_settings WHERE name='max_slot_wal_keep_size'")
	if err != nil {
		return nil, err
	}
	idleTimeout, err := c.idleTimeout(ctx)
	if err != nil {
		return nil, err
	}
	f := connectors.Finding{Code: connectors.CodeLogRetention}
	switch limit := atoi(row[0]) << 20; {
	case slot == nil || slot.status == "lost":
		f.Message = fmt.Sprintf("The server has no usable slot %s, so it keeps no log for the source.", c.set.slot)
	case idleTimeout > 0 && unreadFor >= idleTimeout/2:
		f.Message = fmt.Sprintf("The source has not run for %v, and the server invalidates slot %s after %v.",
			unreadFor.Round(time.Second), c.set.slot, idleTimeout)
		f.Fix = "Or raise idle_replication_slot_timeout."
	case limit >= 0 && slot.retained > limit/2:
		f.Message = fmt.Sprintf("Slot %s keeps %d MB of the server's log, and is lost at %d MB.",
			c.set.slot, slot.retained>>20, limit>>20)
		f.Fix = "Or raise max_slot_wal_keep_size."
	case slot.retained > muchRetained:
		f.Message = fmt.Sprintf("Slot %s keeps %d MB of the server's log, which can fill its disk.",
			c.set.slot, slot.retained>>20)
	default:
		return nil, nil
	}
	return []connectors.Finding{f}, nil
}

// RetainedLog implements contract.LogMeter. Without a slot, the server retains nothing.
func (*source) RetainedLog(ctx context.Context, config map[string]string) (int64, error) {
	c, err := dialSlotServer(ctx, config)
	if err != nil {
		return 0, err
	}
	defer c.close()
	slot, err := c.slot(ctx, c.set.slot)
	if err != nil || slot == nil {
		return 0, err
	}
	return slot.retained, nil
}

// MeasureLog returns the details of the slot for a task that has failed.
func (t *source) MeasureLog(ctx context.Context, config map[string]string) (map[string]string, error) {
	retained, err := t.RetainedLog(ctx, config)
	if err != nil {
		return nil, err
	}
	return map[string]string{"slot_retained_bytes": strconv.FormatInt(retained, 10)}, nil
}

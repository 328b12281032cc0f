package clickhousesink

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"strings"
)

// asyncInserts is the first version that can answer an insert before it has stored the rows.
const asyncInserts = 2111

// querySettings returns a copy of the settings of all statements.
func (c *client) querySettings() url.Values {
	settings := maps.Clone(c.settings)
	if c.lifted.Load() {
		settings.Set(partitionsMax, "0")
	}
	return settings
}

// insertSettings returns the settings with which an answered insert is stored (I2).
func (c *client) insertSettings() url.Values {
	settings := c.querySettings()
	if c.version >= asyncInserts {
		settings.Set("async_insert", "0")
	}
	return settings
}

// checkInsertsWait reads back the settings of an insert. A proxy may drop the parameters of a
// request, and then the user's profile decides.
func (c *client) checkInsertsWait(ctx context.Context) error {
	if c.version < asyncInserts {
		return nil
	}
	const query = "SELECT toUInt8(getSetting('async_insert') AND NOT getSetting('wait_for_async_insert')) " +
		"FORMAT TabSeparated"
	answer, err := c.send(ctx, c.insertSettings(), []byte(query))
	if err != nil || strings.TrimSpace(string(answer)) == "0" {
		return err
	}
	return fmt.Errorf("the server at %s would answer inserts before it stores them, because a proxy drops the setting "+
		"async_insert=0: connect to the server itself, or set async_insert=0 in the profile of user %q", c.url, c.user)
}

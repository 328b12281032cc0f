package verify

import (
	"context"
	"database/sql"
	"slices"
	"strings"
)

// The zones of sessions that set none. Millrace's own sessions use UTC.
const (
	mysqlZone = "SELECT IF(@@global.time_zone='SYSTEM', @@system_time_zone, @@global.time_zone)"
	pgZone    = "SELECT reset_val FROM pg_settings WHERE name='TimeZone'"
)

// ReadLocalZone returns the time zone in which a database's users see instants, or "" for UTC.
func ReadLocalZone(ctx context.Context, db *sql.DB, postgres bool) (zone string, err error) {
	query := mysqlZone
	if postgres {
		query = pgZone
	}
	err = db.QueryRowContext(ctx, query).Scan(&zone)
	utc := []string{"UTC", "UCT", "GMT", "GMT0", "UNIVERSAL", "ZULU", "+00:00"}
	if slices.Contains(utc, strings.TrimPrefix(strings.ToUpper(zone), "ETC/")) {
		zone = ""
	}
	return zone, err
}

package cutover

import "testing"

func TestViewFillerUsesTheApplicationsTimeZone(t *testing.T) {
	const schema = "SET LOCAL timezone='Asia/Tokyo'; CREATE TABLE t AS SELECT timestamptz '2024-01-01 23:00Z' moment; " +
		"CREATE MATERIALIZED VIEW days AS SELECT moment::date FROM t"
	f := onPostgres(t, schema, schema+" WITH NO DATA")
	settings := &pgSettings{own: map[settingKey]string{{name: "timezone"}: "Asia/Tokyo"}}
	must(t, f.newViewFiller().fill(t.Context(), settings))
	f.expect("SELECT moment::text FROM days", "2024-01-02")
	f.expectDifferences()
}

package cutover

import "testing"

func TestSettingsMoverWaitsForTheSwitchAndKeepsOwnValues(t *testing.T) {
	f := onPostgres(t, "CREATE TABLE t (id int)", "CREATE TABLE t (id int)")
	zone := settingKey{name: "timezone"}
	move := func(live bool, value, want string) {
		t.Helper()
		target, err := f.Target.readSettings(t.Context())
		must(t, err)
		f.Live = live
		must(t, f.newSettingsMover(&pgSettings{own: map[settingKey]string{zone: value}}, target).move(t.Context(), zone))
		f.expect("SELECT unnest(setconfig) FROM pg_db_role_setting JOIN pg_database d ON d.oid=setdatabase "+
			"WHERE datname=current_database()", want)
	}
	move(true, "Asia/Tokyo", "")
	move(false, "Asia/Tokyo", "TimeZone=Asia/Tokyo")
	f.expectDifferences()
	move(false, "Europe/Oslo", "TimeZone=Asia/Tokyo")
	f.expectDifferences("timezone")
}

package cutover

import (
	"strings"
	"testing"
)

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

// settingsOf parses entries such as "own timezone=UTC" and "inherited app/timezone=UTC".
func settingsOf(entries string) *pgSettings {
	s := &pgSettings{
		user: "loader", roles: map[string]bool{"": true, "app": true},
		own: map[settingKey]string{}, inherited: map[settingKey]string{},
	}
	for entry := range strings.SplitSeq(entries, ";") {
		origin, entry, _ := strings.Cut(entry, " ")
		name, value, _ := strings.Cut(entry, "=")
		k := settingKey{name: name}
		if role, name, hasRole := strings.Cut(name, "/"); hasRole {
			k = settingKey{role, name}
		}
		switch origin {
		case "own":
			s.own[k] = value
		case "inherited":
			s.inherited[k] = value
		}
	}
	return s
}

func TestSettingsThatDiffer(t *testing.T) {
	for _, c := range []struct{ source, target, want string }{
		{"inherited timezone=Europe/Oslo", "inherited timezone=UTC", "timezone"},
		{"inherited timezone=Etc/UTC", "inherited timezone=GMT", ""},
		{"inherited timezone=Etc/GMT+1", "inherited timezone=GMT", "timezone"},
		{"own timezone=UTC;inherited timezone=CET", "inherited timezone=UTC", ""},
		{"own timezone=CET;inherited timezone=UTC", "inherited timezone=UTC", "timezone"},
		{"inherited timezone=UTC", "own timezone=CET;inherited timezone=UTC", "timezone"},
		{"own app/timezone=CET;inherited timezone=UTC", "inherited timezone=UTC", "app.timezone"},
		{"inherited timezone=UTC", "inherited app/timezone=CET;inherited timezone=UTC", "app.timezone"},
		// The role's value is right until the database gets the source's.
		{"own timezone=CET;inherited app/timezone=UTC", "inherited timezone=UTC", "timezone app.timezone"},
		{`own search_path=A, "b"`, "own search_path=a,b", ""},
		{`own search_path="A",b`, "own search_path=a,b", "search_path"},
		{"own search_path=b,a", "own search_path=a,b", "search_path"},
		{"own shop.key=Secret", "own shop.key=secret", "shop.key"},
		{"own shop.key=a", "", "shop.key"},
		{"", "own shop.key=a", "shop.key"},
		{"own default_transaction_read_only=on", "", ""},
		{"inherited work_mem=1GB", "inherited work_mem=4MB", ""},
	} {
		var names []string
		for _, k := range differingSettings(settingsOf(c.source), settingsOf(c.target)) {
			names = append(names, k.object().Name)
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// The mover has no session, so none of these cases can change the target.
func TestSettingsThatAreOnlyListed(t *testing.T) {
	for _, c := range []struct {
		source, target string
		application    bool
		want           outcome
	}{
		{"own work_mem=1GB", "", true, noted},
		{"own datestyle=German", "", false, blocks},
		{"own datestyle=German", "own datestyle=ISO", true, blocks},
		{"own absent/timezone=CET", "", true, blocks},
		{"own shop.key=Secret", "", false, blocks},
	} {
		m := settingsMover{
			Databases: withinPostgres, report: &report{}, application: c.application,
			source: settingsOf(c.source), target: settingsOf(c.target),
		}
		for k := range m.source.own {
			must(t, m.move(t.Context(), k))
			if got := outcomeOf(m.report, k.object().Name); got != c.want {
				t.Fatalf("%+v: got %s", c, got)
			}
			if reason := m.report.objects[0].Reason; strings.Contains(reason, "Secret") {
				t.Errorf("the report shows an application's value: %s", reason)
			}
		}
	}
}

package pipelinetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/releases"
)

// TestControlStoredByVersion4 continues from the parked changes, repairs, cut-over and inferred
// table of the fourth release. The README beside the archive describes them.
func TestControlStoredByVersion4(t *testing.T) { continueStoredControl(t, "version-4") }

func TestControlStoredByVersion5(t *testing.T) { continueStoredControl(t, "version-5") }

func TestControlStoredByVersion6(t *testing.T) { continueStoredControl(t, "version-6") }

func continueStoredControl(t *testing.T, version string) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	u := newControlUpgrade(t, unpackRelease(t, version+"/control.tar.gz"))
	u.restoreMariaDB()
	u.continueWith(bin)
}

// TestUpgradeOfControl is TestUpgrade for these pipelines.
func TestUpgradeOfControl(t *testing.T) {
	if *releasedBin == "" {
		t.Skip("SKIP: needs the programs of a release; make test-upgrade runs it")
	}
	u := newControlUpgrade(t, t.TempDir())
	u.beginWith(*releasedBin)
	if *newArchive != "" {
		u.pack(*newArchive, map[string][]byte{}, "incoming")
	}
	u.continueWith(bin)
}

// controlUpgrade needs only one MariaDB. Each pipeline has the name of its table.
type controlUpgrade struct {
	*upgrade
	copies *database
}

func newControlUpgrade(t *testing.T, dir string) controlUpgrade {
	u := &upgrade{t: t, dir: dir}
	u.startMariaDB()
	u.source = u.createDatabase("mariadb", "shop", "reader")
	return controlUpgrade{u, u.createDatabase("mariadb", "copies", "loader")}
}

// spec returns a pipeline that copies the table of the same name.
func (u controlUpgrade) spec(name string) api.PipelineSpec {
	return api.PipelineSpec{
		Name: name, Tables: []string{name}, Verify: &api.VerifySettings{Every: "off"},
		Sources: []api.PipelineSource{{URL: u.sourceURL(), Config: u.sourceSettings()}},
		Targets: []api.PipelineTarget{{Name: "copy", URL: movableURL(u.copies)}},
	}
}

func (u controlUpgrade) createPipelines() {
	parks, asks, inferred := u.spec("parks"), u.spec("asks"), u.spec("inferred")
	parks.Steps = []api.PipelineStep{{Mapping: `row.v != "bad" ? keep : fail("bad value")`, OnError: "suspend-row"}}
	asks.Verify, asks.Targets[0].OnExisting = nil, "adopt"
	inferred.Tables = nil
	inferred.Sources[0] = api.PipelineSource{URL: "file:///proc/self/cwd/incoming/inferred*.csv", Config: lastingTopics()}
	for _, s := range []api.PipelineSpec{parks, u.spec("repaired"), asks, u.spec("moved"), inferred} {
		check(u.t, u.applySpec(s))
	}
}

func (u controlUpgrade) addFile(name, rows string) {
	check(u.t, os.MkdirAll(filepath.Join(u.dir, "incoming"), 0o700))
	check(u.t, os.WriteFile(filepath.Join(u.dir, "incoming", name), []byte("id,v,price\n"+rows), 0o600))
}

func (u controlUpgrade) status(name string) *api.PipelineStatus {
	status, err := u.client().PipelineStatus(u.t.Context(), name)
	check(u.t, err)
	return status
}

func (u controlUpgrade) awaitParked() {
	testkit.Eventually(u.t, *waitLimit, "two parked changes", func() error {
		if rows := u.parked("parks"); !slices.Equal(rows, []string{"step 1, shop.parks id=2, 2"}) {
			return fmt.Errorf("got %q", rows)
		}
		return nil
	})
}

// numberedRows creates a table. The number of its rows must follow.
const numberedRows = "CREATE TABLE {t} (id int PRIMARY KEY, v varchar(9)); " +
	"INSERT INTO {t} SELECT seq, 'a' FROM seq_1_to_"

func (u controlUpgrade) beginWith(program string) {
	u.write(numberedRows+"3", "parks", "repaired", "asks", "moved")
	execute(u.t, u.copies.db, strings.ReplaceAll(numberedRows+"500", "{t}", "asks"))
	u.addFile("inferred1.csv", "1,a,1.25\n")
	u.launch(program)
	u.createPipelines()
	for _, name := range []string{"parks", "repaired", "moved", "inferred"} {
		u.wait(name)
	}
	u.awaitStatus("asks", "repair-unconfirmed")
	execute(u.t, u.copies.db, "UPDATE repaired SET v = 'damaged' WHERE id = 2")
	u.command("pipeline", "verify", "repaired", "--repair")
	var repaired *api.PipelineStatus
	testkit.Eventually(u.t, *waitLimit, "the repair's incident", func() error {
		if repaired = u.status("repaired"); len(repaired.Incidents) == 0 {
			return fmt.Errorf("%+v", repaired)
		}
		return nil
	})
	u.write("UPDATE {t} SET v = 'bad' WHERE id = 2; UPDATE {t} SET v = 'good' WHERE id = 2", "parks")
	u.awaitParked()
	u.command("pipeline", "cutover", "moved", "--accept", "*")
	u.Kill()
	text, err := json.Marshal(repaired)
	check(u.t, err)
	check(u.t, os.WriteFile(filepath.Join(u.dir, "report.json"), text, 0o600))
}

// continueWith starts a program on the release's data. Another load would overwrite a witness.
func (u controlUpgrade) continueWith(program string) {
	for _, name := range []string{"parks", "repaired", "moved", "inferred"} {
		execute(u.t, u.copies.db, "UPDATE "+name+" SET v = 'witness' WHERE id = 1")
	}
	u.write("UPDATE {t} SET v = 'later' WHERE id = 3", "parks", "repaired", "asks", "moved")
	u.addFile("inferred2.csv", "2,7,3\n")
	u.launch(program)

	u.wait("repaired")
	u.requireRows("SELECT id, v FROM repaired", "1 witness", "2 a", "3 later")
	u.checkRepair()

	u.awaitStatus("parks", "rows-parked")
	u.awaitParked()
	u.command("pipeline", "suspended", "skip", "--row-key", "id=2", "parks", "shop.parks")
	awaitRows(u.t, u.copies, "SELECT id, v FROM parks", "1 witness", "2 good", "3 later")

	u.wait("inferred")
	u.requireRows("SELECT id, v, CAST(price * 100 AS int) cents FROM inferred", "1 witness 125", "2 7 300")

	u.awaitStatus("asks", "repair-unconfirmed")
	u.requireRows("SELECT count(*) FROM asks", "500")
	output(u.t, u.pipeline("confirm", "asks"))
	u.wait("asks")
	u.requireRows("SELECT id, v FROM asks", "1 a", "2 a", "3 later")

	if err := run(u.pipeline("reload", "moved")); err == nil || !strings.Contains(err.Error(), "cut-over") {
		u.t.Errorf("a reload after the cut-over: %v", err)
	}
	u.requireRows("SELECT id, v FROM moved", "1 witness", "2 a", "3 a")
}

// checkRepair checks that the status still has the release's repair and its incident.
func (u controlUpgrade) checkRepair() {
	text, err := os.ReadFile(filepath.Join(u.dir, "report.json"))
	check(u.t, err)
	want, err := parseJSON[api.PipelineStatus](text)
	check(u.t, err)
	testkit.Eventually(u.t, *waitLimit, "the release's repair", func() error {
		got := u.status("repaired")
		proof := got.Tables[0].Proof
		if proof == nil || proof.LastRepair == nil || *proof.LastRepair != *want.Tables[0].Proof.LastRepair {
			return fmt.Errorf("the comparison is %+v", proof)
		}
		if !slices.ContainsFunc(got.Incidents, func(i api.Incident) bool { return i.Message == want.Incidents[0].Message }) {
			return fmt.Errorf("the incidents are %+v, want %+v", got.Incidents, want.Incidents)
		}
		return nil
	})
}

func (u controlUpgrade) requireRows(query string, want ...string) {
	u.t.Helper()
	requireResult(u.t, u.copies, query, want...)
}

func requireResult(t *testing.T, d *database, query string, want ...string) {
	t.Helper()
	found, err := d.query(query)
	check(t, err)
	requireTexts(t, query, found.texts(found.columns...), want...)
}

// unpackRelease returns a directory with the content of a release's archive.
func unpackRelease(t *testing.T, archive string) string {
	dir := t.TempDir()
	output(t, exec.Command("tar", "-xzf", "../systest/testdata/"+archive, "-C", dir))
	return dir
}

// A pipeline of release 0.5 gets its contracts without an edit, even for tables that have no changes.
func TestContractsForRelease5(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	u := newControlUpgrade(t, t.TempDir())
	u.write(numberedRows+"3", "users")
	u.write("CREATE TABLE {t} (id int PRIMARY KEY, name text, level int)", "cards")
	u.launch(releases.Program(t, "0.5"))
	spec := u.spec("p")
	spec.Tables, spec.Steps = nil, []api.PipelineStep{
		{Mapping: `row.change("v", "*")`},
		{Join: &api.PipelineJoin{Table: "users", With: map[string]api.JoinPart{
			"card": {Table: "cards", On: "id=id", Columns: []string{"level"}},
		}}},
	}
	check(t, u.applySpec(spec))
	u.wait("p")
	u.Kill()
	u.launch(bin)
	testkit.Eventually(t, *waitLimit, "the keys of this release", func() error {
		source := strings.Fields(u.command("connector", "list"))
		name := source[slices.IndexFunc(source, func(word string) bool { return strings.HasPrefix(word, "p.source.") })]
		if keys := u.command("connector", "get", name); !strings.Contains(keys, "stream.contracts") {
			return errors.New(keys)
		}
		return nil
	})
	u.wait("p")
	u.write("DROP TABLE {t}; CREATE TABLE {t} (id int PRIMARY KEY, w text); INSERT INTO {t} VALUES (9, 'secret')", "users")
	u.write("ALTER TABLE {t} DROP level", "cards")
	u.awaitStatus("p", "Step 1 suspends table shop.users", "Step 2 suspends table shop.cards")
}

package pipelinetest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// TestSavedStoredByVersion6 continues from the sixth release's saved rows, open question, uploaded
// function, protected column and suspended changes. The README beside the archive describes them.
func TestSavedStoredByVersion6(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	u := newSavedUpgrade(t, unpackRelease(t, "version-6/saved.tar.gz"), "../../..")
	u.restoreMariaDB()
	u.continueWith(bin)
}

// TestUpgradeOfSaved is TestUpgrade for these pipelines.
func TestUpgradeOfSaved(t *testing.T) {
	u := savedUpgradeOfRelease(t)
	u.launch(*releasedBin)
	u.begin()
	last, err := json.Marshal([]*api.PipelineStatus{u.status("saves"), u.status("asks"), u.status("masks")})
	check(t, err)
	u.Kill()
	check(t, os.WriteFile(filepath.Join(u.dir, "report.json"), last, 0o600))
	if *newArchive != "" {
		u.pack(*newArchive, map[string][]byte{})
	}
	u.continueWith(bin)
}

// TestUpgradeOfThreeNodes replaces one node after the other. Changes must arrive at each stage, under
// leaders of both versions, and also if only a coordinator still runs the release.
func TestUpgradeOfThreeNodes(t *testing.T) {
	u := savedUpgradeOfRelease(t)
	nodes := u.launchThree(*releasedBin)
	u.begin()
	u.writeWitnesses()
	passes := 0
	leadAndPass := func(leader *fleet.Node) {
		testkit.Eventually(t, *waitLimit, leader.ID+" leads", func() error {
			_, err := u.client().TransferLeadership(t.Context(), leader.ID)
			return err
		})
		passes++
		u.write(fmt.Sprintf("INSERT INTO {t} VALUES (%d, 'pass', 'private')", 100+passes), "masks")
		awaitRows(t, u.copies, "SELECT count(*) FROM masks WHERE v = 'pass' AND mail = 'hidden'", fmt.Sprint(passes))
	}
	u.fleet.Bin = bin
	replace := func(n *fleet.Node) {
		check(t, n.Stop(time.Until(testkit.Deadline(time.Minute))))
		node{n, t}.start()
	}
	coordinator, first, second := nodes[0], nodes[1], nodes[2]
	leadAndPass(coordinator)
	replace(first)
	leadAndPass(coordinator)
	replace(second)
	leadAndPass(coordinator) // its pipelines still demand the labels of release 0.6
	leadAndPass(first)
	leadAndPass(coordinator)                                  // it now has converted pipelines
	u.command("pipeline", "table", "pause", "saves", "saves") // and stores one in its own format
	u.command("pipeline", "table", "resume", "saves", "saves")
	replace(coordinator)
	leadAndPass(second)
	u.write("DELETE FROM {t} WHERE v = 'pass'", "masks")
	u.finish()
}

// savedUpgrade has the pipelines saves, asks and masks.
type savedUpgrade struct{ controlUpgrade }

const maskingFunction = `from millrace import on_change

@on_change(name="mask", deterministic=True)
def handle(change):
    if change.row["v"] == "bad":
        raise ValueError("bad value")
    change.row["mail"] = "hidden"
    return change
`

// newSavedUpgrade writes the script that runs the stored function with the SDK of a tree. So the
// function's command contains no path of this machine.
func newSavedUpgrade(t *testing.T, dir, tree string) savedUpgrade {
	sdk, err := filepath.Abs(filepath.Join(tree, "sdk/python/src"))
	check(t, err)
	script := fmt.Sprintf("#!/bin/sh\nPYTHONPATH=%s exec %s \"$@\"\n", sdk, testkit.PythonWith(t, "grpc"))
	check(t, os.WriteFile(filepath.Join(dir, "python-with-sdk"), []byte(script), 0o700))
	return savedUpgrade{newControlUpgrade(t, dir)}
}

// savedUpgradeOfRelease lets the function keep the SDK of the release, as a deployed one does.
func savedUpgradeOfRelease(t *testing.T) savedUpgrade {
	if *releasedBin == "" {
		t.Skip("SKIP: needs the programs of a release; make test-upgrade runs it")
	}
	return newSavedUpgrade(t, t.TempDir(), filepath.Join(filepath.Dir(*releasedBin), ".."))
}

// launchThree starts three coordinators on Kafka. The first is no worker.
func (u savedUpgrade) launchThree(program string) []*fleet.Node {
	t := u.t
	u.fleet = &fleet.Fleet{
		Bin: program, Dir: u.dir, WorkDir: u.dir,
		Args: []string{"--lease-ms", "10000", "--brokers", testkit.Kafka(t), "--cluster-name", testkit.UniqueName("up")},
		Env:  []string{"PATH=" + os.Getenv("PATH") + ":" + u.dir, "MARIADB_PORT=" + u.mariadb.Port()},
	}
	t.Cleanup(func() {
		u.fleet.Close()
		for _, n := range u.fleet.Nodes {
			if t.Failed() {
				t.Logf("warnings and errors of %s:\n%s", n.ID, node{n, t}.problems())
			}
		}
	})
	for id, roles := range []string{"coordinator", "coordinator,worker", "coordinator,worker"} {
		n, err := u.fleet.Add(fmt.Sprint("node-", id), "--roles", roles)
		check(t, err)
		node{n, t}.start()
	}
	u.node = node{u.fleet.Nodes[0], t}
	return u.fleet.Nodes
}

func (u savedUpgrade) createPipelines() {
	code := u.t.TempDir()
	check(u.t, os.WriteFile(filepath.Join(code, "main.py"), []byte(maskingFunction), 0o600))
	u.command("function", "deploy", "mask", "--dir", code, "--command", "python-with-sdk main.py",
		"--start-timeout", "2m")
	saves, asks, masks := u.spec("saves"), u.spec("asks"), u.spec("masks")
	saves.Verify.SavedRows = "876000h" // the archive must outlast their expiry
	asks.Verify, asks.Targets[0].OnExisting = nil, "adopt"
	masks.Tables, masks.Protect = append(masks.Tables, "renamed"), []string{"masks.mail"}
	masks.Steps = []api.PipelineStep{
		{Function: "mask", Tables: []string{"masks"}, OnError: "park"}, // only the release accepts this name
		{Mapping: `row.change("v", "*")`, Tables: []string{"renamed"}},
	}
	for _, s := range []api.PipelineSpec{saves, asks, masks} {
		_, err := u.client().CreatePipeline(u.t.Context(), s)
		check(u.t, err)
	}
}

// begin brings the pipelines of a running release into their states.
func (u savedUpgrade) begin() {
	u.write(numberedRows+"3", "saves", "asks", "masks", "renamed")
	u.write("ALTER TABLE {t} ADD mail varchar(9) DEFAULT 'private'", "masks")
	execute(u.t, u.copies.db, strings.ReplaceAll(numberedRows+"500", "{t}", "asks"))
	u.createPipelines()
	u.wait("saves")
	u.wait("masks")
	u.awaitStatus("asks", "repair-unconfirmed")

	execute(u.t, u.copies.db, "UPDATE saves SET v = 'own' WHERE id = 2")
	u.command("pipeline", "verify", "saves", "--repair")
	u.awaitSavedRow()

	u.write("UPDATE {t} SET v = 'bad' WHERE id = 2; UPDATE {t} SET v = 'good' WHERE id = 2", "masks")
	u.write("ALTER TABLE {t} RENAME COLUMN v TO w; INSERT INTO {t} VALUES (4, 'secret')", "renamed")
	u.awaitSuspended()
}

func (u savedUpgrade) awaitSavedRow() {
	testkit.Eventually(u.t, *waitLimit, "one saved row", func() error {
		if saved := u.status("saves").SavedRows; len(saved) != 1 || saved[0].Rows != 1 {
			return fmt.Errorf("got %+v", saved)
		}
		return nil
	})
}

func (u savedUpgrade) awaitSuspended() {
	u.awaitStatus("masks", "rows-parked", "Step 2 suspends table shop.renamed")
	testkit.Eventually(u.t, *waitLimit, "two suspended changes of a row", func() error {
		if rows := u.parked("masks"); !slices.Contains(rows, "step 1, shop.masks id=2, 2") {
			return fmt.Errorf("got %q", rows)
		}
		return nil
	})
}

// writeWitnesses changes rows in the copies, which another load would overwrite.
func (u savedUpgrade) writeWitnesses() {
	execute(u.t, u.copies.db, "UPDATE saves SET v = 'witness' WHERE id = 1; UPDATE masks SET v = 'witness' WHERE id = 1")
}

func (u savedUpgrade) continueWith(program string) {
	u.writeWitnesses()
	u.launch(program)
	u.finish()
}

// finish checks that the present version has the release's states, and ends them as a user would.
func (u savedUpgrade) finish() {
	u.write("UPDATE {t} SET v = 'later' WHERE id = 3", "saves", "asks", "masks")
	u.wait("saves")
	u.awaitSavedRow()
	u.command("pipeline", "undo", "saves")
	u.requireRows("SELECT id, v FROM saves", "1 witness", "2 own", "3 later")

	u.awaitStatus("asks", "repair-unconfirmed")
	u.requireRows("SELECT count(*) FROM asks", "500")
	u.command("pipeline", "confirm", "asks")
	u.wait("asks")
	u.requireRows("SELECT id, v FROM asks", "1 a", "2 a", "3 later")

	u.awaitSuspended()
	u.command("pipeline", "suspended", "skip", "--row-key", "id=2", "masks", "shop.masks")
	awaitRows(u.t, u.copies, "SELECT id, v, mail FROM masks", "1 witness hidden", "2 good hidden", "3 later hidden")
	u.requireRows("SELECT count(*) FROM renamed", "3")

	// The printed file is valid in this version, and describes the running pipeline.
	text := u.command("pipeline", "get", "masks")
	file := filepath.Join(u.t.TempDir(), "masks.yaml")
	check(u.t, os.WriteFile(file, []byte(text), 0o600))
	applied := string(output(u.t, exec.Command(bin, "apply", "-f", file, "--url", u.REST)))
	if !strings.Contains(text, "on_error: suspend-row") || !strings.Contains(applied, "unchanged") {
		u.t.Errorf("pipeline get prints\n%s\nand apply says %s", text, applied)
	}
	u.write("UPDATE {t} SET mail = 'private2' WHERE id = 3", "masks")
	u.write("INSERT INTO {t} VALUES (5, 'last', 'private')", "masks")
	awaitRows(u.t, u.copies, "SELECT mail, count(*) FROM masks GROUP BY mail", "hidden 4")
}

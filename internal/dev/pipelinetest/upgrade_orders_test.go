package pipelinetest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestOrdersStoredByVersion5 continues from the fifth release's queue of a slow step, its order to
// reload, its kept rows and its owners. The README beside the archive describes them.
func TestOrdersStoredByVersion5(t *testing.T) { continueStoredOrders(t, "version-5") }

func TestOrdersStoredByVersion6(t *testing.T) { continueStoredOrders(t, "version-6") }

func continueStoredOrders(t *testing.T, version string) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	u := ordersUpgrade{newControlUpgrade(t, unpackRelease(t, version+"/orders.tar.gz"))}
	u.restoreMariaDB()
	u.continueWith(bin)
}

// TestUpgradeOfOrders is TestUpgrade for these pipelines.
func TestUpgradeOfOrders(t *testing.T) {
	if *releasedBin == "" {
		t.Skip("SKIP: needs the programs of a release; make test-upgrade runs it")
	}
	u := ordersUpgrade{newControlUpgrade(t, t.TempDir())}
	u.beginWith(*releasedBin)
	if *newArchive != "" {
		u.pack(*newArchive, map[string][]byte{})
	}
	u.continueWith(bin)
}

// ordersUpgrade has the pipelines queues, keeps and refills.
type ordersUpgrade struct{ controlUpgrade }

// queuedRows is the number of rows that wait for the slow step.
const queuedRows = 200

// startService writes the script that the stored function runs. So the function's command contains
// neither a port nor a path of this machine.
func (u ordersUpgrade) startService() *paidService {
	service, command := startPaidService(u.t)
	script := []byte("#!/bin/sh\nexec " + command + "\n")
	check(u.t, os.WriteFile(filepath.Join(u.dir, "slow-function"), script, 0o700))
	return service
}

func (u ordersUpgrade) createPipelines() {
	u.command("function", "deploy", "slow", "--command", "slow-function", "--start-timeout", "2m")
	queues, keeps, refills := u.spec("queues"), u.spec("keeps"), u.spec("refills")
	queues.Tables = append(queues.Tables, "beside")
	queues.Steps = []api.PipelineStep{{Function: "slow", Tables: []string{"queues"}, OnSlow: "queue"}}
	keeps.Verify, keeps.Targets[0].OnExisting = nil, "adopt"
	refills.Verify = nil
	for _, s := range []api.PipelineSpec{queues, keeps, refills} {
		check(u.t, u.applySpec(s))
	}
}

func (u ordersUpgrade) beginWith(program string) {
	u.write(numberedRows+"3", "queues", "beside", "keeps")
	u.write(numberedRows+fmt.Sprint(reloadedRows), "refills")
	execute(u.t, u.copies.db, strings.ReplaceAll(numberedRows+"500", "{t}", "keeps"))
	service := u.startService()
	u.launch(program)
	u.createPipelines()
	u.awaitStatus("keeps", "repair-unconfirmed")
	u.command("pipeline", "keep", "keeps")
	for _, name := range []string{"queues", "keeps", "refills"} {
		u.wait(name)
	}

	service.delayMS.Store(2000)
	u.write(fmt.Sprintf("INSERT INTO {t} SELECT seq + 100, 'queued' FROM seq_1_to_%d", queuedRows), "queues")
	u.write("UPDATE {t} SET v = 'second' WHERE id = 101; DELETE FROM {t} WHERE id = 102", "queues")
	u.write("INSERT INTO {t} VALUES (4, 'passes')", "beside")
	awaitRows(u.t, u.copies, "SELECT v FROM beside WHERE id = 4", "passes")
	u.awaitStatus("queues", "queue in Kafka")

	// The controller itself orders the reload of a copy that has lost its table.
	execute(u.t, u.copies.db, "DROP TABLE refills")
	u.write("UPDATE {t} SET v = 'changed' WHERE id = 2", "refills")
	testkit.Eventually(u.t, *waitLimit, "the start of the reload", func() error {
		tables := u.status("refills").Tables
		if len(tables) == 0 || tables[0].State != api.TableSuspended || tables[0].RowsLoaded == reloadedRows {
			return fmt.Errorf("the tables are %+v", tables)
		}
		return nil
	})
	last, err := json.Marshal([]*api.PipelineStatus{u.status("queues"), u.status("keeps"), u.status("refills")})
	check(u.t, err)
	u.Kill()
	check(u.t, os.WriteFile(filepath.Join(u.dir, "report.json"), last, 0o600))
}

func (u ordersUpgrade) continueWith(program string) {
	u.requireRows("SELECT count(*) FROM queues WHERE id > 200", "0") // These rows are only in the queue.
	execute(u.t, u.copies.db, "UPDATE queues SET v = 'witness' WHERE id = 1")
	u.write("UPDATE {t} SET v = 'later' WHERE id = 3", "queues", "keeps", "refills")
	u.write("UPDATE {t} SET v = 'later' WHERE id = 103", "queues") // It must stay behind the queued insert.
	u.startService()
	u.launch(program)

	u.wait("queues")
	u.requireRows("SELECT id, v FROM queues WHERE id < 105",
		"1 witness", "101 second", "103 later", "104 queued", "2 a", "3 later")
	u.requireRows("SELECT count(*) FROM queues WHERE id > 100", fmt.Sprint(queuedRows-1))

	u.wait("refills")
	u.requireRows("SELECT v, count(*) FROM refills GROUP BY v", "a 398", "changed 1", "later 1")

	u.wait("keeps")
	u.awaitStatus("keeps", "A user has kept rows of shop.keeps")
	u.requireRows("SELECT v, count(*) FROM keeps GROUP BY v", "a 499", "later 1")

	u.refusesOwned(fileOf("other", u.source, u.copies.url(), "tables: [keeps], on_existing: replace"), "pipeline keeps")
}

package main

const (
	systest      = "internal/dev/systest"
	pipelinetest = "internal/dev/pipelinetest"
)

// guardCases are the common cases of table targets that test I10.
const guardCases = "events/guard*/crashes=false"

// gate has the suites that CI runs after make test and make lint. It must contain each test that
// docs/reference/tested-systems.md names for a guarantee.
var gate = []suite{
	{
		name: "guarantees", subject: "the invariants, masks, replay, the uses of events, and the concurrent packages",
		raced: selection{
			"coordinator/...": all, "worker/...": all, "internal/kafka/...": all,
			"internal/pipeline/supervisor": all, "internal/verify": all, "internal/verify/lockstep": all,
			"internal/verify/pipelinecheck": all, "internal/verify/remote": all,
			// These are the quickest tests that run the driver of copies.
			"connectors/mongosink": all,
		},
		tests: selection{
			systest: `
				TestExactlyOnceThroughKills TestExactlyOnceThroughKillsOnKafka TestStoppedWorkerWritesNothing
				TestIdleSinksKeepTheirPlace TestLostOffsets TestBrokerAway TestFullDisk TestFullDataDirectory
				TestPostgresThroughKills TestSharedFirstLoad/postgres TestLedger
				TestFunctionVersions TestFunctionCanary TestFunctionInSource TestFunctionInSink
				TestDeadLetters TestPoisonRows TestSourceDeadLetters
				TestRestoreIntoFreshCluster TestLeaderKilledTasksGoOn TestRefusedConfigs TestFunctionRefusals
				TestBigTransaction TestBigValue TestSingleNode
				TestSickConnectorsContained TestDeadlyTask
				TestPipelineBigTransaction TestPipelineKeepsBalances
				TestRenamesDoNotDefeatMasks TestManual`,
			pipelinetest: `
				TestEditsKeepEvents/postgres TestSlowStep/postgres TestFailingSteps
				TestEditsDeliverFirst TestMissedEvents/postgres TestBusyLoad/mariadb TestFunctionLeavesNoStaleRows
				TestUndo/newer TestUndo/one-target
				TestEmptySourceKeepsCopies/one-target TestRepairsAsk TestShortDeliveryAsks
				TestFilteredCopiesOfDeliveriesAsk TestCopiesBehindFunctionsAndSumsAsk
				TestTablesHaveOneOwner/postgres TestCutoverClosesTheTarget/postgres TestRestoredCluster
				TestRenamedFieldStaysMasked TestMaskOutlastsRenamedDelivery TestReplay
				TestProtect TestHeldTablesContinue TestFunctionContracts
				TestRecipeValidate/mariadb TestRecipeNotify/mariadb TestRecipeAudit/mariadb TestRecipePublish/postgres
				TestStoredByVersion6 TestControlStoredByVersion6 TestOrdersStoredByVersion6 TestSavedStoredByVersion6`,
			"connectors/mysqlcdc":    "TestRefusals TestCompressedTransaction",
			"connectors/postgrescdc": "TestRefusals TestConfirmedWhenDurable TestBigTransaction",
			"connectors/sqlsink": "TestRunsCommitStatesOfTheSource TestStreamRunsWithDependentRows " +
				"TestTableCases/*/" + guardCases,
			"connectors/clickhousesink": "TestLateDeleteLeavesNewerRows TestTableCases/*/" + guardCases,
			"connectors/searchsink":     "TestTableCases/" + guardCases,
			"connectors/iceberg/sink":   "TestTableCases/*/" + guardCases,
		},
		// These packages need no server, so make test runs all their tests.
		byMake: selection{
			"internal/dev/sim": all, "internal/dev/archtest": all, "internal/dev/suites": all,
			"internal/pipeline/control": all, "internal/function/dispatch": all,
			"connectors/internal/cdc/snapshot": all, "connectors/sqlsink/internal/schedule": all,
			"connectors/internal/cdc/window": all,
			"connectors/internal/follow":     "TestSimulation TestSimulationNeedsEachRule",
		},
	},
	{
		name: "sdks", subject: "the SDKs for Python and TypeScript, and the example in Java",
		targets: []string{"-k -j 2 test-python test-typescript test-java"},
		inputs:  []string{"Makefile", "go.mod", "go.sum", "sdk", "proto", "deps:millrace/cmd/millrace"},
	},
	{
		name: "iceberg-module", subject: "the connector for Iceberg",
		tests: selection{
			"connectors/iceberg/lake": all, "connectors/iceberg/sink": all,
		},
		inputs: []string{
			"Makefile", "internal/dev/suites", "internal/dev/testkit", "docs/reference/connector-iceberg.md",
			"deps:connectors/iceberg",
		},
	},
	{
		name: "operator", subject: "the Kubernetes operator",
		targets: []string{"test-operator"},
		byMake:  selection{"deploy/operator/...": all},
		inputs: []string{
			"Makefile", "go.mod", "go.sum", "internal/dev/testkit", "deploy/helm", "docs/guides/kubernetes.md",
			"deps:deploy/operator", "deps:millrace/cmd/millrace",
		},
	},
}

package main

import "slices"

// shards have all tests that the gate leaves out. Each takes at most shardTimeMax, and is named after
// its subject.
var shards = slices.Concat(packageShards, connectorShards, pipelineShards, releaseShards)

// packageShards run the tests of the packages, most with the race detector.
var packageShards = []suite{
	{
		name: "core", subject: "the CLI, formats, functions, comparisons and other shared packages",
		raced: selection{
			"internal/api/...": all, "internal/auth/...": all, "internal/cli": all, "internal/config": all,
			"internal/console": all, "internal/format/...": all, "internal/function/...": all,
			"internal/host/...": all, "internal/migrate": all, "internal/network/...": all, "internal/node": all,
			"internal/pipeline/...": all, "internal/upgrade": all,
			"internal/telemetry/...": all, "internal/verify/contract": all, "internal/verify/derive": all,
			"internal/verify/erase": all, "internal/verify/pairing": all, "proto/...": all, "sdk/go/...": all,
			"connectors": all, "connectors/configdef": all, "connectors/record": all, "connectors/transform/...": all,
			"connectors/internal/clienttls": all,
		},
		tests: selection{
			"internal/dev/bench": all, "internal/dev/docgen": all,
			"internal/dev/licenses": all, "internal/dev/testkit/...": all, "deploy/demo": all,
		},
	},
	{
		name: "mysql", subject: "the MySQL and MariaDB source, and the code that the database sources share",
		raced: selection{
			"connectors/mysqlcdc": all, "connectors/oraclecdc": all,
			"connectors/internal/cdc/...": all,
		},
	},
	{
		name: "postgres", subject: "the PostgreSQL source",
		raced: selection{"connectors/postgrescdc": all, "connectors/internal/postgres": all},
	},
	{
		name: "random-sql", subject: "random statements against the events of the SQL sources",
		tests: selection{"internal/dev/fuzzsql": all},
	},
	{
		name: "expressions", subject: "drawn expressions, joins and sums against the SQL of three databases",
		tests: selection{
			systest: "TestFirstExpressionsAgreeWithSQL TestExpressionsAgreeWithSQL TestJoinsAndSumsAgreeWithSQL",
		},
	},
	{
		name: "sql-sink", subject: "the SQL sink, and the driver that all copies share",
		raced: selection{
			"connectors/sqlsink/...": all, "connectors/internal/follow": all, "connectors/internal/tables": all,
			"connectors/internal/takeover": all,
		},
		tests: selection{pipelinetest: "TestRejectedLoadInLargeTransaction"},
	},
	{
		name: "clickhouse", subject: "the ClickHouse sink",
		raced: selection{"connectors/clickhousesink": all},
		tests: selection{systest: "TestGuidePostgreSQLToClickHouse TestVerifyClickHouse TestTableEventsInClickHouse"},
	},
	{
		name: "search", subject: "the sink for Elasticsearch and OpenSearch",
		raced: selection{"connectors/searchsink": all},
		tests: selection{systest: "TestGuideElasticsearch TestGuideSearchByMeaning"},
	},
	{
		name: "iceberg", subject: "the common cases of table targets in Iceberg, and its guide",
		tests: selection{"connectors/iceberg/sink": "TestTableCases", systest: "TestGuideIceberg"},
	},
	{
		name: "iceberg-catalogs", subject: "Iceberg on Hive and Glue, with more readers, and a short soak",
		targets: []string{"test-iceberg-all", "soak-iceberg MINUTES=2"},
		byMake:  selection{"connectors/iceberg/soak": all},
	},
	{
		name: "mongodb", subject: "MongoDB as a source and as a target",
		raced: selection{
			"connectors/mongocdc": all, "connectors/internal/mongoclient": all, "connectors/internal/mongodesign": all,
			"connectors/mongosink": "TestTableCases/events/*/crashes=true",
		},
		tests: selection{
			systest: "TestMongoDB TestGuideMongoDBToParquet",
			pipelinetest: `TestMongoDB TestMongoDBShardsAndLostOplog TestLongMongoDBKey TestMongoDBForApplication
				TestMongoDBInSearch TestMongoDBMixedIDs`,
		},
	},
	{
		name: "files", subject: "files as sources and targets, and sources of plain records",
		raced: selection{
			"connectors/filesink": all, "connectors/filesource/...": all, "connectors/filestream": all,
			"connectors/internal/bucket": all, "connectors/internal/dirlock": all,
		},
		tests: selection{
			systest: "TestFiles TestPlainRows",
			pipelinetest: `TestFileVersions TestFileVersionsWithKills TestEditKeepsRoundedNumbersOut TestRecordSources
				TestArchiveIsRepaired TestFrozenWorkerLocksDirectory TestLoadPassesAnOpenFile`,
		},
	},
	{
		name: "queues", subject: "the connectors for Kafka, queues, HTTP, notifications and audit logs",
		raced: selection{
			"connectors/kafkamirror": all, "connectors/mqttqueue": all, "connectors/natsqueue": all,
			"connectors/rabbitqueue": all, "connectors/redisqueue": all, "connectors/internal/queue": all,
			"connectors/httpsink": all, "connectors/httpsource": all, "connectors/webhooksource": all,
			"connectors/internal/webclient": all, "connectors/notifysink": all, "connectors/auditsink": all,
		},
		tests: selection{systest: `
			TestMirror TestGuideQueues TestHTTPSinkThroughKills TestHTTPSinkPace TestHTTPGuide
			TestNotifyThroughKills TestNotifyDigest TestGuideNotificationsAndAudit`},
	},
}

// connectorShards run system tests of the cluster and of single connectors.
var connectorShards = []suite{
	{
		name: "cluster", subject: "failover, health, offsets, metrics and the REST API",
		tests: selection{systest: `
			TestOperateCluster TestAnyNodeAnswers TestPortTaken TestUnusedMethodsAreLeftOut
			TestSickTaskMoves TestRetriesInPlace TestStalled TestHealthIsShownEverywhere TestMendedConfig
			TestStoppedSinkCommitsWhatIsFlushed TestAlteredOffsetsOfFileSink TestAlteredOffsetsOfSourceAndSQLSink
			TestOffsetsOfStoppedConnectorAreFinal TestTopicsOfConnector TestLoggers TestConnectorLogs TestFollowLogs
			TestMetrics TestReadiness TestLagWhilePaused TestOperations TestRecords TestTopicTrim
			TestREST TestConcurrentPatches TestDocsPage TestCLIFiles TestDoctor TestFetchFromManyPartitions
			TestGroupInUseElsewhere TestTwoClustersOnOneKafka TestClusterNames
			TestHistoryTopicSurvivesLeaders TestTimelineSurvivesLeaders`},
	},
	{
		name: "brokers", subject: "faults in a cluster of three brokers, with both transaction protocols",
		raced: selection{"internal/kafka": "TestFailover/protocol_2"},
		tests: selection{pipelinetest: "TestOperationsWithoutBroker TestBrokerFaults"},
	},
	{
		name: "scale", subject: "many connectors, large tables, and loads that several workers share",
		env: []string{"SYSTEST_ROWS=200000", "SCALE_CONNECTORS=200"},
		tests: selection{
			systest: `
				TestScale TestThousandConnectors TestExactlyOnceThroughKills TestExactlyOnceThroughKillsOnKafka
				TestSnapshotKilled TestSharedFirstLoad TestWorkersShareTheSink`,
			"deploy/operator/control": "TestMany",
		},
	},
	{
		name: "security", subject: "logins, roles, TLS, secrets and tunnels",
		raced: selection{"internal/kafka/kafkaconf": "TestLoginsExpireUnderLoad"},
		tests: selection{systest: `
			TestLogins TestRolesWithPatterns TestSingleSignOn TestKeycloak TestMutualTLS TestBrokersWithLogin
			TestPrintedACLsSuffice TestJoinSecret TestLoginStaysHome TestStrangers TestHostileClients
			TestSecretsStay TestTasksHideSecrets TestValidateSilentDatabase
			TestTunnelsDieUnderLoad TestVaultLeasesExpireUnderLoad`},
	},
	{
		name: "table-events", subject: "schema changes, transforms and comparisons between single connectors",
		tests: selection{
			systest: `
				TestConnectorsFollowTruncations TestConnectorStopsAtCascade
				TestConnectorStopsAtLostPartition
				TestTableEvents TestAddedDefaultBehindRename TestReloadThroughKill TestEmptyTableGetsTheTypesOfRows
				TestTableEventsWaitForSuspendedRows TestStreamTopicSuspendsOneTable TestSourceTransactionsAreWhole
				TestSinkGetsTheOldValuesThatItNeeds TestTransforms TestCanalRowsThroughSink
				TestVerifyTypes TestVerifyFindsTable TestRepairKeepsOthersRows TestVerifyKnowsLayouts`,
			pipelinetest: "TestAddedDefaults",
		},
	},
	{
		name: "guides", subject: "the guides and the reference that TestManual does not run",
		tests: selection{systest: `
			TestGuideMySQLToPostgreSQL TestGuideRecipes TestGuideVerify TestGuideKubernetes TestGoConnectorGuide
			TestReference TestPrograms`},
	},
	{name: "rust", subject: "the example function in Rust; needs cargo", targets: []string{"test-rust"}},
	{
		name: "console", subject: "the console in a browser",
		tests: selection{systest: `
			TestConsole TestConsoleStatusLogic TestConsolePipelineActions TestConsoleFiles TestConsoleTargets
			TestConsolePipeline TestConsolePipelineLife TestConsolePipelineHolds TestConsoleAtScale
			TestConsoleTrace TestSkipWithDeadLetter`},
	},
	{
		name: "connect-plugins", subject: "Kafka Connect's plugins, and connectors in other programs",
		tests: selection{systest: `
			TestPlugins TestDebeziumPlugin TestIcebergPlugin TestPluginsKilled TestMirrorMakerPlugin
			TestPluginsWithCanal TestPluginsWithOwnParts TestPluginOfOneWorker`},
	},
	{
		name: "recorded-peers", subject: "formats and REST against the recorded answers of Debezium, Canal and Kafka Connect",
		tests: selection{systest: peerTests + " TestDifferencesAreDocumented"},
	},
	{
		name: "peers", subject: "the same against the running peers, and Flink as a reader",
		env:   []string{"MILLRACE_INCUMBENTS=1"},
		tests: selection{systest: peerTests, pipelinetest: "TestFlinkReadsTopics"},
	},
	{
		name: "migrate", subject: "moving connectors from a running Kafka Connect",
		tests: selection{systest: `
			TestMigrateFromKafkaConnect TestMigrateReport TestMigrateSinkTwice TestMigrateFileSource
			TestMigrateBreaksOff TestMigrateLogin TestMigratePlugins TestShadow TestChains`},
	},
}

const peerTests = "TestCanal TestDebezium TestDebeziumPostgres TestConnectConformance TestConnectRestarts TestClients"

// pipelineShards run system tests of pipelines.
var pipelineShards = []suite{
	{
		name: "lifecycle-postgres", subject: "schema changes and edits from PostgreSQL into each table target",
		tests: selection{pipelinetest: "TestLifecycle TestLifecycleSample"},
	},
	{
		name: "lifecycle-postgres-kills", subject: "the same with a kill after each event",
		tests: selection{pipelinetest: "TestLifecycle/postgres/crash"},
	},
	{
		name: "lifecycle-mysql", subject: "schema changes and edits from MySQL into each table target",
		tests: selection{pipelinetest: "TestLifecycle/mysql/calm"},
	},
	{
		name: "lifecycle-mysql-kills", subject: "the same with a kill after each event",
		tests: selection{pipelinetest: "TestLifecycle/mysql/crash"},
	},
	{
		name: "whole-databases", subject: "random schemas and statements, real applications, and cascades",
		tests: selection{
			systest: "TestPipelineLife",
			pipelinetest: `
				TestRandom TestApplications TestPerconaSchemaChange TestCascadeWithoutParentIndex TestCompleteChanges
				TestReloadInventsNoSums TestAdoptionAndChanges TestChangesLoadLittle TestCompareFindsDifferences
				TestPerconaBehindSteps TestRepackBehindSteps TestBusyLoad`,
		},
	},
	{
		name: "transactions", subject: "whole transactions in SQL targets, and their context",
		tests: selection{pipelinetest: `
			TestTransactionsWithUnpublishedTables TestTransactionsWithCascadeIntoLoad
			TestTransactionsWithCascadeIntoNewTable TestTransactionsFromBeforeAnEdit TestTransactionsDuringLoad
			TestTransactionsBehindFailingStep TestTransactionsThatWait TestTraceOfFailedTransaction
			TestContext TestContextOfLargeTransactions TestContextInMongoDB TestAuditedDeletesOfMongoDB`},
	},
	{
		name: "parallel", subject: "many connections to a target, and shards over several tasks",
		tests: selection{
			pipelinetest: `
				TestParallelWritesKeepTheSum TestShardsSpreadOverTasks TestSlowShardDelaysOnlyItself
				TestStatusOfSpreadTasks TestReloadOfShardsSavesDifferences TestBacklogAroundATruncation
				TestStepsOfSpreadTasks TestEventsSpreadOverTasks TestGatheringRepeatsNoCall TestSpreadTasksOfMongoDB`,
		},
	},
	{
		name: "incidents", subject: "lost logs, restores, and the owners of tables",
		tests: selection{
			systest: "TestPipelineLosesRecords",
			pipelinetest: `
				TestIncidents TestRandomIncidents TestLostLogIsRepaired TestOversizedRowWaits TestOlderDumpAsks
				TestRestoredTarget TestEmptiedSQLCopy TestRestoredTargetWithoutRepairs TestInterruptedChanges
				TestCopyRecoversWhenItsTriggerIsDropped TestTablesHaveOneOwner TestSinkWithItsStateObeysTheRecord
				TestCopyEmptiedDuringFirstComparison TestMissedEvents TestReloadKeepsASkippedRow
				TestNewCascadeAsksOnlyAfterALoss TestTableMovesIn`,
		},
	},
	{
		name: "undo", subject: "saved rows, their undo and their expiry, in each table target",
		tests: selection{pipelinetest: "TestUndo TestUndoOfOneShard TestResetBinlog"},
	},
	{
		name: "opaque-functions", subject: "comparisons, repairs and doubts behind functions that no comparison can run",
		tests: selection{pipelinetest: "TestProofBehindOpaqueFunctions TestCreatedTableOfDeliveryAsks"},
	},
	{
		name: "restored-sources", subject: "true restores of sources, behind steps and into each table target",
		tests: selection{pipelinetest: "TestRestoredSources TestRestoredMongoDB"},
	},
	{
		name: "empty-sources", subject: "sources that return empty, into each table target",
		tests: selection{pipelinetest: "TestEmptySourceKeepsCopies"},
	},
	{
		name: "status", subject: "the status, the plan, and the advice that they give",
		tests: selection{pipelinetest: `
			TestAdviceWorks TestEachCodeHasAdviceCase TestBlockerIsNamed TestTableStates TestShardRollout
			TestOutputOfHealthyPipeline TestPlanShowsEventTriggerInSource TestSuspendedTableNamesNoTopic
			TestStatusAndLogsOfJoins TestSurveyListsTablesBesideAnUnreadableOne TestPlanNamesKeysAndLines
			TestStatusNamesTheLimit TestLoadWaitsForATarget TestChangesOvertakeAReload TestStatusWordsKeyOfSink
			TestPlanExplainsCertificatesOfTargets TestStatusSaysWhyAFunctionDoesNotStart`},
	},
	{
		name: "comparisons", subject: "comparisons, checks of recent changes, and their cost",
		tests: selection{
			systest: `
				TestProofFindsChangedRow TestProofOfShardsAndShapes TestProofRaisesNoFalseAlarm TestProofOfWarehouses
				TestComparisonSurvivesRestart TestVerifySeesPipeline`,
			pipelinetest: `
				TestRecentChangesAreChecked TestRecentDocumentsAreChecked TestComparisonResumes TestIdleCost
				TestCheckOfTargetOnlyReads TestWorkerWithLabelsCompares TestWorkerProbesWithoutTheLeadersAccess
				TestSweepMovesBetweenWorkers TestUsersRepairOutlivesItsWorker TestRoundTrips
				TestRoundTripsOfComparedRows TestRecentChangesOfManyTables TestChecksResumeAfterAFailedDeployment`,
		},
	},
	{
		name: "steps", subject: "mappings, joins and sums, and comparisons behind them",
		tests: selection{
			systest: "TestJoinsEqualSQL TestJoinOfPaddedText TestStepsEqualSQL TestStateSurvives",
			pipelinetest: `
				TestProofThroughSteps TestProofEdges TestProofBehindMasks TestProofOfFormats TestTargetStepKeepsSchemas
				TestMaskWhileTargetsAreDown TestPlanRefusesMisspelledColumns`,
		},
	},
	{
		name: "contracts", subject: "masks, filters and protected columns under schema changes",
		tests: selection{pipelinetest: `
			TestRandomSecrets TestContractsBehindTheSource TestContractsOfDocuments TestEditsFollowSwaps`},
	},
	{
		name: "repairs", subject: "the cost of repairs in large tables",
		tests: selection{pipelinetest: "TestRepairMovesLittle"},
	},
	{
		name: "functions", subject: "functions: versions, scaling, slow steps and repeated calls",
		tests: selection{
			systest: "TestFunctionChainThroughKill TestFunctionShadow TestFunctionReplay TestDeployAwaitsWorker",
			pipelinetest: `
				TestFunctionsAndEvents TestFunctionOnFleet TestFunctionTargetBacklog TestSlowStep TestRepeatedCalls
				TestPlannedCallsAreTheRealOnes TestQueuedChangesArrive TestParkedRowsOfFunctionTarget
				TestPlannedStopsRepeatNoCall TestTraceOfChange TestTracesOfBacklog TestHandlersComputeAsSQL`,
		},
	},
	{
		name: "events", subject: "targets of events, their recipes, and rejected rows",
		tests: selection{pipelinetest: `
			TestEventTargets TestPluginAndKafkaTargets TestNotifications
			TestFromFailureToFix TestLargeReloadWaitsForConfirmation TestStatusCountsRepeatedCalls TestTargetFormat
			TestProtectedKeys TestUnknownOldValueIsNoChange TestFilterInventsNoDelete
			TestReportsOfSeveralTargets TestRemovedReportsArrive TestTraceAfterEdits TestFormatOfFunctionTargets
			TestShadowWritesNoReports TestMySQLStatementsKeepReloadWaiting
			TestRecipeValidate TestRecipeNotify TestRecipeAudit TestRecipePublish TestEnumNames
			TestTruncationsReachReceivers TestEventsOfUnpublishedTables TestEventsOfNewTables
			TestFailedLookUpWritesNoNull TestFailedLookUpInOtherTargets TestLookUpAfterAMigration
			TestStepWithoutLostValue
			TestDropsReachReceivers TestPartitionsAskOnlyAfterALoss
			TestTruncationInAllPartitions TestKeyOfSharedStep TestURLsArriveAsWritten
			TestTraceMissingRow TestTraceUnsentMail TestTraceThroughSteps TestBusyReceivers TestQueuesDown
			TestRejectedRows TestManyRejectedRows TestSkipForOneTarget TestCopyLacksSkippedChange`},
	},
	{
		name: "undelivered", subject: "changes that wait in Kafka, and the removal of pipelines",
		tests: selection{pipelinetest: `
			TestRemovalFreesTheSource TestRestoredSourceKeepsTheBacklog
			TestWebhookWaitsAtItsLimit TestReloadPassesAWaitingSource TestOnlyMillraceTrimsItsTopics
			TestSourceWaitsForUnlimitedRetention TestRemovalsDeliverFirst TestRequestsDuringAnOutage
			TestEditsReadTheLogFirst TestDeletionReadsTheBinlog`},
	},
	{
		name: "edits", subject: "edits, reloads and replays beside targets of events",
		tests: selection{pipelinetest: `
			TestEditsKeepEvents TestNewSourceKeepsEvents TestMovedSourceKeepsEvents TestNewDestinationAndPurge
			TestKeylessReloadKeepsEvents TestReloadEndsOpenRepair TestReloadRescuesBesideEvents
			TestAddedOriginKeepsEvents TestEventsOutlastAnEditedJoin
			TestReplayOfOtherTargets TestReplayKeepsWaitingChanges TestReplayNamesItsGaps TestReplayOfTwoSources
			TestStricterMaskCoversWaitingChanges TestStricterMaskCoversJoins TestProtectCoversANewFunction
			TestExcludedColumnLeavesWaitingChanges TestExcludedColumnLeavesChangesParkedInTheSource
			TestStricterMaskCoversReusedNames
			TestStricterMaskCoversFormerNames TestStricterMaskCoversGroupsOfSums TestStricterMaskCoversKeysOfJoins
			TestStricterMaskCoversMembersOfDocuments TestStricterMaskCoversFormatsWithSchemas TestMovedHashRunsOnce
			TestRefusedMaskNamesTheWayThatWorks TestExcludedMemberLeavesContextsParkedInTheSource`},
	},
	{
		name: "topics", subject: "replicas and settings of topics, and records that Kafka has lost",
		raced: selection{"internal/kafka": "TestUncleanElectionIsNoticed"},
		tests: selection{pipelinetest: "TestTopicsGetThreeReplicas TestTopicsUnderLimits TestUncleanElection"},
	},
	{
		name: "hosted", subject: "imitations of hosted databases, poolers and Kafka services",
		tests: selection{pipelinetest: `
			TestHosted TestKeylessCopyWhereKeysAreRequired TestPlanTriesLaterWork TestOnlyTheSourceIsBehindAProxy`},
	},
	{
		name: "analytics", subject: "copies for analysts: types, layouts and TPC-H",
		tests: selection{pipelinetest: `
			TestAnalytics TestLayout TestTPCH TestTrimmedCopies TestPaddedKeys TestRemediesForAnswers`},
	},
	{
		name: "edge-values", subject: "the edge values of each type of a source, in each table target",
		tests: selection{pipelinetest: `
			TestEdgeValues TestPlanChecksColumnsBehindSteps TestPlanFollowsValuesThroughSteps
			TestConstantsOfOtherKinds`},
	},
	{
		name: "cutover", subject: "the cut-over and its checks",
		tests: selection{
			systest: `
				TestCutover TestIndexesFollowSource TestCutoverRefusesAndResumes TestCutoverProtectsCopies
				TestCutoverComparesCatalogs TestValuesBeyondMySQL TestPlanNamesUncopiedData`,
			pipelinetest: `
				TestCutoverClosesTheTarget TestNewLeaderFinishesCutover TestCutoverOpensNothing
				TestCutoverNamesChangedDefiners TestReadyMeansEqualAnswers TestReadyWithTranslatedSchema
				TestReadyFromMariaDBToMySQL TestCopyKeepsCollations TestReadyClosesDroppedDefiners
				TestPostgresCopyKeepsCollations`,
		},
	},
	{
		name: "way-back", subject: "switching to the copy, and returning to the source",
		tests: selection{pipelinetest: `
			TestSwitchAndReturn TestSwitchBackAndForth TestSwitchReturnsNamesWithCapitals
			TestSwitchComparesUnprovenTables TestSwitchUnderPgbench TestReturnAfterNewKey TestReturnAfterMigration
			TestReturnAfterDjangoMigration TestReverseWithForeignPublication TestApplicationFollowsRelaxedSchema
			TestUnpreparedApplicationKeepsAddedChecks TestApplicationKeepsAddedObjects`},
	},
	{
		name: "applications", subject: "the schemas of moved applications",
		tests: selection{pipelinetest: `
			TestMovedApplications TestInstalledApplications TestInstalledSchemaInPostgres TestInstalledSchemaInMariaDB
			TestInstalledSchemaWithShorterTimes TestStatusNamesUnprotectedSchema
			TestOwnSchemaWithinPostgres TestOwnSchemaWithinMySQL TestApplicationWithoutPgDump
			TestApplicationTypesInPostgres TestApplicationTypesInMySQL`},
	},
}

// releaseShards test upgrades and the parts of a release.
var releaseShards = []suite{
	{
		name: "upgrade-pipelines", subject: "stored data of all releases, and running pipelines of the last one",
		targets: []string{"test-upgrade"},
		byMake: selection{
			pipelinetest: "TestUpgrade TestUpgradeOfControl TestUpgradeOfOrders TestUpgradeOfSaved TestUpgradeOfThreeNodes",
		},
		tests: selection{
			systest: "TestStoredByVersion1 TestStoredByVersion2 TestIcebergOfVersion2",
			pipelinetest: `TestStoredByVersion3 TestStoredByVersion4 TestControlStoredByVersion4
				TestStoredByVersion5 TestControlStoredByVersion5 TestOrdersStoredByVersion5
				TestPaddedCopyOfRelease TestContractsForRelease5 TestStepsOfRelease6GetRightResults`,
			"worker/transform": "TestReleasedSDKs",
		},
	},
	{
		name: "upgrade-clusters", subject: "upgrades of a cluster under load from each release",
		tests: selection{systest: "TestRollingUpgrade TestUpgradeWithStop"},
	},
	{
		name: "install", subject: "go install from a git URL, the Go SDK in another module, and the demo",
		targets: []string{"test-system"},
		tests:   selection{pipelinetest: "TestInstallFromURL"},
	},
	{
		name: "soak", subject: "random faults on real processes; needs root",
		targets: []string{"require-root", "soak MINUTES=3 SOAK=-seed=1"},
	},
	{name: "linux-arm64", subject: "the programs compile", targets: []string{"release-program-linux-arm64"}},
	{name: "macos-amd64", subject: "the programs compile", targets: []string{"release-program-darwin-amd64"}},
	{
		name: "macos-arm64", subject: "the programs and their tests compile",
		targets: []string{"release-program-darwin-arm64", "vet-macos"},
	},
	{
		name: "packages", subject: "the deb and the rpm in clean systems, and the chart; needs root",
		targets: []string{"host-release", "test-packages", "test-chart"},
		byMake:  selection{"internal/dev/tools/release": all},
	},
	{
		name: "images", subject: "Docker Compose, and the upgrade of a fleet of containers; needs root",
		targets: []string{"test-compose", "host-release", "test-fleet"},
		byMake:  selection{systest: "TestCompose"},
	},
	{
		name: "pods", subject: "the chart's pods under a kubelet: probes, volumes, an upgrade, scaling; needs root",
		targets: []string{"test-pods"},
	},
	{
		name: "reproducible", subject: "a second clone builds a release with the same bytes",
		targets: []string{"test-reproducible"},
	},
}

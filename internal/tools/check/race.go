package main

import "regexp"

// This file defines the suite race, which is the part of race-all that CI runs. The suite test-all runs everything that
// is left out here without the race detector, and the nightly workflow runs race-all.

// sequential matches the packages that have little or no concurrency of their own, and are slow under the detector.
var sequential = regexp.MustCompile(`^((docs|integration|protocol|service/schema/format)(/.*)?|` +
	`\.|config|cluster/(meta|plan)|service/queue/(ledger|message|router))$`)

func concurrent(dir string) bool {
	return dir == "integration/simulation" || !sequential.MatchString(dir)
}

// raceTests leaves out the tests that spend their time on large inputs or on many repetitions. Other tests run the same
// code concurrently.
var raceTests = map[string]selection{
	"cli/clitest": {skip: `BrokerAndExplainAgreeAndDenyWins ProduceFilesAsPeopleSaveThem ProduceManyLines
		ProduceNamesTheLine RandomRecordsSurviveACopyThroughJSON`},
	"cluster/controller": {skip: "FlipInBucketName"},
	"integration/simulation": {skip: `Drill LyingDisksAreFound RocketMQViolationsAreFound ShareGroupViolationsAreFound
		TieredSimulation`},
	"partition": {skip: "CompactionOfALargeRecord MemoryPartitionsAreLikeSlices"},
	"segment": {skip: `CompactCrashAtEverySync CrashAtEverySync DamagedSideFiles FlippedBits
		Rule10CrashAtEverySync`},
	"server/console": {skip: `AnswersFitOpenAPI LargeRecordsSpendTheBudget PagesHaveEveryRecordInOrder
		PagesKeepTextAsText PagesOfALargeRegistry SearchContinuesAfterTheDecodingLimit`},
	"server/kafka": {skip: "FetchEqualsFullScan ProduceBombs QueueRefusesBatchThatExpandsTooFar"},
}

package main

import (
	"slices"
	"strings"
)

// This file defines the quick tier, which is the suite test. The suite test-all has all packages and tests, without
// -short. docs/design/testing.md explains the time limit of the quick tier.

// notQuick lists the packages that the quick tier leaves out, because their tests take long to compile and link. The
// product's code in them is also run by the tests of the packages above them.
var notQuick = []string{
	"cli/access", "cli/base", "cli/cluster", "cli/recordio", "cli/records", "cli/sender", "cli/serve", "cli/topic",
	"client/operations", "docs/commandtest",
	"integration/benchmarks/report", "integration/drill", "integration/harness", "integration/peers",
	"integration/stored", "server", "service/rocketmq/reader",
	"service/coordinator", "service/coordinator/lock", "service/mirror", "service/mirror/verify",
	"service/queue/consumer", "service/queue/inspect", "service/queue/keyindex", "service/queue/leader",
	"service/queue/options", "service/queue/producer", "service/queue/rpc", "service/queue/topology",
	"service/schema/format/avro", "service/schema/format/jsonschema", "service/schema/rest", "service/schema/topiclog",
}

func quick(dir string) bool { return !slices.Contains(notQuick, dir) }

// quickTests selects the tests of the packages that take long to run even with -short.
var quickTests = map[string]selection{
	"cli": {skip: "EveryCommandRefusesWhatItDoesNotKnow EveryCommandHasHelpWithExamples"},
	"cli/clitest": {run: `ACLs AvroRecords BackupCommands ClusterSettings ClusterStatus CommandTreeIsClassified
		FindAndTraceCommands GroupCommands Login MetricsPage MirrorIsCreatedVerifiedAndFailsOver QueueCommands
		RecordsGoOutAndIn SchemaLifeCycle ShareGroupTakesFromAQueue TopicTrim TxnCommands Users`},
	"cluster": {run: `AllAddressesNew DamagedVotesAreRebuilt DecommissionDead HungLeaderIsReplaced
		MoreFoundersThanExpected RaiseFactors Reassign ScrubFindsDamage VotersHeal WipedBrokerIsRebuilt`},
	"cluster/controller":     {skip: "FlipInBucketName RecentEntriesAreThoseOfTheLog"},
	"cluster/meta":           {skip: "CostOfAChangeDoesNotGrowWithTheImage"},
	"integration/simulation": {run: "Calm CutLink Drill QueuesWorkWithoutAController"},
	"partition": {skip: `CompactionOfALargeRecord MemoryPartitionsAreLikeSlices PowerLoss Rule13AllLosePower
		Rule8KillAtEveryOperation TxnProducersStay`},
	"protocol/record": {skip: "Bombs"},
	"segment":         {skip: "CompactCrashAtEverySync DamagedSideFiles FlippedBits Rule10CrashAtEverySync"},
	"server/console": {skip: `LargeRecordsSpendTheBudget PagesHaveEveryRecordInOrder PagesKeepTextAsText
		PagesOfALargeRegistry SearchContinuesAfterTheDecodingLimit`},
	"service/backup":            {run: "CompactionDoesNotResurrectKeys DeletedTopicAndQueueComeBack TieredRecordsAreNotCopied"},
	"service/coordinator/group": {skip: "MixedGroupModel"},
	"service/queue/ledger":      {skip: "InspectLikeANaiveLedger"},
	"service/schema/format/protobuf": {skip: `DecodingHasBoundedCost EncodingHasBoundedCost ImportsHaveBoundedCost
		SchemasHaveBoundedCost`},
}

// A selection lists the only tests of a package to run, or those to leave out. The names lack the prefix "Test", and
// are separated by white space.
type selection struct{ run, skip string }

func (s selection) flags() []string {
	pattern := func(names string) string { return "^Test(" + strings.Join(strings.Fields(names), "|") + ")$" }
	switch {
	case s.run != "":
		return []string{"-run=" + pattern(s.run)}
	case s.skip != "":
		return []string{"-skip=" + pattern(s.skip)}
	}
	return nil
}

package main

// further lists additional tests of the rules, besides the tests that must fail when a rule is disabled. These tests
// are only listed and checked for existence.
var further = []struct {
	rule     rule
	pkg, run string // same meaning as in the type removal
}{
	{1, "cluster", "TestWipedBrokerIsRebuilt|TestMovedReplicaStaysGone"},
	{3, "cluster", "TestForeignBrokersAreRefused|TestControllerGoesOnWithoutItsMajority"},
	{3, "cluster/controller", "TestHalfABootstrap|TestSuccessorID"},
	{6, "partition", "TestRule6DivergentLogIsWiped|TestRule6WipeOfALogPutRightMeanwhile"},
	{7, "segment", "TestEveryErrorOnce"},
	{8, "partition", "TestRule8KillAtEveryOperation|TestPowerLoss"},
	{9, "segment", "TestTruncateSuffix"},
	{10, "segment", "TestRule10ManyLogs|TestRule10JournalFails|TestRule10ReplayFails|FuzzJournal"},
	{11, "segment", "TestFlippedBitsReachNoReader|FuzzParseFrames"},
	{12, "partition", "TestHighWatermarkNeverFalls"},
	{12, "segment", "TestMissingSegment"},
	{13, "partition", "TestRule13AllLosePower"},
	{13, "cluster/repair", "TestRule13LossIsBounded"},
	{13, "integration/simulation", "TestRule13PowerLoss|TestRule13PowerAgain|TestRule13OperatorDecides|TestRule13ChoiceFallsWhenOthersLead"},
	{13, "segment", "TestCrashUnsynced"},
	{14, "cluster", "TestRule14FullLeaderHandsOver|TestRule14FullFollowerKeepsRoom|TestRule14FullFollowerMakesRoom"},
	{14, "segment", "TestDiskFull"},
	{14, "cluster/votes", "TestReserve"},
	{14, "partition", "TestRule7StoreFailureStopsTheGroup"},
	{15, "partition", "TestRule15TicketsUnderFailingTransfers"},
	{16, "partition", "TestThreeReplicasAndFailover"},
	{17, "cluster", "TestThreeBrokersFailOver"},
	{17, "cluster/transport", "TestInjectTimeoutNow"},
	{19, "partition", "TestRule19LogStartAndCatchUpFromEmpty|TestCheckpointsAtSegmentBoundaries|TestRule19JumpedClockForgetsNoProducer"},
	{19, "cluster", "TestOldMetadataDeletesNothing"},
	{19, "service/coordinator/group", "TestRule19SlowClockKeepsOffsets"},
	{20, "partition", "TestCompaction"},
	{20, "segment", "TestCompact|TestCompactCrashAtEverySync|TestGaps"},
	{21, "segment", "TestModel"},
	{21, "partition", "TestSingleReplica"},
	{q + 2, "service/queue/ledger", "TestLikeANaiveLedger"},
	{q + 3, "service/queue/ledger", "TestRuleQ3ClientsOfACutBroker|TestDeliveriesUnderFaults"},
}

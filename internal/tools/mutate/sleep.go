package main

// ofSleep holds the patches that disable the rules in docs/design/sleep.md, in the order of the rules.
var ofSleep = []removal{
	{
		sl + 1, "Raft is stopped before a sleep is announced", "partition:fallAsleep",
		"g.stop()", "",
		"partition", "TestRuleL1NoAppendInTheTermOfASleep",
	},
	{
		sl + 1, "a leadership continues only over an unchanged log", "partition",
		"return ok && next == term", "return ok && next <= term",
		"partition", "TestRuleL1HeldProposalsNeedAnUnchangedLog",
	},
	{
		sl + 2, "a stand-in needs a majority for a final answer", "partition",
		"case result == nil:", "case true:",
		"partition", "TestRuleL2StaleStandInIsSilent",
	},
	{
		sl + 2, "a voter in a later term confirms nothing", "cluster/sleep",
		"case saved > term:", "case saved > term+1000:",
		"cluster", "TestRuleL2VotersCompareTheirTerms",
	},
	{
		sl + 2, "a stand-in that has voted for a change of the voters confirms nothing", "cluster/sleep",
		"tc.store.Votes().Term(r.Self.ID) > at.Term:", "false:",
		"cluster", "TestRuleL2StandInCountsItsOwnTerm",
	},
	{
		sl + 2, "ListOffsets waits for the confirmation", "server/kafka",
		"range partition.VerifyLeaders(ctx, e.partitions) {", "range make([]error, len(e.partitions)) {",
		"server/kafka", "TestRuleL2SleepingLeaderConfirmsTheLatestOffset",
	},
	{
		sl + 3, "a replica applies its whole log before it sleeps", "partition",
		"if p.applied.Load() < index {", "if false {",
		"partition", "TestRuleL3SleepersSurviveAPowerLoss",
	},
	{
		sl + 3, "a log that was written without fsync is sealed before it sleeps", "segment",
		"case l.state.saysUnsynced():", "case false:",
		"partition", "TestRuleL3SleepersSurviveAPowerLoss",
	},
	{
		sl + 3, "a sleeping replica syncs its appends under every policy", "partition",
		"Fsync: c.Fsync || idle,", "Fsync: c.Fsync,",
		"partition", "TestRuleL9StepsSurviveAPowerLoss",
	},
	{
		sl + 4, "a replica that may have voted is not unwritten", "cluster/sleep",
		"found || s.store.MayHaveVoted(r) ||", "found ||",
		"cluster", "TestRuleL4LostDirectoryIsNotUnwritten",
	},
	{
		sl + 5, "a sleeping replica knows when retention is due", "partition",
		"if c.CleanupDelete {", "if false {",
		"partition", "TestRuleL5RetentionOfASleepingPartition",
	},
	{
		sl + 5, "retention visits the sleeping replicas that are due", "cluster/upkeep",
		"rt.replicas.Maintained()", "rt.replicas.Open()",
		"cluster", "TestRuleL5RetentionAfterAFailover",
	},
	{
		sl + 5, "a new leader checks what is due in a sleeping queue", "service/queue/leader",
		"case l.needsNoMaintenance(r.img):", "case asleep:",
		"service/queue/leader", "TestRuleL5DueWorkWakesAQueue",
	},
	{
		sl + 5, "a new policy reaches idle queues", "service/queue/leader",
		"lost || r.policies != s.visits.policies {", "lost {",
		"service/queue/leader", "TestRuleL5PolicyWakesAQueueWithMessages",
	},
	{
		sl + 5, "a new policy reaches queues that were never used", "cluster",
		"if allTopics {", "if false {",
		"service/queue/leader", "TestRuleL5PolicyExpiresAnUnusedQueue",
	},
	{
		sl + 5, "the loss of a gateway reaches idle queues", "service/queue/leader",
		"return lost", "return false",
		"service/queue/leader", "TestRuleL5LostGatewayWakesItsQueues",
	},
	{
		sl + 5, "a sleeping queue wakes for a delivery that its gateway lacks", "service/queue/leader",
		"if unsent {", "if unsent && ended {",
		"service/queue/leader", "TestNewFeedOfASleepingQueue",
	},
	{
		sl + 6, "a leader stays awake for a live follower that lags", "partition",
		"case s.o.Host.Alive(v):", "case false:",
		"partition", "TestLaggingFollowerKeepsTheGroupAwake",
	},
	{
		sl + 6, "a sleeping replica that has missed entries wakes", "cluster/sleep",
		"s.starts.request(r, startInBackground)\nreturn false", "return false",
		"cluster", "TestRuleL6SleepingReplicasAreRepaired",
	},
	{
		sl + 6, "a replica that has missed its promotion wakes its group", "cluster/sleep",
		"!slices.Contains(p.Group().Voters(), r.Self):", "false:",
		"cluster", "TestRuleL6ReplicaThatMissedItsPromotion",
	},
	{
		sl + 6, "the scrubber checks sleeping replicas", "cluster/upkeep",
		"all := s.replicas.All()", "all := s.replicas.Open()",
		"cluster", "TestRuleL6SleepingReplicasAreRepaired",
	},
	{
		sl + 7, "a broker waits for the older ones that may still run", "cluster/meta",
		"if !b.Fenced || running(id) {", "if false {",
		"cluster/meta", "TestMigrationPassesAnOlderBrokerOnlyIfItIsDown",
	},
	{
		sl + 8, "a replica votes for one change at a time", "partition",
		"|| s.Changing() || s.o.Overruled.Load():", "|| s.o.Overruled.Load():",
		"partition", "TestRuleL8OneVoteForEachPoint",
	},
	{
		sl + 8, "the vote for a change excludes an election in its term", "partition",
		"votes.SetUint64([]byte(keyLastVoteTerm), c.Term)", "error(nil)",
		"partition", "TestRuleL8NoElectionInTheTermOfAChange",
	},
	{
		sl + 8, "a change needs a majority of the voters", "cluster/moves",
		"if len(present) <= len(at.Voters)/2 {", "if len(present) == 0 {",
		"cluster/moves", "TestRulesL8AndL9PlansKeepMajorities",
	},
	{
		sl + 9, "a step changes one voter", "partition",
		"missing(voters, before) > 1 {", "missing(voters, before) > 2 {",
		"partition", "TestRuleL9ChangesAreChecked",
	},
	{
		sl + 9, "a move ends when a replica does not store a step", "cluster/moves",
		"mv.err = fmt.Errorf(\"%s at broker %d: %w\", method.Name, o.Node, err)", "_ = fmt.Sprint(mv)",
		"cluster", "TestRuleL9SleepingMoveNeedsEveryReplica",
	},
	{
		sl + 9, "a new replica stores a step before a quorum depends on it", "cluster/moves",
		"range []bool{true, false} {", "range []bool{false, true} {",
		"cluster", "TestSleepingMoveOutlivesItsTarget",
	},
	{
		sl + 10, "a change stops if its target has changed before the votes", "cluster/moves",
		"!ok || mp.Epoch != mv.metadata.Epoch {", "!ok || mp == nil {",
		"cluster", "TestRuleL10SleepingMoveReadsMetadataAfterTheVotes",
	},
}

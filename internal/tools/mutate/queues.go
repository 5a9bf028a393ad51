package main

// ofQueues holds the patches that disable the rules in docs/design/queues.md, in the order of the rules.
var ofQueues = []removal{
	{
		q + 1, "only the next command of a session counts", "service/queue/ledger",
		"|| s.last+1 != c.Seq {", "{",
		"service/queue/ledger", "TestRuleQ1LateAttach",
	},
	{
		q + 1, "only a broker's latest session counts", "service/queue/ledger",
		"&& (s == nil || s.number < c.Session.Number)", "",
		"service/queue/ledger", "TestRuleQ1OldSession",
	},
	{
		q + 2, "a record is settled by the number of its delivery, not by its place", "service/queue/ledger",
		"for _, r := range s.Ranges {", "for _, r := range s.Ranges {\nr.Last = max(r.Last, c.last)",
		"service/queue/ledger", "TestRuleQ2OnlyTheHolderSettles|TestRuleQ2AckAfterRewind",
	},
	{
		q + 3, "a gateway delivers only for a limited time after the leader's answer", "service/queue/consumer",
		"&& time.Since(f.sent) < rpc.FreshFor", "",
		"service/queue/consumer", "TestRuleQ3CutOffGatewayStopsDelivering",
	},
	{
		q + 3, "an answer confirms only the queues of its own feed", "service/queue/consumer",
		"f.feed == feed &&", "",
		"service/queue/consumer", "TestFreshInEachWatch",
	},
	{
		q + 3, "the leader waits until a silent gateway has stopped delivering", "service/queue/leader",
		"l.s.Node.LeaderLease() + rpc.FreshFor + silentMargin", "l.s.Node.LeaderLease() + silentMargin",
		"service/queue/leader", "TestRuleQ3LeaderWaitsForASilentGateway",
	},
	{
		q + 3, "a leader notices that its process was paused", "service/queue/leader",
		"p.resumed = now", "",
		"service/queue/leader", "TestRuleQ3PausedLeaderDistrustsItsWatches",
	},
	{
		q + 3, "the session of a process that has ended is detached at once", "service/queue/leader",
		"case incarnation > rpc.IncarnationOf(s.Number) || l.s.Node.Broker(s.Broker).Ended():", "case false:",
		"service/queue", "TestRestartWithoutConsumers",
	},
	{
		q + 3, "a sleeping queue confirms no delivery", "service/queue/leader",
		"if t != nil && !t.asleep {", "if t != nil && t.asleep {",
		"service/queue/leader", "TestRuleQ3SleepingQueueConfirmsNoDelivery",
	},
	{
		q + 4, "a gateway sends a command again until it is committed", "service/queue/consumer",
		"if x.s.Sleep(pause.Next()) != nil {", "x.mu.Lock()\nx.commitLocked(x.last)\nx.mu.Unlock()\nif x.s.Sleep(pause.Next()) != nil {",
		"service/queue/consumer", "TestRuleQ4AckOutlivesTheLeader",
	},
	{
		q + 5, "a replica stops at a command that it does not know", "service/queue/ledger",
		"d.err = fmt.Errorf(\"%w: command %d\", ErrCorrupt, item)\nreturn false", "return false",
		"service/queue/ledger", "TestRuleQ5UnknownCommands",
	},
	{
		q + 6, "a leader's command belongs to the epoch of its decision", "partition",
		"(o.inEpoch >= 0 && !p.continues(uint64(o.inEpoch), term))", "(o.inEpoch > 0 && term == 0)",
		"partition", "TestRuleQ6CommandsBelongToTheirEpoch",
	},
	{
		q + 7, "a producer sends its batches in order", "service/queue/producer",
		"case len(p.full) > 0:\nout =", "case len(p.full) > 0 && p.next.count == 0:\nout =",
		"service/queue/producer", "TestRuleQ7WaitingBatchesKeepTheirOrder",
	},
	{
		q + 7, "a producer keeps its ID when it sends a batch again", "service/queue/producer",
		"if p.producerID < 0 {", "if true {",
		"service/queue/producer", "TestRuleQ7RepeatedBatchIsStoredOnce",
	},
	{
		q + 7, "a shared batch carries the ID of its producer", "service/queue/producer",
		"ProducerID: p.producerID,", "ProducerID: -1,",
		"service/queue/producer", "TestRuleQ7RepeatedSharedBatchIsStoredOnce",
	},
	{
		q + 8, "a confirm waits for every target", "service/queue/producer",
		"all.left.Store(int32(len(to)))", "all.left.Store(1)",
		"service/queue/producer", "TestRuleQ8ConfirmWaitsForEveryTarget",
	},
	{
		q + 8, "the refusal of one target fails the publish", "service/queue/producer",
		"s.err.CompareAndSwap(nil, new(err))", "",
		"service/queue/producer", "TestRuleQ8OneRefusalFailsThePublish",
	},
	{
		q + 9, "a binding is confirmed when it is in effect on all brokers", "service/queue/topology",
		"return s.awaitEffect(ctx, c)", "return nil",
		"service/queue/topology", "TestRuleQ9BindIsKnownEverywhere",
	},
	{
		q + 9, "a binding that was removed and added again counts as changed", "cluster/meta",
		"return stored == old.storedBinding(source, b)", "return old.storedBinding(source, b) != nil",
		"service/queue/topology", "TestRuleQ9RepeatWaitsForTheChangeOfItsObject",
	},
	{
		q + 9, "a broker routes only under a lease", "cluster/lease",
		"return l.valid()\n", "return l.metadata.Registered() || l.valid()\n",
		"integration/simulation", "TestRuleQ9NoBrokerRoutesByStaleMetadata",
	},
	{
		q + 9, "a change waits until the lease of a silent broker has ended", "cluster/lease",
		"l.timing.MetadataLease * 21 / 20", "l.timing.MetadataLease / 20",
		"integration/simulation", "TestRuleQ9NoBrokerRoutesByStaleMetadata",
	},
	{
		q + 9, "a lease ends by the wall clock too", "cluster/lease",
		"&& l.now().Before(end.wall)", "",
		"integration/simulation", "TestRuleQ9LeaseEndsByTheWallClockToo",
	},
	{
		q + 9, "refused connections do not restore a lease that has lapsed", "cluster/lease",
		"(!accounted || !l.valid())", "!accounted",
		"integration/simulation", "TestRuleQ9LapsedLeaseNeedsAMajority",
	},
	{
		q + 10, "a call reaches only the queue with its topic ID", "service/queue/leader",
		"return s.leaderships[key]", "for _, l := range s.leaderships {\nif s.leaderships[key] == nil && l.key.Partition == key.Partition {\nreturn l\n}\n}\nreturn s.leaderships[key]",
		"service/queue/leader", "TestRuleQ10LateCallMissesTheNewQueue",
	},
	{
		q + 11, "a closed ledger takes no consumer", "service/queue/ledger",
		"case l.closed:", "case false:",
		"service/queue/ledger", "TestRuleQ11Close",
	},
	{
		q + 12, "after a recovery all records count as delivered before", "service/queue/ledger",
		"l.redeliveredBelow = l.end", "",
		"service/queue/ledger", "TestRuleQ12Recovered",
	},
	{
		q + 12, "a ledger learns of a recovery", "partition",
		"if !done && command != nil {", "if false {",
		"partition", "TestRuleQ12LedgerLearnsOfARecovery|TestRuleQ12RecoveredStandsFirst",
	},
	{
		q + 13, "the log start never passes a record that is not settled", "partition",
		"offset := min(d.Int64(), needed)", "offset := d.Int64()",
		"partition", "TestRuleQ13UnsettledRecordsStay",
	},
	{
		q + 13, "DeleteRecords says that it would delete what is not settled", "partition",
		"needed := p.ledgerStart(); offset > needed {", "needed := p.ledgerStart(); false {",
		"partition", "TestRuleQ13UnsettledRecordsStay",
	},
	{
		q + 14, "a data folder is marked before it stores a ledger", "cluster/opener:openOptions",
		"return o, op.store.Dir().MarkQueues(op.opt.FS)", "return o, nil",
		"cluster", "TestRuleQ14FolderIsMarkedFirst",
	},
	{
		q + 14, "the mark is durable before it counts", "cluster/datadir",
		"if err := id.Save(fsys, h.dir); err != nil {", "if err := error(nil); err != nil {",
		"cluster/datadir", "TestRuleQ14MarkIsDurable",
	},
	{
		q + 15, "a checkpoint carries the ledger", "partition",
		"c.machine = p.o.Machine.Snapshot()", "_ = p.o.Machine.Snapshot()",
		"partition", "TestRuleQ15LedgerTravelsWithTheLog",
	},
	{
		q + 16, "a delay ends by the earliest time that the clocks allow", "service/queue/host",
		"ms = now.Earliest.UnixMilli()", "ms = now.Latest.UnixMilli()",
		"service/queue", "TestOneClockAheadEndsNoDelay",
	},
	{
		q + 16, "a round of measurements without a majority does not change the time", "cluster/clock",
		"case previous != nil && (!certain || !median.within(limit)):", "case previous != nil && !certain && false:",
		"cluster/clock", "TestRuleQ16MedianOfClocks",
	},
	{
		q + 17, "commands have places beside the batches in flight", "partition",
		"maxInflight+commandSlots", "maxInflight",
		"partition", "TestRuleQ17CommandsHaveRoom",
	},
	{
		q + 18, "a copy counts instead of its original", "service/queue/leader",
		"case m.origin != nil && l.replaces(m, end):", "case false:",
		"service/queue/leader", "TestRuleQ18ACopyCountsInsteadOfItsOriginal",
	},
	{
		q + 19, "a decision leaves the ledger after its half messages", "service/queue/leader",
		"return append(commands, done)", "return append([]ledger.Command{done}, commands...)",
		"service/queue/leader", "TestRuleQ19DecisionLeavesLast",
	},
	{
		q + 20, "no half message dies while a stored decision is unread", "service/queue/leader",
		"case len(t.halves.unread) > 0:", "case len(t.halves.unread) < 0:",
		"service/queue/leader", "TestRuleQ20StoredDecisionCounts",
	},
	{
		q + 21, "a queue delivers only committed records of transactions", "service/queue/leader",
		"b.NextOffset() > l.log.LastStableOffset() {", "b.NextOffset() < 0 {",
		"service/queue/leader", "TestRuleQ21OnlyCommittedRecordsAreDelivered",
	},
	{
		q + 22, "the settings are logged before a consumer attaches", "service/queue/leader",
		"if l.maintenance.logged.Load() == nil {", "if l.s.Serving() {\nreturn true\n} else {",
		"service/queue/leader", "TestRuleQ22SettingsPrecedeTheFirstUse",
	},
	{
		q + 22, "the settings are logged before a front end appends", "service/queue/leader",
		"if l != nil && l.settingsLogged() {", "if l != nil {",
		"service/queue/leader", "TestRuleQ22SettingsPrecedeTheFirstUse",
	},
	{
		q + 23, "a link learns of deliveries that have ended unseen", "service/queue/leader",
		"used > last && !t.isPending[c.ID] {", "used > last && false {",
		"service/queue/leader", "TestRuleQ23UnseenDeliveriesUseNoCredit",
	},
	{
		q + 24, "the reported epoch rises after another broker's election", "service/queue/leader",
		"!e.known || epoch > e.last+1", "!e.known",
		"service/queue/leader", "TestRuleQ24GatewayReturnsFromARivalLeader",
	},
	{
		q + 25, "a key that an ancestor has is held", "service/queue/leader:consultAncestors",
		"a.Due = Held + min(a.Due, Held-1)", "_ = a",
		"service/queue", "TestRuleQ25OnlyTheKeysOfOlderMessagesWait|TestQueueGrowsUnderLoadAndKills",
	},
	{
		q + 25, "a partition consults its ancestors until they are drained", "service/queue/leader:awaitAncestors",
		"isDrained = isDrained && a.Start >= x.last[ancestor]", "_ = a",
		"service/queue", "TestRuleQ25OnlyTheKeysOfOlderMessagesWait",
	},
	{
		q + 25, "a batch waits for those of the old partitions", "service/queue/producer:earlier",
		"at.partition < key.Partition && at.among < among", "at.partition < 0",
		"service/queue", "TestRuleQ25MessageWaitsForItsUnstoredPredecessor",
	},
	{
		q + 26, "the IDs of ancestors count", "service/queue/leader:consultAncestors",
		"if has[len(keyed)+i] {", "if i < 0 {",
		"service/queue", "TestRuleQ26WindowOutlastsLeadersAndGrowth",
	},
	{
		q + 26, "an image has the IDs", "service/queue/ledger:Encode",
		"if len(m.ids) > 0 {", "if false {",
		"service/queue/ledger", "TestRuleQ26IDsAreInSnapshotsAndImages",
	},
	{
		q + 26, "a dead-lettered message has no ID", "service/queue/message:DeduplicationID",
		"if m.Letter ||", "if false ||",
		"service/queue", "TestRuleQ26ReturningMessagesAreNoDuplicates",
	},
	{
		q + 26, "a rewind makes no duplicates", "service/queue/ledger:forgetIDsFrom",
		"if s.size > 0 && offset < l.next {", "if false {",
		"service/queue", "TestRuleQ26RewindMakesNoMessageADuplicate",
	},
}

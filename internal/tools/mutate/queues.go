package main

// ofQueues holds the patches that disable the rules in docs/design/queues.md, in the order of the rules.
var ofQueues = []removal{
	{
		q + 1, "only the next command of a session counts", "service/queue/ledger/apply.go",
		" || s.last+1 != c.Seq {", " {",
		"service/queue/ledger", "TestRuleQ1LateAttach",
	},
	{
		q + 1, "only a broker's latest session counts", "service/queue/ledger/apply.go",
		" && (s == nil || s.number < c.Session.Number)", "",
		"service/queue/ledger", "TestRuleQ1OldSession",
	},
	{
		q + 2, "a record is settled by the number of its delivery, not by its place", "service/queue/ledger/apply.go",
		"	for _, r := range s.Ranges {\n", "	for _, r := range s.Ranges {\n		r.Last = max(r.Last, c.last)\n",
		"service/queue/ledger", "TestRuleQ2OnlyTheHolderSettles|TestRuleQ2AckAfterRewind",
	},
	{
		q + 3, "a gateway delivers only for a limited time after the leader's answer", "service/queue/consumer/poller.go",
		" && time.Since(f.sent) < rpc.FreshFor", "",
		"service/queue/consumer", "TestRuleQ3CutOffGatewayStopsDelivering",
	},
	{
		q + 3, "an answer confirms only the queues of its own feed", "service/queue/consumer/poller.go",
		"f.feed == feed && ", "",
		"service/queue/consumer", "TestFreshInEachWatch",
	},
	{
		q + 3, "the leader waits until a silent gateway has stopped delivering", "service/queue/leader/gateways.go",
		"l.s.Node.LeaderLease() + rpc.FreshFor + silentMargin", "l.s.Node.LeaderLease() + silentMargin",
		"service/queue/leader", "TestRuleQ3LeaderWaitsForASilentGateway",
	},
	{
		q + 3, "a leader notices that its process was paused", "service/queue/leader/gateways.go",
		"		p.resumed = now\n", "",
		"service/queue/leader", "TestRuleQ3PausedLeaderDistrustsItsWatches",
	},
	{
		q + 3, "the session of a process that has ended is detached at once", "service/queue/leader/gateways.go",
		"case incarnation > rpc.IncarnationOf(s.Number) || l.s.Node.Ended(s.Broker):", "case false:",
		"service/queue", "TestRestartWithoutConsumers",
	},
	{
		q + 3, "a sleeping queue confirms no delivery", "service/queue/leader/sleep.go",
		"	if t != nil && !t.asleep {", "	if t != nil && t.asleep {",
		"service/queue/leader", "TestRuleQ3SleepingQueueConfirmsNoDelivery",
	},
	{
		q + 4, "a gateway sends a command again until it is committed", "service/queue/consumer/session.go",
		"			if x.s.Sleep(pause.Next()) != nil {\n", "			x.mu.Lock()\n			x.commitLocked(x.last)\n			x.mu.Unlock()\n			if x.s.Sleep(pause.Next()) != nil {\n",
		"service/queue/consumer", "TestRuleQ4AckOutlivesTheLeader",
	},
	{
		q + 5, "a replica stops at a command that it does not know", "service/queue/ledger/command.go",
		"			d.err = fmt.Errorf(\"%w: command %d\", ErrCorrupt, item)\n			return false\n", "			return false\n",
		"service/queue/ledger", "TestRuleQ5UnknownCommands",
	},
	{
		q + 6, "a leader's command belongs to the epoch of its decision", "partition/append.go",
		"(o.inEpoch >= 0 && !p.continues(uint64(o.inEpoch), p.leader.term))", "(o.inEpoch > 0 && p.leader.term == 0)",
		"partition", "TestRuleQ6CommandsBelongToTheirEpoch",
	},
	{
		q + 7, "a producer sends its batches in order", "service/queue/producer/producer.go",
		"	case len(p.full) > 0:\n		out =", "	case len(p.full) > 0 && p.next.count == 0:\n		out =",
		"service/queue/producer", "TestRuleQ7WaitingBatchesKeepTheirOrder",
	},
	{
		q + 7, "a producer keeps its ID when it sends a batch again", "service/queue/producer/producer.go",
		"if p.producerID < 0 {", "if true {",
		"service/queue/producer", "TestRuleQ7RepeatedBatchIsStoredOnce",
	},
	{
		q + 7, "a shared batch carries the ID of its producer", "service/queue/producer/fanout.go",
		"ProducerID: p.producerID,", "ProducerID: -1,",
		"service/queue/producer", "TestRuleQ7RepeatedSharedBatchIsStoredOnce",
	},
	{
		q + 8, "a confirm waits for every target", "service/queue/producer/publish.go",
		"all.left.Store(int32(len(to)))", "all.left.Store(1)",
		"service/queue/producer", "TestRuleQ8ConfirmWaitsForEveryTarget",
	},
	{
		q + 8, "the refusal of one target fails the publish", "service/queue/producer/publish.go",
		"		s.err.Store(&err)\n", "",
		"service/queue/producer", "TestRuleQ8OneRefusalFailsThePublish",
	},
	{
		q + 9, "a binding is confirmed when it is in effect on all brokers", "service/queue/topology/topology.go",
		"	return s.Node.Everywhere(ctx)\n", "	return nil\n",
		"service/queue/topology", "TestRuleQ9BindIsKnownEverywhere",
	},
	{
		q + 9, "a broker routes only under a lease", "cluster/lease.go",
		"	return n.lease.valid() || (", "	return n.registered.Load() || (",
		"integration/simulation", "TestRuleQ9NoBrokerRoutesByStaleMetadata",
	},
	{
		q + 9, "a change waits until the lease of a silent broker has ended", "cluster/change.go",
		"n.timing.MetadataLease * 21 / 20", "n.timing.MetadataLease / 20",
		"integration/simulation", "TestRuleQ9NoBrokerRoutesByStaleMetadata",
	},
	{
		q + 9, "a lease ends by the wall clock too", "cluster/lease.go",
		" && l.wallClock().Before(end.wall)", "",
		"integration/simulation", "TestRuleQ9LeaseEndsByTheWallClockToo",
	},
	{
		q + 9, "refused connections do not restore a lease that has lapsed", "cluster/lease.go",
		"(!accounted || !n.lease.valid())", "!accounted",
		"integration/simulation", "TestRuleQ9LapsedLeaseNeedsAMajority",
	},
	{
		q + 10, "a call reaches only the queue with its topic ID", "service/queue/leader/leaders.go",
		"	return s.leaderships[key]\n", "	for _, l := range s.leaderships {\n		if s.leaderships[key] == nil && l.key.Partition == key.Partition {\n			return l\n		}\n	}\n	return s.leaderships[key]\n",
		"service/queue/leader", "TestRuleQ10LateCallMissesTheNewQueue",
	},
	{
		q + 11, "a closed ledger takes no consumer", "service/queue/ledger/ledger.go",
		"	case l.closed:\n", "	case false:\n",
		"service/queue/ledger", "TestRuleQ11Close",
	},
	{
		q + 12, "after a recovery all records count as delivered before", "service/queue/ledger/settings.go",
		"		l.redeliveredBelow = l.end\n", "",
		"service/queue/ledger", "TestRuleQ12Recovered",
	},
	{
		q + 12, "a ledger learns of a recovery", "partition/recovery.go",
		"	if !done && command != nil {", "	if false {",
		"partition", "TestRuleQ12LedgerLearnsOfARecovery|TestRuleQ12RecoveredStandsFirst",
	},
	{
		q + 13, "the log start never passes a record that is not settled", "partition/command.go",
		"offset := min(d.Int64(), needed)", "offset := d.Int64()",
		"partition", "TestRuleQ13UnsettledRecordsStay",
	},
	{
		q + 13, "DeleteRecords says that it would delete what is not settled", "partition/retain.go",
		"needed := p.ledgerStart(); offset > needed {", "needed := p.ledgerStart(); false {",
		"partition", "TestRuleQ13UnsettledRecordsStay",
	},
	{
		q + 14, "a data folder is marked before it stores a ledger", "cluster/replica_open.go",
		"		if err := n.store.folder.MarkQueues(n.opt.FS); err != nil {", "		if err := error(nil); err != nil {",
		"cluster", "TestRuleQ14FolderIsMarkedFirst",
	},
	{
		q + 14, "the mark is durable before it counts", "cluster/datadir/held.go",
		"	if err := id.Save(fsys, h.dir); err != nil {", "	if err := error(nil); err != nil {",
		"cluster/datadir", "TestRuleQ14MarkIsDurable",
	},
	{
		q + 15, "a checkpoint carries the ledger", "partition/fsm.go",
		"		c.machine = p.o.Machine.Snapshot()", "		_ = p.o.Machine.Snapshot()",
		"partition", "TestRuleQ15LedgerTravelsWithTheLog",
	},
	{
		q + 16, "a delay ends by the earliest time that the clocks allow", "service/queue/host/clock.go",
		"ms = now.Earliest.UnixMilli()", "ms = now.Latest.UnixMilli()",
		"service/queue", "TestOneClockAheadEndsNoDelay",
	},
	{
		q + 16, "a round of measurements without a majority does not change the time", "cluster/median_time.go",
		"	case previous != nil && (!certain || !median.within(limit)):\n", "	case previous != nil && !certain && false:\n",
		"cluster", "TestRuleQ16MedianOfClocks",
	},
	{
		q + 17, "commands have places beside the batches in flight", "partition/append.go",
		"maxInflight+commandSlots", "maxInflight",
		"partition", "TestRuleQ17CommandsHaveRoom",
	},
	{
		q + 18, "a copy counts instead of its original", "service/queue/leader/admit.go",
		"case m.origin != nil:", "case m.origin != nil && false:",
		"service/queue/leader", "TestRuleQ18ACopyCountsInsteadOfItsOriginal",
	},
	{
		q + 19, "a decision leaves the ledger after its half messages", "service/queue/leader/half.go",
		"return append(commands, done)", "return append([]ledger.Command{done}, commands...)",
		"service/queue/leader", "TestRuleQ19DecisionLeavesLast",
	},
	{
		q + 20, "no half message dies while a stored decision is unread", "service/queue/leader/half.go",
		"case len(t.halves.unread) > 0:", "case len(t.halves.unread) < 0:",
		"service/queue/leader", "TestRuleQ20StoredDecisionCounts",
	},
	{
		q + 21, "a queue delivers only committed records of transactions", "service/queue/leader/admit.go",
		"b.NextOffset() > l.log.LastStableOffset() {", "b.NextOffset() < 0 {",
		"service/queue/leader", "TestRuleQ21OnlyCommittedRecordsAreDelivered",
	},
	{
		q + 22, "the settings are logged before a consumer attaches", "service/queue/leader/sleep.go",
		"	if l.maintenance.logged.Load() == nil {\n", "	if l.s.Serving() {\n		return true\n	} else {\n",
		"service/queue/leader", "TestRuleQ22SettingsPrecedeTheFirstUse",
	},
	{
		q + 22, "the settings are logged before a front end appends", "service/queue/leader/settings.go",
		"	if l != nil && l.settingsLogged() {", "	if l != nil {",
		"service/queue/leader", "TestRuleQ22SettingsPrecedeTheFirstUse",
	},
}

package main

// ofShares holds the patches that disable the rules in docs/design/share.md, in the order of the rules.
var ofShares = []removal{
	{
		sh + 1, "the folder is marked before a frame is stored", "partition/logstore.go",
		"!p.sharesEnabled.Load() && slices", "p.sharesEnabled.Load() && slices",
		"partition", "TestRuleS1FolderIsMarkedBeforeAFrame",
	},
	{
		sh + 1, "the folder is marked before a checkpoint is installed", "partition/fsm.go",
		"	if len(c.shares) > 0 {", "	if len(c.shares) < 0 {",
		"partition", "TestRuleS1SharesTravelInCheckpoints",
	},
	{
		sh + 1, "a checkpoint carries the ledgers", "partition/fsm.go",
		"		c.shares = p.o.Shares.Snapshot()", "		_ = p.o.Shares.Snapshot()",
		"partition", "TestRuleS1SharesTravelInCheckpoints",
	},
	{
		sh + 2, "records wait for the commit of their acquisition", "service/queue/share/acquire.go",
		"	a.Wait = b.flush().wait", "	b.flush()\n	a.Wait = (*commit)(nil).wait",
		"service/queue/share", "TestRuleS2NothingCountsBeforeItsCommit",
	},
	{
		sh + 2, "an acknowledgement that changes nothing waits for the frames before it", "service/queue/share/acknowledge.go",
		"	b.publish()\n	commit, ledger := l.latest(), b.ledger", "	commit, ledger := b.publish(), b.ledger",
		"service/queue/share", "TestRuleS2NothingCountsBeforeItsCommit",
	},
	{
		sh + 2, "the books are made anew after a frame has failed", "service/queue/share/leadership.go",
		"			l.end()\n			l.s.spawn(l.recover)\n", "",
		"service/queue/share", "TestRuleS2BooksAreMadeAnew",
	},
	{
		sh + 3, "only the holder acknowledges", "service/queue/share/acknowledge.go",
		" || spans[i].holder != c {", " {",
		"service/queue/share", "TestRuleS3OnlyTheHolderAcknowledges",
	},
	{
		sh + 4, "a new session asks the coordinator", "service/queue/share/grant.go",
		"b.checked > since && ", "fetch && ",
		"service/queue/share", "TestRuleS4LedgerFollowsTheGrant",
	},
	{
		sh + 5, "only frames below a round are taken out", "partition/shares.go",
		"e.Index <= f.sharesUpTo && ", "f.sharesUpTo > 0 && ",
		"partition", "TestRuleS5OnlyObsoleteFramesGo",
	},
	{
		sh + 5, "a round drops the ledgers that it does not name", "service/queue/share/frame.go",
		"return !named[id] })", "return false })",
		"service/queue/share", "TestRuleS5RoundPutsAnyReplicaRight",
	},
	{
		sh + 6, "a rejected record stays in the ledger until its letter is written", "service/queue/share/dead_letters.go",
		"		if err != nil {\n			b.mu.Lock()\n			b.stalled = true\n", "		if err != nil {\n			b.mu.Lock()\n			b.settle(dead[0].first, dead[0].last)\n			b.publish()\n",
		"service/queue/share", "TestRuleS6RecordWaitsForItsLetter",
	},
}

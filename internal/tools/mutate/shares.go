package main

// ofShares holds the patches that disable the rules in docs/design/share.md, in the order of the rules.
var ofShares = []removal{
	{
		sh + 1, "the folder is marked before a frame is stored", "partition",
		"!s.sharesEnabled.Load() && slices", "s.sharesEnabled.Load() && slices",
		"partition", "TestRuleS1FolderIsMarkedBeforeAFrame",
	},
	{
		sh + 1, "the folder is marked before a checkpoint is installed", "partition:Restore",
		"if len(c.shares) > 0 {", "if len(c.shares) < 0 {",
		"partition", "TestRuleS1SharesTravelInCheckpoints",
	},
	{
		sh + 1, "a checkpoint carries the ledgers", "partition",
		"c.shares = p.o.Shares.Snapshot()", "_ = p.o.Shares.Snapshot()",
		"partition", "TestRuleS1SharesTravelInCheckpoints",
	},
	{
		sh + 2, "records wait for the commit of their acquisition", "service/queue/share",
		"a.Wait = b.flush().wait", "b.flush()\na.Wait = (*commit)(nil).wait",
		"service/queue/share", "TestRuleS2NothingCountsBeforeItsCommit",
	},
	{
		sh + 2, "an acknowledgement that changes nothing waits for the frames before it", "service/queue/share",
		"b.publish()\ncommit, ledger := l.latest(), b.ledger", "commit, ledger := b.publish(), b.ledger",
		"service/queue/share", "TestRuleS2NothingCountsBeforeItsCommit",
	},
	{
		sh + 2, "the books are made anew after a frame has failed", "service/queue/share",
		"l.end()\nl.s.tasks.Go(l.recover)", "",
		"service/queue/share", "TestRuleS2BooksAreMadeAnew",
	},
	{
		sh + 3, "only the holder acknowledges", "service/queue/share",
		"|| spans[i].holder != c {", "{",
		"service/queue/share", "TestRuleS3OnlyTheHolderAcknowledges",
	},
	{
		sh + 4, "a new session asks the coordinator", "service/queue/share",
		"b.checked > since &&", "fetch &&",
		"service/queue/share", "TestRuleS4LedgerFollowsTheGrant",
	},
	{
		sh + 5, "only frames below a round are taken out", "partition",
		"e.Index <= f.sharesUpTo &&", "f.sharesUpTo > 0 &&",
		"partition", "TestRuleS5OnlyObsoleteFramesGo",
	},
	{
		sh + 5, "a round drops the ledgers that it does not name", "service/queue/share",
		"return !named[id] })", "return false })",
		"service/queue/share", "TestRuleS5RoundPutsAnyReplicaRight",
	},
	{
		sh + 6, "a rejected record stays in the ledger until its letter is written", "service/queue/share",
		"if err != nil {\nb.mu.Lock()\nb.stalled = true", "if err != nil {\nb.mu.Lock()\nb.settle(dead[0].first, dead[0].last)\nb.publish()",
		"service/queue/share", "TestRuleS6RecordWaitsForItsLetter",
	},
}

package main

// ofDisks holds the patches that disable the handling of full followers and of truncated files.
var ofDisks = []removal{
	{
		12, "a file that has lost its end is not written", "segment",
		"err = s.checkSize(size)", "_ = size",
		"segment", "TestRule12TruncatedFileIsNotExtended",
	},
	{
		14, "a full follower stores a backlog that blocks its group", "cluster/upkeep",
		"l.p.Reserve().Admit(l.backlog)", "",
		"cluster", "TestRule14FullFollowerUnblocksCommands",
	},
	{
		14, "a backlog is stored only if it fits", "cluster/upkeep",
		"l.backlog.Bytes > spaceBytes", "false",
		"cluster", "TestRule14BacklogMustFit",
	},
	{
		14, "a leader resends as soon as the follower has space", "partition",
		"case <-f.ready:", "",
		"cluster", "TestRule14BacklogMustFit",
	},
	{
		sl + 6, "a replica checks the sizes of its files when it wakes", "partition",
		"return s.log.CheckSizes()", "return nil",
		"cluster", "TestRuleL6WakeFindsTruncatedSegments",
	},
	{
		sl + 6, "a leader sleeps without a full follower", "partition",
		"return f != nil && f.full.Load()", "return f != nil && false",
		"cluster", "TestRuleL6GroupSleepsWithoutAFullFollower",
	},
	{
		sl + 6, "a full follower wakes when it has space", "cluster/sleep",
		"!at.IsInSync(r.Self) && s.disk.FoundFull()", "!at.IsInSync(r.Self)",
		"cluster", "TestRuleL6GroupSleepsWithoutAFullFollower",
	},
}

package main

// ofEarlySends holds the patches that disable the rule for entries that a leader sends before its sync.
var ofEarlySends = []removal{
	{
		26, "an early response counts only after the leader's sync", "cluster/transport/early.go",
		"\trequested := a.future != nil\n",
		"\trequested := a.future != nil\n\tp.t.follower.matched(a.part.term, a.end())\n",
		"cluster/transport", "TestRule26EarlyResponseWaitsForTheLeader",
	},
	{
		26, "an early response covers only its own entries", "cluster/transport/early.go",
		"\tif len(q.Entries) > n {", "\tif false {",
		"cluster/transport", "TestRule26EarlyResponseCoversOnlyItsEntries",
	},
	{
		26, "entries that were sent are not reported as rejected", "partition/logstore.go",
		"\tif errors.Is(err, segment.ErrFailed) ||", "\tif false ||",
		"partition", "TestRule26SentEntriesAreNotReportedAsRejected",
	},
}

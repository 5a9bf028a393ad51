package main

// ofWitnesses holds the patches that disable the rule which docs/design/cluster.md explains.
var ofWitnesses = []removal{
	{
		28, "a disk that lacks a mark is an older copy", "cluster/witness",
		"s.Disk != w.incarnation || !w.history.Lacks(s.Mark)", "true",
		"integration/simulation", "TestMistakeRolledBackDiskDoesNotVote",
	},
	{
		28, "the replicas of an older copy are unclean", "cluster",
		"if err := n.store.DistrustReplicas(); err != nil {", "if err := error(nil); err != nil {",
		"integration/simulation", "TestMistakeDiskRolledBackTwice",
	},
	{
		28, "the sides of a fork refuse each other", "cluster/witness",
		"t.found = findFork(w.history.Seen, t.Others)", "",
		"integration/simulation", "TestMistakeUnwitnessedCopyErasesNothing",
	},
	{
		28, "committed entries that the leader lacks wait for an operator", "cluster/repair",
		"errors.Is(rp.Replicas.ErrOf(r), partition.ErrOverruled)", "false",
		"integration/simulation", "TestRule28CommittedEntriesWaitForAnOperator",
	},
	{
		28, "a second cluster stops", "cluster/witness",
		"w.history.Claim = datadir.Claim{Broker: peer, Cluster: cluster}", "",
		"integration/simulation", "TestMistakeSecondClusterStopsWhenItIsFound",
	},
}

package main

// ofObjectStore holds the patches that disable the rules in docs/design/object-store.md, in the order of the rules.
var ofObjectStore = []removal{
	{
		ti + 4, "the sweep keeps referenced objects", "remote/sweep.go",
		"if referenced[o.Name] || ", "if ",
		"remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "the sweep keeps young objects", "remote/sweep.go",
		"now.Sub(o.Modified) < Grace {", "now.Sub(o.Modified) < 0 {",
		"remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "ages are measured with the store's clock", "remote/marker.go",
		"	return m.renewed, err", "	_ = m\n	return time.Now(), err",
		"remote", "TestRuleT4AgesUseTheClockOfTheStore",
	},
	{
		ti + 4, "incomplete references delete nothing", "remote/sweep.go",
		"referenced[name] = true }); err != nil {", "referenced[name] = true }); false {",
		"remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "a sweep that would keep no backup deletes nothing", "remote/sweep.go",
		"found && !kept {", "found && !kept && false {",
		"remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "a deposed controller stops deleting", "remote/sweep.go",
		"s.Confirm(ctx); err != nil {", "s.Confirm(ctx); false {",
		"remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "tiered objects stay unless the partitions were asked", "remote/sweep.go",
		"	if !partitions {", "	if !partitions && false {",
		"keeper", "TestRuleT4TieredObjectsStayUnlessThePartitionsWereAsked",
	},
	{
		ti + 4, "a list of manifests counts only with the marker", "backup/catalog.go",
		"s.store.CheckMarker(ctx); err != nil {", "s.store.CheckMarker(ctx); false {",
		"backup", "TestRuleT4BackupsOfAnotherClusterAreKept",
	},
	{
		ti + 4, "a partition without a leader stops the sweep", "keeper/objects.go",
		`return fmt.Errorf("partition %s:%d has no leader", t.Name, p.ID)`, "continue",
		"keeper", "TestRuleT4SweepNeedsTheControllerAndEveryPartition",
	},
	{
		ti + 4, "the objects of partitions are referenced", "keeper/objects.go",
		"				keep(name)", "				_ = name",
		"keeper", "TestRuleT4SweepKeepsTheObjectsOfPartitions",
	},
	{
		ti + 4, "only a confirmed leader lists its objects", "keeper/objects.go",
		"partition.VerifyLeaders(ctx, replicas)", "[]error{ctx.Err()}",
		"keeper", "TestRuleT4OnlyAConfirmedLeaderListsObjects",
	},
	{
		ti + 5, "a write needs the marker", "remote/marker.go",
		"	if valid {", "	if valid || true {",
		"remote", "TestRuleT5WritesNeedTheMarker",
	},
	{
		ti + 5, "a directory checks the marker before every write", "remote/directory.go",
		"if name != MarkerName(cluster) {", "if false {",
		"remote", "TestRuleT5UnmountedDirectoryTakesNoUpload",
	},
	{
		ti + 5, "the marker is created only once", "keeper/marker.go",
		"err != nil || k.claimed() {", "err != nil {",
		"keeper", "TestRuleT5MarkerIsCreatedOnlyOnce",
	},
	{
		ti + 5, "the objects of other clusters are only read", "remote/marker.go",
		`if !strings.HasPrefix(name, c.ClusterID()+"/") {`, "if false {",
		"remote", "TestRuleT5OtherClustersAreOnlyRead",
	},
	{
		ti + 5, "a running cluster is not taken over", "remote/marker.go",
		"o.found && age < TakeOverAfter {", "false {",
		"remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "a cluster that was taken over changes nothing", "remote/marker.go",
		"	case len(m.takenBy) > 0:", "	case false:",
		"remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "objects with two running owners are not deleted", "remote/marker.go",
		"		if sole {", "		if sole || true {",
		"remote", "TestRuleT5OnlyOneRunningClusterOwnsTheObjects",
	},
	{
		ti + 6, "every call has a deadline", "remote/client.go",
		"	k.timeout = c.o.Timeout() + extra", "	k.timeout = 1000 * time.Hour",
		"remote", "TestRuleT6EveryCallHasADeadline|TestRuleT6HungFileSystemEndsCalls",
	},
}

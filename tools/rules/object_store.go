package main

// ofObjectStore holds the patches that disable the rules in docs/design/object-store.md, in the order of the rules.
var ofObjectStore = []removal{
	{
		ti + 4, "the sweep keeps referenced objects", "remote/sweep.go",
		"return s.referenced[o.Name] || ", "return ",
		"remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "the sweep keeps young objects", "remote/sweep.go",
		"now.Sub(o.Modified) < Grace", "now.Sub(o.Modified) < 0",
		"remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "ages are measured with the store's clock", "remote/marker.go",
		"	return m.renewed, err", "	_ = m\n	return time.Now(), err",
		"remote", "TestRuleT4AgesUseTheClockOfTheStore",
	},
	{
		ti + 4, "incomplete references delete nothing", "remote/sweep.go",
		"s.clusters, s.keep); err != nil {", "s.clusters, s.keep); false {",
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
		ti + 4, "a locked manifest keeps its objects", "remote/sweep.go",
		"s.Spared != nil {", "false {",
		"remote", "TestLockedBucketIsSwept",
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
		"err != nil || k.marked() {", "err != nil {",
		"keeper", "TestRuleT5MarkerIsCreatedOnlyOnce",
	},
	{
		ti + 5, "the objects of other clusters are only read", "remote/marker.go",
		`if !strings.HasPrefix(name, c.ClusterID()+"/") {`, "if false {",
		"remote", "TestRuleT5OtherClustersAreOnlyRead",
	},
	{
		ti + 5, "a running cluster is not taken over", "remote/owner.go",
		"m.found && age < TakeOverAfter {", "false {",
		"remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "a cluster that was taken over changes nothing", "remote/marker.go",
		"	case len(m.takenBy) > 0:", "	case false:",
		"remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "objects with two running owners are not deleted", "remote/owner.go",
		"if sole && ", "if (sole || true) && ",
		"remote", "TestRuleT5OnlyOneRunningClusterOwnsTheObjects",
	},
	{
		ti + 5, "an unrelated cluster is not taken over", "keeper/owner.go",
		" && k.o.Backups.RestoredFrom(cluster) {", " {",
		"keeper", "TestRuleT5ClusterOwnsOnlyWhatItHasReplaced",
	},
	{
		ti + 5, "a former ID that is still in use is not inherited", "remote/owner.go",
		"m.renewed.After(recovery.Modified)", "recovery.Size < 0",
		"remote", "TestRuleT5FormerIDIsInheritedOnlyIfItStaysUnused",
	},
	{
		ti + 6, "every call has a deadline", "remote/client.go",
		"	k.timeout = c.o.Timeout() + extra", "	k.timeout = 1000 * time.Hour",
		"remote", "TestRuleT6EveryCallHasADeadline|TestRuleT6HungFileSystemEndsCalls",
	},
	{
		ti + 12, "the sweep keeps claimed objects", "remote/sweep.go",
		"s.claimed[o.Name] || ", "",
		"remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "a claim shrinks only if the partitions were asked", "remote/claimant.go",
		" || !s.knowsForeign {", " {",
		"remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "a deposed controller deletes no claim", "remote/claimant.go",
		"s.confirmOwner(ctx); err != nil {", "s.confirmOwner(ctx); false {",
		"remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "an unreadable claim stops the sweep", "remote/claim_format.go",
		"decodeClaim(b); err != nil {", "decodeClaim(b); false {",
		"remote", "TestRuleT12UnreadableClaimStopsTheSweep",
	},
	{
		ti + 12, "a restore looks for its manifest after it has claimed", "remote/claimant.go",
		"\t_, err = Stat(ctx, c, backup)\n", "",
		"remote", "TestRuleT12RestoreDuringASweep",
	},
	{
		ti + 12, "the restore of a topic claims the offsets log", "backup/claims.go",
		"internal.objects(false)", "map[string]bool{}",
		"backup", "TestRuleT12RestoreOfATopicClaimsTheOffsetsLog",
	},
	{
		ti + 12, "a restore claims its objects", "backup/claims.go",
		"\tif p.request.DryRun {", "\tif true {",
		"backup", "TestRuleT12RestoredClusterKeepsItsRecords",
	},
	{
		ti + 16, "a copy of the cluster stops the sweep", "keeper/copies.go",
		"return nil, errCopied", "return nil, nil",
		"keeper", "TestRuleT16CopiesOfAClusterDeleteNothing",
	},
}

package main

// ofObjectStore holds the patches that disable the rules in docs/design/object-store.md, in the order of the rules.
var ofObjectStore = []removal{
	{
		ti + 4, "the sweep keeps referenced objects", "segment/remote",
		"return s.referenced[o.Name] ||", "return",
		"segment/remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "the sweep keeps young objects", "segment/remote",
		"now.Sub(o.Modified) < Grace", "now.Sub(o.Modified) < 0",
		"segment/remote", "TestRuleT4SweepKeepsReferencedAndYoungObjects",
	},
	{
		ti + 4, "ages are measured with the store's clock", "segment/remote",
		"return m.renewed, err", "_ = m\nreturn time.Now(), err",
		"segment/remote", "TestRuleT4AgesUseTheClockOfTheStore",
	},
	{
		ti + 4, "incomplete references delete nothing", "segment/remote",
		"s.clusters, s.keep); err != nil {", "s.clusters, s.keep); false {",
		"segment/remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "a sweep that would keep no backup deletes nothing", "segment/remote",
		"case !kept:", "case !kept && false:",
		"segment/remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "a sweep that would not keep the newest backup deletes nothing", "segment/remote",
		"case !s.needed(newest):", "case false:",
		"segment/remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "a deposed controller stops deleting", "segment/remote",
		"s.Confirm(ctx); err != nil {", "s.Confirm(ctx); false {",
		"segment/remote", "TestRuleT4NothingIsDeletedInDoubt",
	},
	{
		ti + 4, "tiered objects stay unless the partitions were asked", "segment/remote",
		"if !partitions {", "if !partitions && false {",
		"service/storemaint", "TestRuleT4TieredObjectsStayUnlessThePartitionsWereAsked",
	},
	{
		ti + 4, "a list of manifests counts only with the marker", "service/backup:Referenced",
		"c.env.store.CheckMarker(ctx); err != nil {", "c.env.store.CheckMarker(ctx); false {",
		"service/backup", "TestRuleT4BackupsOfAnotherClusterAreKept",
	},
	{
		ti + 4, "a partition without a leader stops the sweep", "service/storemaint",
		"return fmt.Errorf(\"partition %s:%d has no leader\", t.Name, p.ID)", "continue",
		"service/storemaint", "TestRuleT4SweepNeedsTheControllerAndEveryPartition",
	},
	{
		ti + 4, "the objects of partitions are referenced", "service/storemaint",
		"keep(name)", "_ = name",
		"service/storemaint", "TestRuleT4SweepKeepsTheObjectsOfPartitions",
	},
	{
		ti + 4, "only a confirmed leader lists its objects", "service/storemaint",
		"partition.VerifyLeaders(ctx, replicas)", "[]error{ctx.Err()}",
		"service/storemaint", "TestRuleT4OnlyAConfirmedLeaderListsObjects",
	},
	{
		ti + 4, "a locked manifest keeps its objects", "segment/remote",
		"s.Spared != nil {", "false {",
		"segment/remote", "TestLockedBucketIsSwept",
	},
	{
		ti + 5, "a write needs the marker", "segment/remote",
		"until != nil && time.Now().Before(*until) {", "until != nil || true {",
		"segment/remote", "TestRuleT5WritesNeedTheMarker",
	},
	{
		ti + 5, "a directory checks the marker before every write", "segment/remote",
		"if name != MarkerName(cluster) {", "if false {",
		"segment/remote", "TestRuleT5UnmountedDirectoryTakesNoUpload",
	},
	{
		ti + 5, "the marker is created only once", "service/storemaint",
		"err != nil || k.marked() {", "err != nil {",
		"service/storemaint", "TestRuleT5MarkerIsCreatedOnlyOnce",
	},
	{
		ti + 5, "the objects of other clusters are only read", "segment/remote",
		"if !strings.HasPrefix(name, c.ClusterID()+\"/\") {", "if false {",
		"segment/remote", "TestRuleT5OtherClustersAreOnlyRead",
	},
	{
		ti + 5, "a running cluster is not taken over", "segment/remote",
		"m.found && age < TakeOverAfter {", "false {",
		"segment/remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "a cluster that was taken over changes nothing", "segment/remote",
		"case len(m.takenBy) > 0:", "case false:",
		"segment/remote", "TestRuleT5TakeOverWaitsForAnHourOfSilence",
	},
	{
		ti + 5, "objects with two running owners are not deleted", "segment/remote",
		"if sole &&", "if (sole || true) &&",
		"segment/remote", "TestRuleT5OnlyOneRunningClusterOwnsTheObjects",
	},
	{
		ti + 5, "an unrelated cluster is not taken over", "service/storemaint",
		"|| k.o.Backups.RestoredFrom(cluster) {", "|| true {",
		"service/storemaint", "TestRuleT5ClusterOwnsOnlyWhatItHasReplaced",
	},
	{
		ti + 5, "a former ID that is still in use is not inherited", "segment/remote",
		"m.renewed.After(recovery.Modified)", "recovery.Size < 0",
		"segment/remote", "TestRuleT5FormerIDIsInheritedOnlyIfItStaysUnused",
	},
	{
		ti + 6, "every call has a deadline", "segment/remote",
		"k.timeout = c.o.Timeout() + extra", "k.timeout = 1000 * time.Hour",
		"segment/remote", "TestRuleT6EveryCallHasADeadline|TestRuleT6HungFileSystemEndsCalls",
	},
	{
		ti + 12, "the sweep keeps claimed objects", "segment/remote",
		"s.claimed[o.Name] ||", "",
		"segment/remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "a claim shrinks only if the partitions were asked", "segment/remote",
		"|| !s.knowsForeign {", "{",
		"segment/remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "a deposed controller deletes no claim", "segment/remote:replaceClaims",
		"s.confirmOwner(ctx); err != nil {", "s.confirmOwner(ctx); false {",
		"segment/remote", "TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased",
	},
	{
		ti + 12, "an unreadable claim stops the sweep", "segment/remote",
		"decodeClaim(b); err != nil {", "decodeClaim(b); false {",
		"segment/remote", "TestRuleT12UnreadableClaimStopsTheSweep",
	},
	{
		ti + 12, "a restore looks for its manifest after it has claimed", "segment/remote",
		"_, err = Stat(ctx, c, backup)", "",
		"segment/remote", "TestRuleT12RestoreDuringASweep",
	},
	{
		ti + 12, "the restore of a topic claims the offsets log", "service/backup",
		"p.groupLogs.objects(false)", "map[string]bool{}",
		"service/backup", "TestRuleT12RestoreOfATopicClaimsTheOffsetsLog",
	},
	{
		ti + 12, "a restore claims its objects", "service/backup",
		"if p.request.DryRun {", "if true {",
		"service/backup", "TestRuleT12RestoredClusterKeepsItsRecords",
	},
	{
		ti + 16, "a copy of the cluster stops the sweep", "service/storemaint",
		"return nil, errCopied", "return nil, nil",
		"service/storemaint", "TestRuleT16CopiesOfAClusterDeleteNothing",
	},
}

package main

// The steps of a backup that follow the start of the pause, as service/backup/create.go has them.
const (
	stepsInThePause = `	a.step(ctx, markTimeout, stepRequest{Step: stepMark})
	a.step(ctx, markTimeout, stepRequest{Step: stepMarkInternal})
	if a.image, err = a.latestImage(ctx); err != nil {
		return err
	}
	a.step(ctx, markTimeout, stepRequest{Step: stepLast, Version: a.image.Version})
	if err := a.noteSchemasLast(ctx); err != nil {
		return err
	}
`
	resumeStep = "	a.step(ctx, markTimeout, stepRequest{Step: stepResume})\n"
)

// ofBackups holds the patches that disable the rules in docs/design/backup.md, in the order of the rules.
var ofBackups = []removal{
	{
		ti + 8, "a log is backed up beyond its mark", "service/backup",
		"if l.hold != nil && !l.internal {", "if false {",
		"service/backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "group offsets end at their mark", "service/backup",
		"if l.hold != nil && !l.internal {", "if l.hold != nil {",
		"service/backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "commands after the mark are dropped", "partition",
		"e.Index > w.source.Mark ||", "",
		"service/backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "share groups end at the mark", "partition",
		"case cmdShares, cmdLogStart,", "case cmdLogStart,",
		"service/backup", "TestRuleT8ShareGroupsEndAtTheMark",
	},
	{
		ti + 8, "the image is taken after the marks", "service/backup",
		"a.step(ctx, markTimeout, stepRequest{Step: stepLast,",
		"a.image = img\na.step(ctx, markTimeout, stepRequest{Step: stepLast,",
		"service/backup", "TestRuleT8NewQueuesAreIncluded",
	},
	{
		ti + 8, "a queue's settings after the mark are kept", "service/queue/ledger",
		"if len(settings) == 0 {", "if true {",
		"service/backup", "TestRuleT8SettingsAfterTheMarkAreKept",
	},
	{
		ti + 8, "group offsets without a mark do not count as empty", "service/backup",
		"l.hold != nil && !l.marked {", "false {",
		"service/backup", "TestRuleT8FirstGroupOffsetsAreIncluded",
	},
	{
		ti + 8, "a restored drill is consistent only with two marks", "service/backup",
		"if l.hold != nil && !l.internal {", "if false {",
		"integration/simulation", "TestRulesT8AndT9SlowLinks",
	},
	{
		ti + 9, "a restored drill is consistent only with the pause", "service/backup",
		stepsInThePause + resumeStep, resumeStep + stepsInThePause,
		"integration/simulation", "TestRulesT8AndT9SlowLinks",
	},
	{
		ti + 9, "transactions wait during the marks", "service/coordinator/txn",
		"opened := g.opened", "var opened chan struct{}",
		"service/coordinator/txn", "TestRuleT9PauseHoldsAppendsBack",
	},
	{
		ti + 9, "marks do not count if a transaction was decided", "service/coordinator/txn",
		"return l.log.HighWatermark() != l.end }", "return false }",
		"service/backup", "TestRuleT9MarksAreTakenAgainAfterADecision",
	},
	{
		ti + 9, "a restore completes committed transactions", "partition",
		"&& w.source.Commits(t.producerID)", "&& false",
		"service/backup", "TestRuleT9TransactionsAreRestoredWholeOrNotAtAll",
	},
	{
		ti + 10, "a restore checks its objects first", "service/backup",
		"case err != nil || len(lost) == 0:", "case true:",
		"service/backup", "TestRuleT10RestoreChecksItsObjectsFirst",
	},
	{
		ti + 10, "replica IDs skip ahead", "service/backup",
		"plan.image.NextReplicaID + skipReplicaIDs", "0",
		"service/backup", "TestRuleT10RestoredClusterUsesNewIDs",
	},
	{
		ti + 10, "producer IDs skip ahead", "service/backup",
		"p.image.NextProducerID + skipProducerIDs", "p.image.NextProducerID",
		"service/backup", "TestRuleT9TransactionsAreRestoredWholeOrNotAtAll",
	},
	{
		ti + 10, "a restored replica waits for its log", "cluster/sleep",
		"case s.awaitsRestore(img, r):", "case false:",
		"service/backup", "TestRuleT10RestoreWaitsForItsLogs",
	},
	{
		ti + 13, "a backup confirms its uploads", "service/backup",
		"return a.confirmUploads(ctx)", "return nil",
		"service/backup", "TestRuleT13UploadsMustBeInTheControllersStore",
	},
	{
		ti + 13, "a backup confirms its tiered objects", "service/backup",
		"return lost, context.Cause(ctx)", "return nil, context.Cause(ctx)",
		"service/backup", "TestRuleT13LostTieredObjectsAreReportedUntilRepaired",
	},
	{
		ti + 14, "a longer log is compared with the earlier backup", "service/backup",
		"|| endsAlike(hold, earlier))", "|| true)",
		"service/backup", "TestRuleT14BackupHasOneHistory",
	},
	{
		ti + 14, "a log with the same indexes is compared too", "service/backup",
		"|| r.Fingerprints[n] == earlier.fingerprint()", "|| true",
		"service/backup", "TestRuleT14BackupHasOneHistory",
	},
	{
		ti + 15, "a hold suspends retention", "config",
		"t.suspendCleanup(kind)", "",
		"service/backup", "TestNothingExpiresInARestoredClusterUntilItIsResumed",
	},
	{
		ti + 15, "a hold suspends TTLs", "service/queue/leader",
		"if !limits.OnHold || m.time > limits.Restored {", "if true {",
		"service/backup", "TestNothingExpiresInARestoredClusterUntilItIsResumed",
	},
	{
		ti + 15, "a copy of a queue sends nothing", "service/queue/leader:publishDeadLetters",
		"if limits.NoRepublish {", "if false {",
		"service/backup", "TestCopyOfAQueueSendsNothing",
	},
	{
		ti + 15, "topics keep the values that they inherited", "service/backup",
		"im.keepDefaults(configs)", "",
		"service/backup", "TestRestoreKeepsTheEffectiveSettings",
	},
	{
		ti + 15, "a copy gets the original's ACLs", "service/backup",
		"if !present[rule] {", "if false {",
		"service/backup", "TestRestoreWidensNoAccess",
	},
	{
		ti + 15, "consumers wait for restored offsets", "service/coordinator/group",
		"|| img.AwaitsOffsets(name, a.Offset >= 0)", "",
		"service/backup", "TestDeletedTopicComesBackWithItsOffsets",
	},
	{
		ti + 15, "a lower length limit is suspended", "service/backup",
		"case drops || im.renamed", "case (drops && false) || im.renamed",
		"service/backup", "TestRestoredQueueSurvivesALowerLimit",
	},
	{
		ti + 17, "a restored cluster rewinds its groups", "service/backup",
		"p.offsets = p.request.AllowPartial", "",
		"service/backup", "TestRuleT17NoGroupIsAheadOfItsRestoredLog",
	},
	{
		ti + 17, "a lost end of a log rewinds its groups", "service/backup",
		"open.End = &next", "",
		"service/backup", "TestRuleT17NoGroupIsAheadOfItsRestoredLog",
	},
	{
		ti + 18, "new records prevent a cancellation", "service/backup",
		"p.HighWatermark() - max(end, 0)", "0 * end",
		"service/backup", "TestRuleT18CancellingDeletesNoNewRecord",
	},
	{
		ti + 18, "a partition without a leader may have new records", "service/backup",
		"2*waiting[p.ID] >= len(p.Replicas)", "true",
		"service/backup", "TestRuleT18CancellingDeletesNoNewRecord",
	},
	{
		ti + 20, "a team in use gets no revoked permission", "service/backup",
		"img.IsVacant(r.VHost)", "true",
		"service/backup", "TestRuleT20TeamInUseGetsOnlyWhatItLacks",
	},
	{
		ti + 19, "no backup is deleted during a restore", "service/backup:Exclusive",
		"if img.Restore.Running() {", "if img == nil {",
		"service/backup", "TestRuleT19DeletionHarmsNothingElse",
	},
	{
		ti + 19, "only its owner deletes a backup", "segment/remote",
		"!slices.Contains(owned, ClusterOf(name))", "owned == nil",
		"service/backup", "TestRuleT19DeletionHarmsNothingElse",
	},
}

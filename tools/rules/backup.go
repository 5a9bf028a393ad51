package main

// The steps of a backup that follow the start of the pause, as backup/create.go has them.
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
		ti + 8, "a log is backed up beyond its mark", "backup/session.go",
		"		if l.hold != nil && !l.internal {", "		if false {",
		"backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "group offsets end at their mark", "backup/session.go",
		"		if l.hold != nil && !l.internal {", "		if l.hold != nil {",
		"backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "commands after the mark are dropped", "partition/restore.go",
		"e.Index > w.source.Mark || ", "",
		"backup", "TestRuleT8ConsumptionEndsBeforeTheRecords",
	},
	{
		ti + 8, "share groups end at the mark", "partition/restore.go",
		"	case cmdShares, cmdLogStart,", "	case cmdLogStart,",
		"backup", "TestRuleT8ShareGroupsEndAtTheMark",
	},
	{
		ti + 8, "the image is taken after the marks", "backup/create.go",
		"	a.step(ctx, markTimeout, stepRequest{Step: stepLast,",
		"	a.image = img\n	a.step(ctx, markTimeout, stepRequest{Step: stepLast,",
		"backup", "TestRuleT8NewQueuesAreIncluded",
	},
	{
		ti + 8, "a queue's settings after the mark are kept", "queue/ledger/rewind.go",
		"	if len(settings) == 0 {", "	if true {",
		"backup", "TestRuleT8SettingsAfterTheMarkAreKept",
	},
	{
		ti + 8, "group offsets without a mark do not count as empty", "backup/session.go",
		"l.hold != nil && !l.marked {", "false {",
		"backup", "TestRuleT8FirstGroupOffsetsAreIncluded",
	},
	{
		ti + 8, "a restored drill is consistent only with two marks", "backup/session.go",
		"		if l.hold != nil && !l.internal {", "		if false {",
		"integration/simulation", "TestRulesT8AndT9SlowLinks",
	},
	{
		ti + 9, "a restored drill is consistent only with the pause", "backup/create.go",
		stepsInThePause + resumeStep, resumeStep + stepsInThePause,
		"integration/simulation", "TestRulesT8AndT9SlowLinks",
	},
	{
		ti + 9, "transactions wait during the marks", "coordinator/txn/pause.go",
		"		opened := g.opened\n", "		var opened chan struct{}\n",
		"coordinator/txn", "TestRuleT9PauseHoldsAppendsBack",
	},
	{
		ti + 9, "marks do not count if a transaction was decided", "coordinator/txn/pause.go",
		"return l.log.HighWatermark() != l.end }", "return false }",
		"backup", "TestRuleT9MarksAreTakenAgainAfterADecision",
	},
	{
		ti + 9, "a restore completes committed transactions", "partition/restore.go",
		" && w.source.Commits(t.producerID)", " && false",
		"backup", "TestRuleT9TransactionsAreRestoredWholeOrNotAtAll",
	},
	{
		ti + 10, "a restore checks its objects first", "backup/restore_check.go",
		"	case err != nil || len(lost) == 0:", "	case true:",
		"backup", "TestRuleT10RestoreChecksItsObjectsFirst",
	},
	{
		ti + 10, "replica IDs skip ahead", "backup/restore_plan.go",
		"plan.image.NextReplicaID + skipReplicaIDs", "0",
		"backup", "TestRuleT10RestoredClusterUsesNewIDs",
	},
	{
		ti + 10, "producer IDs skip ahead", "backup/restore_plan.go",
		"p.image.NextProducerID + skipProducerIDs", "p.image.NextProducerID",
		"backup", "TestRuleT9TransactionsAreRestoredWholeOrNotAtAll",
	},
	{
		ti + 10, "a restored replica waits for its log", "cluster/sleep.go",
		"	case s.node.awaitsRestore(s.node.replicas.seen, r):", "	case false:",
		"backup", "TestRuleT10RestoreWaitsForItsLogs",
	},
	{
		ti + 13, "a backup confirms its uploads", "backup/create.go",
		"	return a.confirmUploads(ctx)", "	return nil",
		"backup", "TestRuleT13UploadsMustBeInTheControllersStore",
	},
	{
		ti + 13, "a backup confirms its tiered objects", "backup/evidence.go",
		"	return lost, context.Cause(ctx)", "	return nil, context.Cause(ctx)",
		"backup", "TestRuleT13LostTieredObjectsAreReportedUntilRepaired",
	},
	{
		ti + 14, "a longer log is compared with the earlier backup", "backup/upload.go",
		"|| endsAlike(hold, earlier))", "|| true)",
		"backup", "TestRuleT14BackupHasOneHistory",
	},
	{
		ti + 14, "a log with the same indexes is compared too", "backup/session.go",
		"|| r.Fingerprints[n] == earlier.fingerprint()", "|| true",
		"backup", "TestRuleT14BackupHasOneHistory",
	},
	{
		ti + 15, "a hold suspends retention", "config/topic.go",
		"		t.suspendCleanup(kind)", "",
		"backup", "TestNothingExpiresInARestoredClusterUntilItIsResumed",
	},
	{
		ti + 15, "a hold suspends TTLs", "queue/leader/hold.go",
		"	if !limits.OnHold || m.time > limits.Restored {", "	if true {",
		"backup", "TestNothingExpiresInARestoredClusterUntilItIsResumed",
	},
	{
		ti + 15, "a copy of a queue sends nothing", "queue/leader/republish.go",
		"	if limits.NoRepublish {", "	if false {",
		"backup", "TestCopyOfAQueueSendsNothing",
	},
	{
		ti + 15, "topics keep the values that they inherited", "backup/import.go",
		"		im.keepDefaults(configs)", "",
		"backup", "TestRestoreKeepsTheEffectiveSettings",
	},
	{
		ti + 15, "a copy gets the original's ACLs", "backup/restore_access.go",
		"		if !present[rule] {", "		if false {",
		"backup", "TestRestoreWidensNoAccess",
	},
	{
		ti + 15, "consumers wait for restored offsets", "coordinator/group/offsets.go",
		" || img.AwaitsOffsets(name)", "",
		"backup", "TestDeletedTopicComesBackWithItsOffsets",
	},
}

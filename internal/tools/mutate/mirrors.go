package main

// ofMirrors holds the patches that disable the rules in docs/design/mirror.md and mirror-queues.md, in their order.
var ofMirrors = []removal{
	{
		mi + 1, "the log store checks the offset of a copied batch", "partition",
		"if misplaced(k, l.Data, *next) {", "if false && misplaced(k, l.Data, *next) {",
		"partition", "TestRuleM1BatchIsStoredOnlyAtItsOffset",
	},
	{
		mi + 1, "a copy is appended only in the leadership that fetched it", "partition",
		"inEpoch: w.epoch", "inEpoch: -1",
		"partition", "TestRuleM1CopierEndsWithItsLeadership",
	},
	{
		mi + 2, "the log decides who may write", "partition",
		"return s.phase != mirrorOpen || (link", "return (link",
		"partition", "TestRuleM2TheLogSaysWhoWrites",
	},
	{
		mi + 2, "no batch is accepted while the writer changes", "partition",
		"case m.writerChange != nil:", "case false:",
		"partition", "TestRuleM2NoClientsBatchFollowsTheClosing",
	},
	{
		mi + 2, "a mirror begins only in an empty log", "partition",
		"case w.role == roleBegin && m.applied.next > 0:", "case false:",
		"partition", "TestRuleM2MirrorNeverTakesOverClientsRecords",
	},
	{
		mi + 3, "each connection of the fetcher checks the cluster ID", "service/mirror/fetcher",
		"return resp, c.source.checkCluster(about)", "_ = about\nreturn resp, nil",
		"service/mirror/fetcher", "TestRuleM3EveryConnectionChecksTheCluster",
	},
	{
		mi + 3, "the fetcher checks the topic ID", "service/mirror/fetcher",
		"t.TopicID != st.sourceID:", "false:",
		"service/mirror/fetcher", "TestRuleM3TopicCreatedAgain",
	},
	{
		mi + 3, "the rounds check the cluster ID", "service/mirror",
		"case *resp.ClusterID != s.id:", "case false:",
		"service/mirror", "TestRuleM3RoundsRefuseAnotherCluster|TestRuleM3EveryConnectionOfRoundIsChecked",
	},
	{
		mi + 4, "the source is asked where the copied epoch ends", "service/mirror/fetcher",
		"case q.epochEnd >= 0 && (q.epochEnd < q.end || q.foundEpoch < q.epoch):", "case false:",
		"service/mirror/fetcher", "TestRuleM4SourceTruncates",
	},
	{
		mi + 4, "the last copied batch is compared", "service/mirror/fetcher",
		"q.offset = q.end - 1", "q.offset = q.end",
		"service/mirror/fetcher", "TestRuleM4AdoptedLogMustBeAPrefix|TestRuleM4LastBatchIsAlwaysCompared",
	},
	{
		mi + 5, "offsets that the source has deleted are recorded", "service/mirror/fetcher",
		"to.NoteLost(ctx, c.skipTo)", "",
		"service/mirror/fetcher", "TestRuleM5RetentionOvertakesTheCopy",
	},
	{
		mi + 5, "producers are forgotten after lost offsets", "partition:applyNote",
		"m.producers.forget()", "",
		"partition", "TestRuleM5LostOffsetsEndTransactions",
	},
	{
		mi + 6, "a copy that may have missed tombstones is marked", "service/mirror/fetcher",
		"to.NoteIncomplete(ctx)", "",
		"service/mirror/fetcher", "TestRuleM6MissedTombstones",
	},
	{
		mi + 6, "a marked partition is promoted only by force", "service/mirror",
		"at.MissedTombstones && !force", "false",
		"service/mirror", "TestRuleM6MarkedPartitionNeedsForce",
	},
	{
		mi + 6, "a former primary trusts no compaction in its absence", "service/mirror",
		"if topic.Opened || len(topic.Ends) > 0 {", "if false {",
		"service/mirror", "TestRuleM6FormerPrimaryTrustsNoCompactionInItsAbsence",
	},
	{
		mi + 7, "offsets wait for the records", "service/mirror",
		"case !at.Current:\nreturn fmt.Sprintf(\"%s can be fetched from the source\", partitionName(topic, partition))\ncase at.End < end:",
		"case false:",
		"service/mirror", "TestRuleM7OffsetsWaitForAllRecords",
	},
	{
		mi + 7, "offsets wait for open transactions", "service/mirror",
		"if txn.FirstOffset < end {", "if false {",
		"service/mirror", "TestRuleM7OffsetsWaitForOpenTransactions",
	},
	{
		mi + 8, "a copied offset has no leader epoch", "service/coordinator/group:mirroredRecords",
		"LeaderEpoch: -1,", "LeaderEpoch: 0,",
		"service/coordinator/group", "TestRuleM8MirroredOffsetsHaveNoLeaderEpoch",
	},
	{
		mi + 9, "a group with members is not changed", "service/coordinator/group",
		"l.members > 0 ||", "",
		"service/coordinator/group", "TestRuleM9GroupWithMembersIsNotSetBack",
	},
	{
		mi + 9, "a client's offset is not replaced", "service/coordinator/group",
		"case !have.Mirrored && !(t.Mirror.Adopted && t.Mirrored()):\nreturn nil, ErrMoved",
		"case !have.Mirrored && !(t.Mirror.Adopted && t.Mirrored()):",
		"service/coordinator/group", "TestRuleM9OffsetOfClientIsNotReplaced",
	},
	{
		mi + 9, "a share group's own position is not replaced", "service/coordinator/group",
		"return g.Hash != 0 || (altered && !isMirrored(grant))", "return altered && !isMirrored(grant)",
		"service/mirror", "TestRuleM9ShareGroupThatHasMovedIsNotSetBack",
	},
	{
		mi + 10, "a read beyond the end of a mirror waits", "partition",
		"r.Offset > res.HighWatermark && p.mirror.Mirrored()", "false",
		"partition", "TestRuleM10ReadBeyondTheEndOfAMirrorWaits",
	},
	{
		mi + 10, "OffsetFetch waits for the first round", "service/coordinator/group",
		"t.InFirstCopy(p.ID)", "false",
		"service/coordinator/group", "TestRuleM10OffsetFetchWaitsForFirstRound",
	},
	{
		mi + 11, "a promotion forgets the source's producers", "partition:apply",
		"s.phase = mirrorOpen\nm.producers.forget()", "s.phase = mirrorOpen",
		"partition", "TestRuleM11PromotionAbortsTransactionsAndForgetsProducers",
	},
	{
		mi + 11, "a promotion ends open transactions", "partition",
		"case w.role.changesWriter() && w.role != roleEnd && m.replica.writesPending():", "case false:",
		"partition", "TestRuleM11PromotionAbortsTransactionsAndForgetsProducers",
	},
	{
		mi + 11, "a new mirror skips producer IDs", "cluster/meta",
		"img.NextProducerID += c.SkipProducerBlocks * ProducerIDBlock", "",
		"cluster/meta", "TestRuleM11NewMirrorSkipsProducerIDs",
	},
	{
		mi + 12, "the source's defaults are copied too", "service/mirror",
		"if from.Value == nil ||",
		"if from.Value == nil || from.Source != kmsg.ConfigSourceDynamicTopicConfig ||",
		"service/mirror", "TestRuleM12EffectiveSettingsAreCopied",
	},
	{
		mi + 12, "a topic is not created without its settings", "service/mirror",
		"if settings[name] == nil {", "if false {",
		"service/mirror", "TestRuleM12TopicWithoutSettingsIsNotCopied",
	},
	{
		mi + 12, "a copy has no retention until its promotion", "cluster/metaclient",
		"if FollowsSourceRetention(md.Image(), t) {", "if false {",
		"service/mirror", "TestRuleM12CopyExpiresOnlyWithItsSource",
	},
	{
		mi + 13, "a mirror removes only its own ACLs", "service/mirror:planACLs",
		"case !owns(m, key):", "case false:",
		"service/mirror", "TestRuleM13OnlyCopiedACLsAreRemoved",
	},
	{
		mi + 13, "a reversal stops topics that have other records", "service/mirror",
		"stopped = divergence(t, ends[t.ID], progress)", "_ = divergence(t, ends[t.ID], progress)",
		"service/mirror", "TestRuleM13ReversalAfterFailoverKeepsOtherRecords",
	},
	{
		mi + 14, "credentials go only to the addresses in their file", "service/mirror",
		"return strings.EqualFold(a, address)", "return true",
		"service/mirror", "TestRuleM14CredentialsGoOnlyToAddressesOfTheirFile",
	},
	{
		mi + 14, "mirrors need their feature level", "cluster/meta",
		"img.NeedsMirrorLevel(), CheckMirrorName", "CheckMirrorName",
		"cluster/meta", "TestRuleM14MirrorsNeedTheirLevel",
	},
	{
		mi + 14, "creating a mirror needs ALTER on the cluster", "service/gateway:permitAdministrator",
		"a.authorize(alterCluster)", "a.authorize()",
		"server/admin", "TestRuleM14MirrorsNeedAlterOnCluster",
	},
	{
		mi + 15, "a reversal hands over the ACLs and definitions", "service/mirror",
		"; due <= done {", "; true {",
		"service/mirror", "TestRuleM15RevokedUserStaysRevoked",
	},
	{
		mi + 15, "the source does not control the ACLs of a promoted topic", "service/mirror",
		"s.moved = append(s.moved, t.Name)", "",
		"service/mirror", "TestRuleM15ACLsMoveWithTheirTopic",
	},
	{
		mi + 15, "nothing is copied back to its home", "service/mirror",
		"h.echoes[string(key)] = true", "_ = key",
		"service/mirror", "TestRuleM15NothingIsCopiedBackToItsHome",
	},
	{
		mi + 15, "the keys outlive their mirror", "service/mirror",
		"len(saved) == 0 ||", "true ||",
		"service/mirror", "TestRuleM15OwnershipOutlivesTheMirror",
	},
	{
		mi + 15, "a reversal checks for missed revocations", "service/mirror",
		"err != nil && src.balsa", "err != nil && false",
		"service/mirror", "TestRuleM15ReversalDoesNotUndoAMissedRevocation",
	},
	{
		mi + 15, "a user that only the standby has blocks a switch", "service/mirror",
		"p.leftOut = append(p.leftOut, revoked(\"User:\"+d.owner(), onlyHere))", "",
		"service/mirror", "TestRuleM15WhatOnlyTheStandbyPermitsBlocksASwitch",
	},
	{
		mi + 15, "a reversal compares the users that a failover has found", "service/mirror",
		"|| owns(m, here.content)", "",
		"service/mirror", "TestRuleM15FailoverDoesNotReturnAUserMadeInBothClusters",
	},
	{
		mi + 15, "secrets are compared", "service/mirror",
		"if digest != source.SigningDigests[user] {", "if digest == user {",
		"service/mirror", "TestRuleM15SecretsAreCompared",
	},
	{
		mi + 16, "a deleted copy is listed", "service/mirror",
		"&& !listed[name] && (t == nil", "&& false && (t == nil",
		"service/mirror", "TestRuleM16FailoverNamesDeletedCopies",
	},
	{
		mi + 16, "what a mirror lacks is stored", "service/mirror",
		"next.Known == m.Gaps.Known && slices.Equal(next.Entries, m.Gaps.Entries)", "true",
		"service/mirror", "TestRuleM16FailoverNamesGapsAfterRestart",
	},
	{
		mi + 16, "a promotion without something needs consent", "service/mirror",
		"if n.Blocks() &&", "if false &&",
		"service/mirror", "TestRuleM16PromotionNeedsGroupsAndACLs",
	},
	{
		mi + 16, "the list of groups counts only if all coordinators are online", "service/mirror",
		"case problem == nil:", "case true:",
		"service/mirror", "TestRuleM16OfflineCoordinatorIsNoticed",
	},
	{
		mi + 17, "a switch compares the log starts", "service/mirror",
		"at.Start > start", "false",
		"service/mirror", "TestRuleM17SwitchComparesTheStartsOfTheLogs",
	},
	{
		mi + 17, "a former primary keeps its older records", "service/mirror",
		"floors[p] = min(floors[p], start)", "floors[p] = 0",
		"service/mirror", "TestRuleM17FormerPrimaryFollowsOnlyLaterDeletions",
	},
	{
		mi + 17, "a former primary obeys its hold", "cluster/meta",
		"t.Mirror.Adopted && t.OnHold()", "false",
		"service/mirror", "TestRuleM17HoldProtectsBothClusters",
	},
	{
		mi + 18, "a blocked reversal is undone", "service/mirror",
		"case time.Since(w.blocked) >= patience:", "case patience < 0:",
		"service/mirror", "TestRuleM18BlockedReversalUndoesItself",
	},
	{
		mi + 19, "a weaker cluster starts no copy", "service/mirror",
		"case r.exposes:", "case false:",
		"service/mirror", "TestRuleM19WeakerClusterCopiesOnlyWithConsent",
	},
	{
		mi + 19, "wide ACLs need consent", "service/mirror",
		"case reach.admits(r, a):", "case reach != nil:",
		"service/mirror", "TestRuleM19MirrorOfSomeTopicsCopiesOnlyTheirACLs",
	},
	{
		mi + 20, "a failover closes the source", "service/mirror",
		"append(c.Own, fenceDue), false", "c.Own, false",
		"service/mirror", "TestRuleM20FailoverClosesTheSource",
	},
	{
		mi + 20, "a failover closes the source's queues", "service/gateway",
		"return refusal.IfClosed(img, t)", "return nil",
		"service/mirror", "TestRuleM20SourceWithOnlyQueuesIsClosed",
	},
	{
		mi + 21, "a mirror into a team copies no ACL that reaches beyond it", "service/mirror",
		"if !translatable {", "if false && !translatable {",
		"service/mirror", "TestRuleM21MirrorCreatesNothingOutsideItsTeam",
	},
	{
		mi + 22, "a standby ignores the commands that change records", "service/queue/ledger",
		"!(l.standby && d.c.ignoredByStandby())", "!(false && d.c.ignoredByStandby())",
		"service/queue/ledger", "TestRuleM22StandbyHasExactlyTheLastImage",
	},
	{
		mi + 22, "a planned switch waits for the last acknowledgements", "service/mirror",
		"digests[p] = wanted.Digest // if", "continue // if",
		"service/mirror", "TestPlannedSwitchMovesMessagesAndAcknowledgements",
	},
	{
		mi + 23, "a removal waits for the arrival", "service/mirror",
		"!led, held(t), wanted.Image == nil:", "!led, held == nil, wanted.Image == nil:",
		"service/mirror", "TestRuleM23MessageStaysUntilItsDeadLetterHasArrived",
	},
	{
		mi + 24, "only a confirmed leader offers its ledger", "service/mirror",
		"if err == nil && leaderships[i].Active() {", "if _ = err; true {",
		"integration/simulation", "TestRuleM24IsolatedLeaderOffersNoLedger",
	},
	{
		mi + 25, "a failover marks the records as delivered", "service/queue/ledger",
		"l.redeliveredBelow, l.admitBelow = l.end, l.end", "l.admitBelow = l.end",
		"service/queue/ledger", "TestRuleM25FailoverMarksAndAdmitsAllRecords",
	},
	{
		mi + 25, "a failover admits the records behind the image", "service/queue/ledger",
		"l.redeliveredBelow, l.admitBelow = l.end, l.end", "l.redeliveredBelow = l.end",
		"service/queue/ledger", "TestRuleM25FailoverMarksAndAdmitsAllRecords",
	},
}

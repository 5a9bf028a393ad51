package main

// ofTiering holds the patches that disable the rules in docs/design/tiered.md, in the order of the rules.
var ofTiering = []removal{
	{
		ti + 1, "the active segment is not uploaded", "partition",
		"for len(segments) > 0 && segments[0].NextOffset <= u.from {",
		"segments = append(segments, segment.Segment{})\nfor len(segments) > 0 && segments[0].NextOffset <= u.from {",
		"partition", "TestRuleT1OnlyClosedAndStableSegmentsAreUploaded",
	},
	{
		ti + 1, "an open transaction is not uploaded", "partition",
		"|| segments[0].NextOffset > t.replica.LastStableOffset() {", "{",
		"partition", "TestRuleT1OnlyClosedAndStableSegmentsAreUploaded",
	},
	{
		ti + 1, "the bytes that are sent are checked", "segment/tiered",
		"if int64(len(buf)) != info.size() || checksum(buf) != info.crc {", "if false {",
		"segment/tiered", "TestRuleT1ChangedBytesAreNotUploaded",
	},
	{
		ti + 1, "a downloaded block is checked", "segment/tiered",
		"|| checksum(b) != info.crc {", "{",
		"segment/tiered", "TestRuleT1EveryFlippedByteIsDetected",
	},
	{
		ti + 1, "a downloaded footer is checked", "segment/tiered",
		"|| checksum(b) != o.FooterCRC ||", "||",
		"segment/tiered", "TestRuleT1EveryFlippedByteIsDetected",
	},
	{
		ti + 2, "an object continues the list", "partition",
		"return o.From == l.end()", "return true",
		"partition", "TestRuleT2OnlyContinuingObjectsCount",
	},
	{
		ti + 2, "the first object covers the log start", "partition",
		"return o.From <= start", "return true",
		"partition", "TestRuleT2OnlyContinuingObjectsCount",
	},
	{
		ti + 2, "a failed upload is not listed", "partition:Upload",
		"err = store.Put(", "_ = store.Put(",
		"partition", "TestRuleT2OnlyContinuingObjectsCount",
	},
	{
		ti + 3, "only listed segments are evicted", "partition",
		"if !s.Active && s.NextOffset <= end {", "if !s.Active && end >= 0 {",
		"partition", "TestRuleT3OnlyUploadedSegmentsAreEvicted",
	},
	{
		ti + 3, "the store confirms objects before an eviction", "partition",
		"t.confirmStored(ctx, l, below)", "ctx.Err()",
		"partition", "TestRuleT3LostObjectKeepsItsSegments",
	},
	{
		ti + 3, "a cluster that was taken over evicts nothing", "cluster/upkeep",
		"t.store.CheckCachedMarker(ctx)", "ctx.Err()",
		"service/storemaint", "TestRuleT3ClusterThatWasTakenOverEvictsNothing",
	},
	{
		ti + 3, "the store confirms objects before a short move", "partition",
		"t.confirmStored(ctx, list, offset)", "ctx.Err()",
		"partition", "TestRuleT3NewReplicaCopiesWhatTheStoreLacks",
	},
	{
		ti + 3, "the list is synced before segments are evicted", "partition:Evict",
		"if err := t.log.Sync(); err != nil {", "if err := t.life.failed(); err != nil {",
		"partition", "TestRuleT3EvictedRecordsSurviveAPowerLoss",
	},
	{
		ti + 3, "a snapshot carries the present list", "partition",
		"if err != nil || list == nil ||", "if true || list == nil ||",
		"partition", "TestRuleT3SnapshotCarriesThePresentList",
	},
	{
		ti + 3, "a recovery cuts the list", "partition",
		"a.tier.rewind(e, a.state.next)", "false",
		"partition", "TestRuleT3SnapshotCarriesThePresentList",
	},
	{
		ti + 7, "a read stops at a block that fails", "segment/tiered",
		"if done || err != nil {", "if done && (err == nil || len(r.damaged) == 0) {",
		"segment/tiered", "TestRuleT7DamageIsReportedAndNeverSkipped",
	},
	{
		ti + 7, "a failed download is not out of range", "partition",
		"ErrRemote, offset, err)", "ErrOffsetOutOfRange, offset, err)",
		"partition", "TestRuleT7UnreadableObjectIsNotOutOfRange",
	},
	{
		ti + 7, "a follower with an old list defers to the leader", "partition",
		"&& p.tier.mayLackObjects(r.Offset):", "&& false:",
		"partition", "TestRuleT7FollowerWithAnOldListDoesNotResetReaders",
	},
	{
		ti + 11, "a broker of an older release is refused", "cluster/transport",
		"h.features&requiredFeatures == requiredFeatures && ", "",
		"cluster/transport", "TestBrokerOfAnOlderReleaseIsRefusedWithTheRemedy",
	},
}

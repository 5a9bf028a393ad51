package main

// ofMerging holds the patches that let a follower merge requests which the leader could not have sent as one.
var ofMerging = []removal{
	{
		4, "merged requests are contiguous", "cluster/transport",
		"q.PrevLogEntry == last.Index &&", "",
		"cluster/transport", "TestWaitingRequestsShareASync",
	},
	{
		4, "a merged request names the term of the entry before it", "cluster/transport",
		"&& q.PrevLogTerm == last.Term", "",
		"cluster/transport", "TestWaitingRequestsShareASync",
	},
	{
		4, "merged requests have the same term", "cluster/transport",
		"&& q.Term == m.q.Term", "",
		"cluster/transport", "TestWaitingRequestsShareASync",
	},
	{
		4, "a vote does not overtake merged requests", "cluster/transport",
		"e.deliverWaiting()\nswitch it.h.typ {", "switch it.h.typ {",
		"cluster/transport", "TestNoRequestIsMergedAcrossAVote",
	},
	{
		4, "an AppendEntries does not overtake merged requests", "cluster/transport",
		"e.deliverWaitingLocked()\ne.admitHeartbeats(it, q)",
		"if len(q.Entries) > 0 {\ne.deliverWaitingLocked()\n}\ne.admitHeartbeats(it, q)",
		"cluster/transport", "TestWaitingRequestsShareASync",
	},
}

// ofSendingAhead holds the patches that disable the rules for the batches that a producer sends ahead of their turn.
var ofSendingAhead = []removal{
	{
		q + 7, "no more batches are in flight than a partition recognizes", "service/queue/producer",
		"maxAhead = 4", "maxAhead = 5",
		"service/queue/producer", "TestRuleQ7BatchesWhoseAnswersAreLostAreStoredOnce",
	},
	{
		q + 7, "a batch that is sent ahead is numbered after all earlier ones", "service/queue/producer",
		"sequence = nextSequence(sequence, o.count)", "",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		q + 7, "nothing is sent ahead of the rest of a split batch", "service/queue/producer",
		"err := p.send(&part)", "part.leads = true\nerr := p.send(&part)",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		q + 7, "the attempts behind a failed batch end before its numbers are used again", "service/queue/producer",
		"p.settleAhead(out)", "",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		q + 7, "a producer gives up its ID if an attempt behind a failed batch may arrive", "service/queue/producer",
		"if a.producerID == p.producerID && isUncertain(a.answer, a.err) {", "if false {",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		q + 7, "a batch that may be stored is not sent under other numbers", "service/queue/producer",
		"case follows:", "case true:",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		27, "a queue's producer remembers an uncertain attempt ahead", "service/queue/producer:awaitAhead",
		"out.flags |= rpc.FlagResent", "",
		"service/queue/producer", "TestRule27OutcomesOfBatchesAheadAgreeWithTheLog",
	},
	{
		q + 7, "nothing is sent ahead to a queue that refuses messages at its limit", "service/queue/producer",
		"limits != nil && !limits.RejectPublish", "limits != nil",
		"service/queue/producer", "TestLengthLimitHoldsForADistantPublisher",
	},
}

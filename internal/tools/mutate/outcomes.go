package main

// ofOutcomes holds the patches that disable the rule for the outcomes of a write.
var ofOutcomes = []removal{
	{
		27, "a batch that Raft has received is not reported as rejected", "partition",
		"if !p.pipeline.wasSubmitted(o) {", "if true {",
		"partition", "TestRule27OutcomesAgreeWithTheLog",
	},
	{
		27, "an unknown outcome gets an uncertain code", "server/kafka",
		"if partition.NotStored(err) ||", "if true ||",
		"server/kafka", "TestRule27UnknownOutcomeGetsAnUncertainCode",
	},
	{
		27, "a full disk rejects no retry", "partition",
		"w := p.joinOriginal(o, timeout); w != nil", "w := new(Pending); false",
		"partition", "TestRule27FullDiskRejectsNoRetry",
	},
	{
		27, "validation rejects no retry", "service/gateway",
		"p.answerRetry(); original != nil", "p.answerRetry(); false",
		"server/kafka", "TestRule27RetryOfAStoredBatchIsNotRejected",
	},
	{
		27, "a duplicate has the records of its original", "partition",
		"if !o.retry {", "if true {",
		"partition", "TestRule27ReusedSequenceIsNotAcknowledged",
	},
	{
		27, "a queue's producer remembers an uncertain attempt", "service/queue/producer",
		"|| !out.uncertain ||", "|| true ||",
		"service/queue/producer", "TestRule27RefusalAfterAnUncertainAttemptIsUnknown",
	},
	{
		27, "an unknown outcome is not nacked", "server/amqp",
		"if c.on && refusal.KindOf(", "if false && refusal.KindOf(",
		"server/amqp", "TestRule27UnknownOutcomeIsNotNacked",
	},
	{
		27, "an unknown outcome gets no disposition", "server/amqp10",
		"case errors.Is(err, rpc.ErrUnknownOutcome):", "case false:",
		"server/amqp10", "TestRule27UnknownOutcomeGetsNoDisposition",
	},
	{
		27, "an unknown outcome gets no answer", "server/zeromq",
		"|| errors.Is(err, rpc.ErrUnknownOutcome)", "|| errors.Is(nil, rpc.ErrUnknownOutcome)",
		"server/zeromq", "TestRule27UnknownOutcomeGetsNoAnswer",
	},
}

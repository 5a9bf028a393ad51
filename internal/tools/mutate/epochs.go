package main

// ofEpochs holds the patches that disable the rules in docs/design/sleep.md, in the order of the rules.
var ofEpochs = []removal{
	{
		ep + 1, "a new stand-in is appointed", "cluster/locate",
		"case last.Node == l.Node && !contested:\nreturn last, true", "case !contested:\nreturn l, true",
		"cluster", "TestRuleE1EveryStandInHasItsOwnEpoch",
	},
	{
		ep + 1, "Metadata waits for the appointment", "server/kafka",
		"who, current := x.s.node.ClientLeader(t, p, who)", "current := true",
		"server/kafka", "TestRuleE1MetadataNamesAStandInWithANewEpoch",
	},
	{
		ep + 2, "an election skips the appointed epochs", "cluster",
		"ra != nil && ra.CurrentTerm() < before {", "ra == nil {",
		"cluster", "TestRuleE2WakeReachesTheAppointedEpoch",
	},
	{
		ep + 2, "a leader whose term was appointed campaigns again", "cluster/sleep",
		"|| lp.repeating.Swap(r, true) {", "|| true {",
		"cluster", "TestRuleE2LateAppointmentIsOvertaken",
	},
	{
		ep + 3, "a deletion records the topic's last epoch", "cluster/locate",
		"return epoch + deletionMargin", "return deletionMargin",
		"cluster", "TestRuleE3RecreatedTopicHasHigherEpochs",
	},
	{
		ep + 4, "a follower accepts the epoch from before a wake", "server/kafka",
		"&& (local == nil || !local.Sleep().OnlyWokenSince(asked, leader))", "",
		"server/kafka", "TestFetchFromFollower",
	},
	{
		ep + 4, "any other election fences the readers of a follower", "partition",
		"|| s.unchangedUntil(at, uint64(term))", "|| true",
		"cluster", "TestRuleE4OnlyWakesFenceNobody",
	},
	{
		ep + 5, "a validation that a fetch has overtaken covers its records", "server/kafka",
		"c.k.noteRead(t, r, local)", "",
		"server/kafka", "TestRuleE5OvertakenValidationFindsNoTruncation",
	},
}

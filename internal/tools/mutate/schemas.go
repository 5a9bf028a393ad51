package main

// ofSchemas holds the patches that disable the rules in docs/design/schemas.md, in the order of the rules.
var ofSchemas = []removal{
	{
		sg + 1, "changes are decided one at a time", "service/schema/topiclog",
		"turn: make(chan struct{}, 1)", "turn: make(chan struct{}, 100)",
		"integration/simulation", "TestRegistryUnderFaults",
	},
	{
		sg + 1, "a change waits for the outcome of the previous one", "service/schema/topiclog",
		"if w.last != nil && !w.settle(ctx) {", "if false {",
		"integration/simulation", "TestRuleG1AnAbandonedChangeKeepsItsID",
	},
	{
		sg + 2, "a majority confirms the leader's end", "service/schema/topiclog",
		"err := p.VerifyLeader(ctx);", "err := ctx.Err();",
		"integration/simulation", "TestRuleG2ALeaderWithoutItsMajorityServesOnlyKnownIDs",
	},
	{
		sg + 2, "an unknown ID waits for the end", "service/schema",
		"&& c.request.Known(s.session(view, c))", "",
		"integration/simulation", "TestRuleG2ALeaderWithoutItsMajorityServesOnlyKnownIDs",
	},
	{
		sg + 3, "every spelling gets a tombstone", "service/schema/store",
		"s.spellings.Add(other)", "",
		"service/schema/rest", "TestRuleG3DeletionCoversEverySpellingOfAKey",
	},
	{
		sg + 3, "the highest ID is recorded", "service/schema/store",
		"putHighest(context, s.HighestID(context))", "putHighest(context, 0)",
		"service/schema/rest", "TestRuleG3DeletionCoversEverySpellingOfAKey",
	},
	{
		sg + 4, "a new lineage skips IDs", "service/schema/topiclog",
		"skip = skippedIDs(current)", "skip = 0",
		"service/schema", "TestRuleG4ACopyOfTheTopicSkipsIDs",
	},
	{
		sg + 5, "an overtaken reader starts again", "service/schema/topiclog",
		"if p.cleanedAfter > max(r.next, r.cleaned) {", "if false {",
		"service/schema/topiclog", "TestRuleG5AReaderThatCompactionHasOvertakenStartsAgain",
	},
	{
		sg + 6, "a running registry prevents the adoption", "service/schema",
		"if members > 0 {", "if members < 0 {",
		"service/schema", "TestRuleG6AnotherRegistryKeepsItsTopicUntilItIsAdopted",
	},
}

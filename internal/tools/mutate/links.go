package main

// ofLinks holds the patches that disable the rules in docs/design/links.md, in the order of the rules.
var ofLinks = []removal{
	{
		lk + 1, "a refused message is not acknowledged", "service/link:settle",
		"if refusal != nil {", "if false {",
		"service/link", "TestWindowUnderFaults",
	},
	{
		lk + 1, "a returned message is not acknowledged", "service/link:confirmed",
		"case len(s.returned) > 0 &&", "case false &&",
		"service/link", "TestShovelDeclaresADeletedDestinationAgain|TestFailingDestinationCostsNoDelivery",
	},
	{
		lk + 2, "a claim waits for the previous broker", "service/link",
		"case o.Err == nil && o.Result:", "case false:",
		"service/link", "TestLinkIsClaimedByOneBroker",
	},
	{
		lk + 2, "a claim waits for a silent broker", "service/link",
		"case o.Err != nil && !img.Brokers[o.Node].Fenced:", "case false:",
		"service/link", "TestLinkIsClaimedByOneBroker",
	},
	{
		lk + 2, "a claim ends with the lease", "service/link:ensureClaim",
		"if r.s.tenure() == r.tenure {", "if true {",
		"service/link", "TestLinkPublishesNothingWithoutTheLease",
	},
	{
		lk + 3, "a lost source leaves a probe", "service/link:detach",
		"w.dropLocked(min(len(w.held), 1))", "w.dropLocked(0)",
		"service/link", "TestWindowKeepsAProbeOfALostSource",
	},
	{
		lk + 4, "a link without confirms is blocked", "service/link:judge",
		"case held > 0 && (stalled(p.waitingSince) ||", "case held > 0 && (false ||",
		"service/link", "TestStuckLinkIsNotRunning",
	},
	{
		lk + 5, "a team dials only the allowed addresses", "service/link:checkReach",
		"case !slices.Contains(hosts, u.Address()):", "case false:",
		"service/link", "TestTeamReachesOnlyWhatItIsAllowed",
	},
	{
		lk + 6, "a mirror copies no state of a link", "service/mirror:define",
		"|| p.IsLinkState()", "",
		"service/link", "TestCopiedDefinitionDoesNotRun",
	},
	{
		lk + 6, "a backup has no state of a link", "cluster/meta:WithoutOwnSecrets",
		"|| k.IsLinkState()", "",
		"cluster/meta", "TestLinkStateStaysInItsCluster",
	},
	{
		lk + 7, "a move leaves auto-delete queues alone", "service/link:belongsToClients",
		"q.Exclusive || q.AutoDelete", "q.Exclusive",
		"service/link", "TestRuleK7MoveTakesNothingThatTheSourceStillNeeds",
	},
	{
		lk + 7, "a move waits for the consumers", "service/link:mayTake",
		"return take, nil", "return true, nil",
		"service/link", "TestRuleK7MoveTakesNothingThatTheSourceStillNeeds",
	},
	{
		lk + 7, "a moved queue does not expire", "service/queue/leader:deleteIfUnused",
		"if l.s.Node.Image().Parameters.IsMoved(l.name()) {", "if false {",
		"service/link", "TestRuleK7MoveTakesNothingThatTheSourceStillNeeds",
	},
	{
		lk + 8, "a client of the source keeps a move from being complete", "service/link:explain",
		"clients = append(clients, client.Name)", "_ = client",
		"service/link", "TestRuleK8MoveIsCompleteOnlyOnEvidence",
	},
}

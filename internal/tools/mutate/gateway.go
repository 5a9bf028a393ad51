package main

// ofGateway holds the patches that disable the rules in docs/design/gateway.md, in the order of the rules.
var ofGateway = []removal{
	{
		ac + 1, "a write waits for the lease", "service/gateway:awaitTurn",
		"return s.AwaitLease(ctx)", "return nil",
		"service/gateway", "TestRuleA1NothingPassesWithoutTheLease",
	},
	{
		ac + 1, "a read waits for the lease", "service/gateway:permit",
		"err := s.awaitPermissions(ctx);", "err := ctx.Err();",
		"service/gateway", "TestRuleA1NothingPassesWithoutTheLease",
	},
	{
		ac + 1, "a delivery waits for the lease", "service/gateway",
		"if s.AwaitLease(expired) != nil {", "if false {",
		"service/gateway", "TestRuleA1NothingPassesWithoutTheLease",
	},
	{
		ac + 2, "a write needs its permission", "service/gateway:admit",
		"err := p.authorize();", "err := ctx.Err();",
		"service/gateway", "TestRuleA2EveryRequestNeedsItsPermission",
	},
	{
		ac + 2, "a read needs its permission", "service/gateway:permit",
		"return s.Authorize(request, rights...)", "return nil",
		"service/gateway", "TestRuleA2EveryRequestNeedsItsPermission",
	},
	{
		ac + 2, "an import needs Alter on the cluster", "service/gateway:apply",
		"x.rights = []auth.Right{alterCluster}", "x.rights = nil",
		"service/gateway", "TestRuleA2EveryRequestNeedsItsPermission",
	},
	{
		ac + 2, "deny rules apply on onward routes", "service/gateway:checkSender",
		"if through != nil &&", "if false &&",
		"cli/clitest", "TestNoRouteLeadsToADeniedTopic",
	},
	{
		ac + 3, "a delivery needs the current permission", "service/gateway",
		"if !b.watch.permitted() {", "if false {",
		"service/gateway", "TestRuleA3RevocationEndsBusyAndIdleConsumers",
	},
	{
		ac + 3, "an idle consumer is cancelled", "service/gateway:due",
		"if now == l.checked {", "if true {",
		"service/gateway", "TestRuleA3RevocationEndsBusyAndIdleConsumers",
	},
	{
		ac + 4, "user_id is checked", "service/gateway:admit",
		"return to, p.showSender()", "return to, nil",
		"service/gateway", "TestRuleA4UserIDIsTheVerifiedName",
	},
	{
		ac + 4, "a login does not replace a verified name", "service/gateway:User",
		"id.IsAnonymous() ||", "true ||",
		"service/gateway", "TestRuleA4UserIDIsTheVerifiedName",
	},
	{
		ac + 5, "the topic's policy applies", "service/gateway:admit",
		"writable(scope.Image, target.Topic, scope.Exempt);", "ctx.Err();",
		"service/gateway", "TestRuleA5TheTopicsRulesApply",
	},
	{
		ac + 5, "the rules for records apply", "service/gateway:admit",
		"err := w.records.Wait(ctx);", "err := ctx.Err();",
		"service/gateway", "TestRuleA5TheTopicsRulesApply",
	},
	{
		ac + 5, "the rules apply to the broker's own writes", "service/queue/producer",
		"if to[i].Refused == nil {", "if false {",
		"service/queue/leader", "TestKeylessMessageWaitsForACompactedTarget",
	},
	{
		ac + 6, "a write is charged", "service/gateway:write",
		"w.s.produced.Charge(size)", "w.s.produced.Charge(0 * size)",
		"service/gateway", "TestRuleA6ProducerQuota",
	},
	{
		ac + 6, "a delivery is charged", "service/gateway:chargeDeliveries",
		"s.consumed.Charge(bytes)", "",
		"service/gateway", "TestRuleA6ConsumerQuota",
	},
	{
		ac + 6, "a change is charged", "service/gateway:administer",
		"if k.partitions != nil && !a.r.Forwarded {", "if false {",
		"service/gateway", "TestRuleA6QuotaOfChanges",
	},
	{
		ac + 7, "a session has a window", "service/gateway",
		"if w.commits || s.hasRoom() {", "if true {",
		"service/gateway", "TestRuleA7UnstoredMessagesAreBounded",
	},
	{
		ac + 8, "a queue deletion spares a plain topic", "service/queue/topology:DeleteQueue",
		"if topic.Queue == nil {", "if false {",
		"service/queue/topology", "TestQueueDeletionSparesPlainTopics",
	},
	{
		ac + 8, "delete.topic.enable protects streams", "service/gateway:checkStreamDeletion",
		"t.Queue.Stream &&", "false &&",
		"service/gateway", "TestRuleA8DisabledDeletionProtectsStreams",
	},
	{
		ac + 9, "a change waits for the lease", "service/gateway:administer",
		"err := a.s.awaitPermissions(ctx)", "err := ctx.Err()",
		"service/gateway", "TestRuleA9StepsOfAChangeHaveOneOrder",
	},
	{
		ac + 9, "a change needs its permission", "service/gateway:administer",
		"b.each(k.permit)", "",
		"service/gateway", "TestRuleA9StepsOfAChangeHaveOneOrder",
	},
	{
		ac + 9, "a dry run is validated", "service/gateway:administer",
		"b.each(k.validate)", "",
		"service/gateway", "TestRuleA9DryRunRefusesWhatTheChangeRefuses",
	},
	{
		ac + 10, "a team changes only what is its own", "service/gateway:permitEntryOf",
		"if vhost == a.VHost() {", "if vhost = a.VHost(); true {",
		"server", "TestNoRuleTakesAMemberOutside",
	},
	{
		ac + 10, "a team's responses name nothing of others", "server/kafka:showNames",
		"if space.IsTeam() && resp != nil {", "if false {",
		"server", "TestATeamsAdministratorGainsNothingOutside",
	},
	{
		ac + 10, "no rule takes a member outside", "service/auth:isOutside",
		"q.home != meta.DefaultVHost &&", "false &&",
		"server", "TestNoRuleTakesAMemberOutside",
	},
	{
		ac + 10, "a shared topic is only read", "service/auth:asShared",
		"if !reads ||", "if (!reads && false) ||",
		"server", "TestASharedTopicIsReadUnderTheTakersNameAndNeverChanged",
	},
}

package main

// ofRocketMQ holds the patches that disable the rules in docs/design/rocketmq.md, in the order of the rules.
var ofRocketMQ = []removal{
	{
		rq + 1, "a send is answered after its commit", "server/rocketmq",
		"p.r.charge(bytes)", "p.done(0, 0, nil)",
		"server/rocketmq", "TestRuleR1SendIsAnsweredAfterItsCommit",
	},
	{
		rq + 1, "a send to a deleted topic fails", "server/rocketmq",
		"p.err == nil && p.stored < p.count:", "p.err == nil && p.stored < 0:",
		"server/rocketmq", "TestRuleR1SendIsAnsweredAfterItsCommit",
	},
	{
		rq + 2, "only one broker name has queues to read", "server/rocketmq",
		"if i == 0 {", "if i >= 0 {",
		"server/rocketmq", "TestRuleR2QueuesToReadNeverChange",
	},
	{
		rq + 3, "a failed query of an offset gets no response", "server/rocketmq",
		"(*Server).committedOffset, silent: true}", "(*Server).committedOffset}",
		"server/rocketmq", "TestRuleR3QueryOfAnOffsetGetsNoError",
	},
	{
		rq + 3, "an error of the coordinator is not a missing offset", "server/rocketmq/offsets",
		"if fetched.ErrorCode != 0 {", "if fetched.ErrorCode < 0 {",
		"server/rocketmq/offsets", "TestRuleR3FetchOutlastsAMovingCoordinator",
	},
	{
		rq + 4, "a query of the last offset verifies the leader", "service/rocketmq/reader",
		"p.VerifyLeader(ctx); err != nil", "ctx.Err(); err != nil",
		"service/rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 4, "an offset below the start is out of range only after verification", "service/rocketmq/reader",
		"}, p.VerifyLeader(ctx)", "}, ctx.Err()",
		"service/rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 4, "an offset above the end is out of range only after verification", "service/rocketmq/reader",
		"if !errors.Is(err, partition.ErrOffsetOutOfRange) {", "if err == nil {",
		"service/rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 5, "headers with separators are left out", "service/rocketmq/records",
		"|| !wire.Encodable(name) || !wire.Encodable(value) {", "{",
		"service/rocketmq/records", "TestRuleR5OnlyDecodableProperties",
	},
	{
		rq + 5, "headers above the limit are left out", "service/rocketmq/records",
		"+2 > room {", "+2 > 2*room {",
		"service/rocketmq/records", "TestRuleR5OnlyDecodableProperties",
	},
	{
		rq + 5, "a long topic name fails the pull", "server/rocketmq",
		"if len(q.Topic) > wire.MaxTopic {", "if len(q.Topic) > 2*wire.MaxTopic {",
		"server/rocketmq", "TestRuleR5PullFailsAtWhatClientsCannotDecode",
	},
	{
		rq + 5, "a record that fits in no frame fails the pull", "service/rocketmq/reader",
		"tooLarge := len(m.Body) > wire.MaxBody", "tooLarge := len(m.Body) > 2*wire.MaxBody",
		"server/rocketmq", "TestRuleR5PullFailsAtWhatClientsCannotDecode",
	},
	{
		rq + 6, "an older subscription is not used", "server/rocketmq",
		"case ok && announced.Version >= p.subscription.Version:", "case ok:",
		"server/rocketmq", "TestRuleR6OldSubscriptionsFilterNothing",
	},
	{
		rq + 6, "a pull with SQL needs a current subscription", "server/rocketmq",
		"case p.subscription.Type == wire.ExpressionSQL:", "case p.subscription.Version < 0:",
		"server/rocketmq", "TestRuleR6OldSubscriptionsFilterNothing",
	},
	{
		rq + 7, "a lock is logged before it is granted", "service/coordinator/lock",
		"if len(ended)+len(records) > 0 {", "if len(ended) > 0 {",
		"service/coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "only a confirmed leader renews a lock", "service/coordinator/lock",
		"err = l.lead.Verify(ctx)", "err = ctx.Err()",
		"service/coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "a new coordinator gives each lock its whole time", "service/coordinator/lock",
		"at = l.began", "at = time.Time{}",
		"service/coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "an unlock ends only the lease of its gateway", "service/coordinator/lock",
		"x.client == q.Client && x.gateway == gateway &&", "x.client == q.Client &&",
		"service/coordinator/lock", "TestRuleR7LateUnlockReleasesNothing",
	},
	{
		rq + 7, "an unlock does not end a lease that a later request has renewed", "service/coordinator/lock",
		"&& x.serial < q.Serial {", "{",
		"service/coordinator/lock", "TestRuleR7LateUnlockReleasesNothing",
	},
	{
		rq + 8, "a query of an offset waits for earlier commits", "server/rocketmq/offsets",
		"s.Flush(ctx, name); err != nil", "ctx.Err(); err != nil",
		"server/rocketmq/offsets", "TestRuleR8FetchAndFlushWaitForEarlierCommits",
	},
	{
		rq + 8, "a flush waits for the commit in flight", "server/rocketmq/offsets",
		"return g.running", "return nil",
		"server/rocketmq/offsets", "TestRuleR8FetchAndFlushWaitForEarlierCommits",
	},
	{
		rq + 8, "an unlock waits for earlier commits", "server/rocketmq",
		"s.offsets.Flush(r.ctx, held.Group)", "r.ctx.Err()",
		"server/rocketmq", "TestRuleR8UnlockWaitsForEarlierCommits",
	},
	{
		rq + 9, "an unchanged offset is committed again", "server/rocketmq/offsets",
		"&& now.Sub(last.at) < refreshTime {", "{",
		"server/rocketmq/offsets", "TestRuleR9UnchangedOffsetIsCommittedEveryHour",
	},
	{
		rq + 10, "clients cannot set the headers of brokers", "service/rocketmq/records",
		"case !hidden(name):", "default:",
		"service/rocketmq/records", "TestRuleR10BrokerHeadersPassInNeitherDirection",
	},
	{
		rq + 10, "clients do not see the headers of brokers", "service/rocketmq/records",
		"case !hidden(h.Key):", "default:",
		"service/rocketmq/records", "TestRuleR10BrokerHeadersPassInNeitherDirection",
	},
	{
		rq + 10, "only a queue of the brokers lets a message name its topic", "service/queue/leader",
		"brokerOnly: t.Queue.RefusesClients(),", "brokerOnly: true,",
		"service/queue/leader", "TestRuleR10OnlyBrokersChooseTheTopic",
	},
	{
		rq + 10, "a published message does not reach a queue of the brokers", "service/queue/producer",
		"p.queue.RefusesClients() && !m.FromBroker {", "p.queue.RefusesClients() && m == nil {",
		"service/queue/leader", "TestRuleR10OnlyBrokersChooseTheTopic",
	},
	{
		rq + 10, "a Kafka client does not write to a queue of the brokers", "service/gateway",
		"if refusal.KindOf(err) == refusal.ReadOnly && !p.topic().HasLedger() {", "if err != nil {",
		"server/rocketmq", "TestRuleR10ClientsCannotReachAnotherTopicThroughAHalfQueue",
	},
	{
		rq + 10, "a check goes only to a client with the permission", "service/gateway",
		"return s.g.o.Guard.Permits(s.client.Identity, s.space.OnProducerGroup(group))", "return true",
		"server/rocketmq", "TestRuleR10ClientsCannotReachAnotherTopicThroughAHalfQueue",
	},
	{
		rq + 11, "a send-back needs the permission to read its topic", "service/gateway",
		"toPull(sourceName)", "toPull(\"public\")",
		"server/rocketmq", "TestRuleR11SendBackCopiesOnlyWhatTheClientMayRead",
	},
	{
		rq + 11, "a position must belong to the topic", "server/rocketmq",
		"return p.Fits(t.ID) &&", "return",
		"server/rocketmq", "TestRuleR11SendBackCopiesOnlyWhatTheClientMayRead",
	},
	{
		rq + 12, "a decision settles one half message", "service/queue/leader",
		"ok && l.brokerOnly {", "ok && offset < 0 {",
		"server/rocketmq", "TestRuleR12DecisionSettlesOneHalfMessage",
	},
	{
		rq + 13, "the deny rules of a group cover its queues", "service/auth",
		"owner.denies() {", "owner.denies() && owner.allows() {",
		"server/rocketmq", "TestRuleR13DenyRulesCoverTheQueuesOfAGroup",
	},
	{
		rq + 13, "a check goes to no client that is denied its topic", "service/gateway",
		"return !g.o.Guard.Everything(id) &&", "return g.o.Guard.Everything(id) &&",
		"server/rocketmq", "TestRuleR13DeniedTopicCoversChecksAndDecisions",
	},
	{
		rq + 13, "a client that is denied a topic decides nothing for it", "service/gateway",
		"if !s.DecidesSlowly() {", "if p.ID != \"\" {",
		"server/rocketmq", "TestRuleR13DeniedTopicCoversChecksAndDecisions",
	},
	{
		rq + 14, "the Go client gets no response to a failed send-back", "server/rocketmq",
		"== wire.LanguageGo)", "== wire.LanguageOther)",
		"server/rocketmq", "TestRuleR14RefusedSendBackLosesNothing",
	},
	{
		rq + 14, "the offset does not pass an owed message", "server/rocketmq",
		"s.owed.add(r.stored(group), position)", "false",
		"server/rocketmq", "TestRuleR14RefusedSendBackLosesNothing",
	},
	{
		rq + 15, "only the latest receipt settles a message", "service/rocketmq/pop",
		"st.deliveries > 0 && r.Stamp == s.stamp(st)", "st.deliveries > 0",
		"server/rocketmq/grpc", "TestMessageReturnsUntilItIsAcknowledged",
	},
	{
		rq + 16, "an invisible message holds up its lane", "service/rocketmq/pop",
		"case s.blocked(st.lane, now):", "case now < 0:",
		"service/rocketmq/pop", "TestRuleR16ScheduleFollowsItsModel",
	},
	{
		rq + 16, "a new message waits for its lane", "service/rocketmq/pop",
		"return !busy || a.fresh[last]", "return !busy || last >= 0",
		"server/rocketmq/grpc", "TestOrderedGroupKeepsTheOrderOfEachMessageGroup",
	},
	{
		rq + 17, "another commit replaces the ledger", "service/coordinator/group",
		"case current.ID != 0 && current.ID == r.Have.ID:", "case r.Have.ID != 0:",
		"server/rocketmq/grpc", "TestResetAppliesToTheFirstMessageOfTheNextConsumer",
	},
	{
		rq + 18, "a message is settled only after its dead letter", "server/rocketmq",
		"to, failure = &unstored, err", "failure = err",
		"server/rocketmq/grpc", "TestMessageStaysWhileItsDeadLetterIsRefused",
	},
}

package main

// ofRocketMQ holds the patches that disable the rules in docs/design/rocketmq.md, in the order of the rules.
var ofRocketMQ = []removal{
	{
		rq + 1, "a send is answered after its commit", "rocketmq/store.go",
		"	s.queues.EnqueueRecords(p.key, e.Records, p, 0)\n", "	s.queues.EnqueueRecords(p.key, e.Records, p, 0)\n	done(0, nil)\n",
		"rocketmq", "TestRuleR1SendIsAnsweredAfterItsCommit",
	},
	{
		rq + 1, "a send to a deleted topic fails", "rocketmq/store.go",
		"p.err == nil && p.stored < p.count:", "p.err == nil && p.stored < 0:",
		"rocketmq", "TestRuleR1SendIsAnsweredAfterItsCommit",
	},
	{
		rq + 2, "only one broker name has queues to read", "rocketmq/route.go",
		"		if i == 0 {", "		if i >= 0 {",
		"rocketmq", "TestRuleR2QueuesToReadNeverChange",
	},
	{
		rq + 3, "a failed query of an offset gets no response", "rocketmq/dispatch.go",
		"(*Server).committedOffset, silent: true}", "(*Server).committedOffset}",
		"rocketmq", "TestRuleR3QueryOfAnOffsetGetsNoError",
	},
	{
		rq + 3, "an error of the coordinator is not a missing offset", "rocketmq/offsets/coordinator.go",
		"		if fetched.ErrorCode != 0 {", "		if fetched.ErrorCode < 0 {",
		"rocketmq/offsets", "TestRuleR3FetchOutlastsAMovingCoordinator",
	},
	{
		rq + 4, "a query of the last offset verifies the leader", "rocketmq/reader/bounds.go",
		"p.VerifyLeader(ctx); err != nil", "ctx.Err(); err != nil",
		"rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 4, "an offset below the start is out of range only after verification", "rocketmq/reader/reader.go",
		"}, p.VerifyLeader(ctx)", "}, ctx.Err()",
		"rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 4, "an offset above the end is out of range only after verification", "rocketmq/reader/reader.go",
		"	if !errors.Is(err, partition.ErrOffsetOutOfRange) {", "	if err == nil {",
		"rocketmq/reader", "TestRuleR4OnlyAVerifiedLeaderTellsTheEnd",
	},
	{
		rq + 5, "headers with separators are left out", "rocketmq/records/decode.go",
		" || !wire.Encodable(name) || !wire.Encodable(value) {", " {",
		"rocketmq/records", "TestRuleR5OnlyDecodableProperties",
	},
	{
		rq + 5, "headers above the limit are left out", "rocketmq/records/decode.go",
		"+2 > room {", "+2 > 2*room {",
		"rocketmq/records", "TestRuleR5OnlyDecodableProperties",
	},
	{
		rq + 5, "a long topic name fails the pull", "rocketmq/pull.go",
		"	if len(q.Topic) > wire.MaxTopic {", "	if len(q.Topic) > 2*wire.MaxTopic {",
		"rocketmq", "TestRuleR5PullFailsAtWhatClientsCannotDecode",
	},
	{
		rq + 5, "a record that fits in no frame fails the pull", "rocketmq/reader/scan.go",
		"tooLarge := len(m.Body) > wire.MaxBody", "tooLarge := len(m.Body) > 2*wire.MaxBody",
		"rocketmq", "TestRuleR5PullFailsAtWhatClientsCannotDecode",
	},
	{
		rq + 6, "an older subscription is not used", "rocketmq/pull.go",
		"	case ok && announced.Version >= p.subscription.Version:", "	case ok:",
		"rocketmq", "TestRuleR6OldSubscriptionsFilterNothing",
	},
	{
		rq + 6, "a pull with SQL needs a current subscription", "rocketmq/pull.go",
		"	case p.subscription.Type == wire.ExpressionSQL:", "	case p.subscription.Version < 0:",
		"rocketmq", "TestRuleR6OldSubscriptionsFilterNothing",
	},
	{
		rq + 7, "a lock is logged before it is granted", "coordinator/lock/leader.go",
		"if len(ended)+len(records) > 0 {", "if len(ended) > 0 {",
		"coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "only a confirmed leader renews a lock", "coordinator/lock/leader.go",
		"err = l.lead.Verify(ctx)", "err = ctx.Err()",
		"coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "a new coordinator gives each lock its whole time", "coordinator/lock/leader.go",
		"at = l.began", "at = time.Time{}",
		"coordinator/lock", "TestRuleR7LockOutlivesItsCoordinator",
	},
	{
		rq + 7, "an unlock ends only the lease of its gateway", "coordinator/lock/leader.go",
		"x.client == q.Client && x.gateway == gateway && ", "x.client == q.Client && ",
		"coordinator/lock", "TestRuleR7LateUnlockReleasesNothing",
	},
	{
		rq + 7, "an unlock does not end a lease that a later request has renewed", "coordinator/lock/leader.go",
		" && x.serial < q.Serial {", " {",
		"coordinator/lock", "TestRuleR7LateUnlockReleasesNothing",
	},
	{
		rq + 8, "a query of an offset waits for earlier commits", "rocketmq/offsets/offsets.go",
		"s.Flush(ctx, name); err != nil", "ctx.Err(); err != nil",
		"rocketmq/offsets", "TestRuleR8FetchAndFlushWaitForEarlierCommits",
	},
	{
		rq + 8, "a flush waits for the commit in flight", "rocketmq/offsets/offsets.go",
		"		return g.running\n", "		return nil\n",
		"rocketmq/offsets", "TestRuleR8FetchAndFlushWaitForEarlierCommits",
	},
	{
		rq + 8, "an unlock waits for earlier commits", "rocketmq/locks.go",
		"s.offsets.Flush(r.ctx, body.Group)", "r.ctx.Err()",
		"rocketmq", "TestRuleR8UnlockWaitsForEarlierCommits",
	},
	{
		rq + 9, "an unchanged offset is committed again", "rocketmq/offsets/offsets.go",
		" && now.Sub(last.at) < refreshTime {", " {",
		"rocketmq/offsets", "TestRuleR9UnchangedOffsetIsCommittedEveryHour",
	},
	{
		rq + 10, "clients cannot set the headers of brokers", "rocketmq/records/encode.go",
		"		case !hidden(name):", "		default:",
		"rocketmq/records", "TestRuleR10BrokerHeadersPassInNeitherDirection",
	},
	{
		rq + 10, "clients do not see the headers of brokers", "rocketmq/records/decode.go",
		"		case !hidden(h.Key):", "		default:",
		"rocketmq/records", "TestRuleR10BrokerHeadersPassInNeitherDirection",
	},
	{
		rq + 10, "only a queue of the brokers lets a message name its topic", "queue/leader/replica.go",
		"brokerOnly: t.Queue.RefusesClients(),", "brokerOnly: true,",
		"queue/leader", "TestRuleR10OnlyBrokersChooseTheTopic",
	},
	{
		rq + 10, "a published message does not reach a queue of the brokers", "queue/producer/producers.go",
		"p.queue.RefusesClients() && !m.FromBroker {", "p.queue.RefusesClients() && m == nil {",
		"queue/leader", "TestRuleR10OnlyBrokersChooseTheTopic",
	},
	{
		rq + 10, "a Kafka client does not write to a queue of the brokers", "kafka/produce.go",
		" || p.topic.Queue.RefusesClients():", ":",
		"rocketmq", "TestRuleR10ClientsCannotReachAnotherTopicThroughAHalfQueue",
	},
	{
		rq + 10, "a check goes only to a client with the permission", "rocketmq/checks.go",
		"return !s.guard.Permits(id, onProducerGroup(group))", "return id.Principal == \"\"",
		"rocketmq", "TestRuleR10ClientsCannotReachAnotherTopicThroughAHalfQueue",
	},
	{
		rq + 11, "a send-back needs the permission to read its topic", "rocketmq/positions.go",
		"r.authorize(auth.OnRocketMQTopic(opRead, source))", "r.authorize(auth.OnRocketMQTopic(opRead, \"public\"))",
		"rocketmq", "TestRuleR11SendBackCopiesOnlyWhatTheClientMayRead",
	},
	{
		rq + 11, "a position must belong to the topic", "rocketmq/positions.go",
		"return p.Fits(t.ID) && ", "return ",
		"rocketmq", "TestRuleR11SendBackCopiesOnlyWhatTheClientMayRead",
	},
	{
		rq + 12, "a decision settles one half message", "queue/leader/half.go",
		"ok && l.brokerOnly {", "ok && offset < 0 {",
		"rocketmq", "TestRuleR12DecisionSettlesOneHalfMessage",
	},
	{
		rq + 13, "the deny rules of a group cover its queues", "auth/access_decide.go",
		"owner.denies() {", "owner.denies() && owner.allows() {",
		"rocketmq", "TestRuleR13DenyRulesCoverTheQueuesOfAGroup",
	},
	{
		rq + 13, "a check goes to no client that is denied its topic", "rocketmq/checks.go",
		"return !s.guard.Everything(id) &&", "return s.guard.Everything(id) &&",
		"rocketmq", "TestRuleR13DeniedTopicCoversChecksAndDecisions",
	},
	{
		rq + 13, "a client that is denied a topic decides nothing for it", "rocketmq/transaction.go",
		"if !s.guard.HasWriteDenials(r.identity) {", "if id != \"\" {",
		"rocketmq", "TestRuleR13DeniedTopicCoversChecksAndDecisions",
	},
	{
		rq + 14, "the Go client gets no response to a failed send-back", "rocketmq/dispatch.go",
		"== wire.LanguageGo)", "== wire.LanguageOther)",
		"rocketmq", "TestRuleR14RefusedSendBackLosesNothing",
	},
	{
		rq + 14, "the offset does not pass an owed message", "rocketmq/send_back.go",
		"s.owed.add(group, position)", "false",
		"rocketmq", "TestRuleR14RefusedSendBackLosesNothing",
	},
}

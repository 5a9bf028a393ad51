package main

// ofLiveness holds the patches that disable the rules which docs/design/liveness.md explains.
var ofLiveness = []removal{
	{
		23, "late answers count", "cluster/failover/poll.go",
		"\t\t\tg.answers[v] = late.answer\n", "",
		"cluster/failover", "TestRule23LateAnswersCount",
	},
	{
		23, "a candidate waits for voters that are saving", "cluster/failover/round.go",
		"\tsaving := isSaving(g.answers)", "\tsaving := false",
		"cluster/failover", "TestRule23CandidateStartsOverOnlyWithoutProgress",
	},
	{
		23, "a stand-in holds its proposals during a slow election", "cluster/failover/round.go",
		"\t\t\tp.ElectionContinues()\n", "",
		"integration/simulation", "TestRule23WakesOnSlowDisks",
	},
	{
		23, "Raft's timer waits for a slow voter", "cluster/transport/endpoint.go",
		"\tdefer e.awaitVote(t.peer, q.Term)()\n", "",
		"integration/simulation", "TestRule23FailoverOnSlowDisks",
	},
	{
		23, "heartbeats pass the first entries of a term", "cluster/transport/inbox.go",
		"\t\te.admitHeartbeats(it, q)\n", "",
		"integration/simulation", "TestRule23FailoverOnSlowDisks",
	},
	{
		24, "a broker whose metadata lags is sick", "cluster/health/monitor.go",
		"\tcase !e.caughtUp() && e.behind > m.o.Stall:", "\tcase false:",
		"cluster/health", "TestRule24States",
	},
	{
		24, "an idle broker tests its disk", "cluster/health/probe.go",
		"\t\t\t_ = file.Sync()\n", "",
		"integration/simulation", "TestRule24IdleBrokerIsFoundSick",
	},
	{
		24, "a sick broker does not stand in", "cluster/sleep_stand_in.go",
		"\t\tstate.sick, state.unreachable = n.sick(id),", "\t\t_, _ = n.sick(id),",
		"integration/simulation", "TestRule24IdleBrokerIsFoundSick",
	},
	{
		24, "a controller that hears nobody fences nobody", "cluster/fencing.go",
		" || !f.mayJudge() {", " {",
		"integration/simulation", "TestRule24SickControllerFencesNobody",
	},
	{
		24, "a sick broker disconnects clients that keep asking for metadata", "server/kafka/outdated.go",
		">= outdatedGrace", "< 0",
		"server/kafka", "TestRule24OutdatedBrokerSendsClientsElsewhere",
	},
	{
		24, "a coordinator whose disk hangs holds no request", "service/coordinator/shard.go",
		"{ return l.partition.Deposed() }", "{ return false }",
		"integration/simulation", "TestRule24HungLeaderHoldsNoRequest",
	},
	{
		24, "a sick broker redirects requests that need the controller", "server/kafka/redirect.go",
		"case k.listener == LocalListener:", "case true:",
		"integration/simulation", "TestRule24SickBrokerDoesNotWaitForTheController",
	},
}

package main

// ofLiveness holds the patches that disable the rules which docs/design/liveness.md explains.
var ofLiveness = []removal{
	{
		23, "late answers count", "cluster/failover",
		"g.answers[v] = late.answer", "",
		"cluster/failover", "TestRule23LateAnswersCount",
	},
	{
		23, "a candidate waits for voters that are saving", "cluster/failover",
		"saving := isSaving(g.answers)", "saving := false",
		"cluster/failover", "TestRule23CandidateStartsOverOnlyWithoutProgress",
	},
	{
		23, "a stand-in holds its proposals during a slow election", "cluster/failover",
		"p.Sleep().ElectionContinues()", "",
		"integration/simulation", "TestRule23WakesOnSlowDisks",
	},
	{
		23, "Raft's timer waits for a slow voter", "cluster/transport",
		"defer e.awaitVote(t.peer, q.Term)()", "",
		"integration/simulation", "TestRule23FailoverOnSlowDisks",
	},
	{
		23, "heartbeats pass the first entries of a term", "cluster/transport",
		"e.admitHeartbeats(it, q)", "",
		"integration/simulation", "TestRule23FailoverOnSlowDisks",
	},
	{
		24, "a broker whose metadata lags is sick", "cluster/health",
		"case !e.caughtUp() && e.behind > m.o.Stall:", "case false:",
		"cluster/health", "TestRule24States",
	},
	{
		24, "an idle broker tests its disk", "cluster/health",
		"_ = file.Sync()", "",
		"integration/simulation", "TestRule24IdleBrokerIsFoundSick",
	},
	{
		24, "a sick broker does not stand in", "cluster/locate",
		"state.sick, state.unreachable = lc.peers.Broker(id).Sick(),", "_, _ = lc.peers.Broker(id).Sick(),",
		"integration/simulation", "TestRule24IdleBrokerIsFoundSick",
	},
	{
		24, "a controller that hears nobody fences nobody", "cluster/membership",
		"state.Sick() && f.mayJudge()", "state.Sick()",
		"integration/simulation", "TestRule24SickControllerFencesNobody",
	},
	{
		24, "a sick broker disconnects clients that keep asking for metadata", "server/kafka:shouldAskElsewhere",
		">= outdatedGrace", "< 0",
		"server/kafka", "TestRule24OutdatedBrokerSendsClientsElsewhere",
	},
	{
		24, "a coordinator whose disk hangs holds no request", "service/coordinator",
		"{ return l.partition.Deposed() }", "{ return false }",
		"integration/simulation", "TestRule24HungLeaderHoldsNoRequest",
	},
	{
		24, "a sick broker redirects requests that need the controller", "server/kafka",
		"case k.listener == LocalListener:", "case true:",
		"integration/simulation", "TestRule24SickBrokerDoesNotWaitForTheController",
	},
}

package main

// ofStopping holds the patches that disable the rule of docs/design/operate.md.
var ofStopping = []removal{
	{
		25, "the probe waits for the broker's replicas", "server",
		"err = s.node.Load().Surveys.CaughtUp(ctx)", "err = s.acceptsClients()",
		"integration/simulation", "TestImpatientOperator",
	},
	{
		25, "a drain waits until the broker can stop", "server",
		"state.State == api.StateDrained && state.Alive {", "false {",
		"integration/simulation", "TestImpatientOperator|TestRule25NewDiskHoldsTheNextStop",
	},
	{
		25, "the check needs confirmed positions", "client/operations",
		"r.AskSafety(ctx, clients...)", "_ = clients",
		"integration/simulation", "TestRule25CheckNeedsPositions",
	},
	{
		25, "a check without the permission asks the probes", "client/operations",
		"probeEach(ctx, adm, brokers, whyNotInSync)", "\"\"",
		"cli/clitest", "TestRule25CheckWithoutPermissionNeedsEvidence",
	},
	{
		25, "a signalled broker waits until it can stop", "cluster/safety",
		"own := safety.Of(g.self); !own.CanStop", "own := safety.Of(g.self); false",
		"cluster", "TestRule25StopWaitsForAMissingBroker",
	},
	{
		25, "only one waiting broker stops", "cluster/safety",
		"case intent == intentClaimed:", "case false:",
		"cluster", "TestRule25BrokersStopOneAtATime",
	},
	{
		25, "a stalled disk confirms nothing", "cluster/peers",
		"&& !pv.health.Stalled(id)", "",
		"integration/simulation", "TestRule25StalledDiskConfirmsNothing",
	},
	{
		25, "a replica must reach the most recent log", "cluster/safety",
		"&& !r.end.Before(g.target)", "",
		"cluster/safety", "TestRule25PartitionsThatNeedABroker",
	},
	{
		25, "the controller keeps its majority", "cluster/safety",
		"if others < needed {", "if others < min(needed, 0) {",
		"cluster/safety", "TestRule25ControllerNeedsItsVoters",
	},
	{
		25, "a live voter is not in sync until it has caught up", "cluster/sleep",
		"p.Followers().InSync(), func(x partition.Replica) bool { return lp.unconfirmed(r, p, x) }",
		"p.Group().Voters(), func(x partition.Replica) bool { return !lp.peers.Alive(x.Node) }",
		"integration/simulation", "TestRule25ReturningReplicaIsNotInSync",
	},
	{
		25, "a wake keeps the followers in sync", "cluster/sleep",
		"if p.Followers().PresumedInSync(x) {", "if false {",
		"integration/simulation", "TestRule25WakeKeepsFollowersInSync",
	},
	{
		25, "an empty in-sync set is not a full one", "server/kafka",
		"case slices.Contains(inSync, node) ||", "case len(inSync) == 0 || slices.Contains(inSync, node) ||",
		"integration/simulation", "TestRule25LeaderlessPartitionHasNoInSyncReplicas",
	},
}

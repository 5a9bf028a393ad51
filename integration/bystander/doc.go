// Package bystander checks that trouble stays with the client that causes it.
//
// A Scenario runs well-behaved producers and consumers, the bystanders, on destinations of their own. In each Round,
// some Troubles run beside them. This package's test requires that every bystander makes progress meanwhile, and
// integration/benchmarks measures how much the bystanders are slowed down.
//
// All clients connect to the same one of three brokers. A fourth broker, the spare, has only replicas of the
// troublemakers' destinations. Its Outage therefore strands those destinations without a failover of any other.
package bystander

package cluster

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/health"
)

// This file connects package health to the node (docs/design/liveness.md).

// Works reports whether a broker, which may be this one, is alive and has shown that it works: it exchanges messages
// with this broker on the cluster port, its disk completes syncs, and it applies the metadata. It takes no lock.
func (n *Node) Works(id int32) bool { return n.Alive(id) && n.health.State(id) == health.Working }

// Outdated reports whether another broker may know newer topics and leaders, because this one is sick or cut off. An
// isolated broker that reaches most brokers is not outdated: the controller then has no majority anywhere.
func (n *Node) Outdated() bool {
	brokers := n.Image().Brokers
	if n.sick(n.self) {
		return len(brokers) > 1
	}
	if isolated, _ := n.Isolated(); !isolated {
		return false
	}
	working := 0
	for id := range brokers {
		working += int(countOf(n.Works(id)))
	}
	return working <= len(brokers)/2
}

// Fault returns an error if this broker is sick, or is cut off from brokers that are alive.
func (n *Node) Fault() error {
	if n.sick(n.self) {
		return fmt.Errorf("broker %d does not work: %s", n.self, n.faultOf(n.self))
	}
	if !n.Outdated() {
		return nil
	}
	brokers, unreachable := n.Image().Brokers, 0
	for id := range brokers {
		unreachable += int(countOf(n.Alive(id) && n.health.State(id) == health.Unreachable))
	}
	if 2*unreachable < len(brokers) {
		return nil
	}
	return fmt.Errorf("broker %d is cut off: other brokers run, but it cannot reach them on the cluster port", n.self)
}

// faultOf returns why a live broker is not dependable, or "" if no reason is known.
func (n *Node) faultOf(id int32) string {
	switch state := n.health.State(id); {
	case state.Sick():
		return state.String()
	case n.health.Stalled(id):
		return "its disk has not completed a sync for several seconds"
	}
	return ""
}

// dependable reports whether a survey may count a broker's replicas.
func (n *Node) dependable(id int32) bool { return n.Works(id) && !n.health.Stalled(id) }

func (n *Node) lagging() bool { return n.health.State(n.self) == health.Lagging }

// sick reports whether a broker is alive but known not to work. A broker that has just been discovered neither works
// nor is sick.
func (n *Node) sick(id int32) bool { return n.Alive(id) && n.health.State(id).Sick() }

// replicates reports whether it is worth waiting for a broker's replicas. Raft does not need current metadata.
func (n *Node) replicates(id int32) bool { return n.Alive(id) && n.health.State(id).Replicates() }

// replicating tells the failover driver which brokers can take part in an election.
type replicating struct{ node *Node }

func (r replicating) IsAlive(id int32) bool { return r.node.replicates(id) }

func (n *Node) newHealthMonitor() *health.Monitor {
	return health.NewMonitor(health.Options{
		Self: n.self, Unheard: n.timing.Unheard, Stall: n.timing.Stall, OnChange: n.onHealth,
	})
}

func (n *Node) probeDisk(ctx context.Context) {
	n.diskProbe.Run(ctx, n.opt.FS, filepath.Join(n.opt.DataDir, datadir.ProbeFile), n.timing.Probe)
}

func (n *Node) healthReport() health.Report {
	return health.Report{Hung: n.diskProbe.Hung.Load(), Stalled: n.diskProbe.Stalled.Load(), Version: n.Image().Version}
}

// checkHealth is called once in each ping interval.
func (n *Node) checkHealth() {
	n.diskProbe.Tick(n.timing.Ping, n.timing.Stall)
	n.health.Tick(n.timing.Ping, n.knownBrokers(), n.healthReport())
}

// onHealth is called when the state of a broker changes.
func (n *Node) onHealth(node int32, from, to health.State) {
	switch {
	case !n.Alive(node):
		return
	case to.Sick() && !from.Sick():
		n.peerLog.sick(node, to)
	case from.Sick() && !to.Sick():
		n.peerLog.works(node)
	}
	n.sleep.refresh()
	if !to.Replicates() {
		n.failover.NodeDown()
	}
}

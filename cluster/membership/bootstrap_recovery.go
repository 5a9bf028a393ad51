package membership

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/internal/retry"
)

// clusterMembers returns the live brokers that belong to a cluster, according to gossip.
func (f *Bootstrapper) clusterMembers() (list []controller.Member) {
	for id, m := range f.peers.Gossip().Known() {
		if m.Alive && m.ClusterID != "" {
			list = append(list, controller.Member{Node: id, Incarnation: m.Incarnation})
		}
	}
	return list
}

// recoveryCheckInterval is how often a broker that waits to join asks whether the cluster needs a recovery.
const recoveryCheckInterval = time.Second

// CheckRecovery updates the result of Reported until this broker belongs to a cluster.
func (f *Bootstrapper) CheckRecovery(ctx context.Context) {
	for retry.Sleep(ctx, recoveryCheckInterval) == nil && f.metadata.ClusterID() == "" {
		// All members that answer must agree, because one of them may have outdated voters.
		var reported *peers.Voting
		views := f.fetchViews(ctx, f.clusterMembers())
		for _, view := range views {
			reported = view.NeedsRecovery
			if reported == nil {
				break
			}
		}
		if reported != nil {
			reported.SetRememberedBy(slices.Sorted(maps.Keys(views)))
		}
		f.reported.Store(reported)
	}
}

// Reported returns the voters of an existing cluster while its members report that it needs a recovery, and otherwise
// nil.
func (f *Bootstrapper) Reported() *peers.Voting { return f.reported.Load() }

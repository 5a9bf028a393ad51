package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/internal/retry"
)

// A broker that restarts on an empty disk is alive, but has neither the vote nor the replicas of its predecessor. It
// can join only through the controller. If half of the voters or more are in this state, no controller can be elected
// (docs/design/operate.md). This file only finds that out, so that the status can say so.

// Voting describes the controller's voters, and the brokers that run without their data.
type Voting struct {
	Voters []int32 `json:"voters"`
	// EmptyDisks lists the brokers, voters or not, that run on an empty disk and have not joined with it.
	EmptyDisks []int32 `json:"empty_disks"`
	// rememberedBy lists the members that have reported this to a broker with an empty disk.
	rememberedBy []int32
}

// emptyVoters returns the voters that run on an empty disk.
func (v Voting) emptyVoters() []int32 {
	return slices.DeleteFunc(slices.Clone(v.Voters), func(id int32) bool { return !slices.Contains(v.EmptyDisks, id) })
}

// needsRecovery reports whether the voters that may still have their disks are too few to elect a controller.
func (v Voting) needsRecovery() bool {
	return len(v.Voters) > 0 && 2*len(v.emptyVoters()) >= len(v.Voters)
}

// recoveryError returns ErrNoMajority with the remedy if needsRecovery is true, and nil otherwise.
func (v Voting) recoveryError() error {
	if !v.needsRecovery() {
		return nil
	}
	afresh := ""
	if len(v.rememberedBy) > 0 {
		afresh = fmt.Sprintf(". The old cluster is remembered by brokers %v; to start a new one instead, stop them "+
			"and delete their data", v.rememberedBy)
	}
	return fmt.Errorf("%w: brokers %v vote, and %v have restarted on empty disks. Waiting cannot help: restart them "+
		"with their old disks, or see `balsa cluster recover --help`%s",
		ErrNoMajority, v.Voters, v.emptyVoters(), afresh)
}

// runsOnEmptyDisk reports whether a member is alive, and has never joined a cluster with its disk.
func runsOnEmptyDisk(m gossip.Member) bool { return m.Alive && m.ClusterID == "" && !m.HasState }

// voting returns what this broker's own data and gossip show. A broker that belongs to no cluster finds no empty disks.
func (pv *peerView) voting() Voting {
	v := Voting{Voters: pv.metadata.Voters()}
	slices.Sort(v.Voters)
	if pv.metadata.ClusterID() == "" {
		return v
	}

	img, members := pv.metadata.Image(), pv.ctl.Members()
	for id, m := range pv.knownMembers() {
		// A different disk alone proves nothing: it may have joined while this broker was down.
		if !runsOnEmptyDisk(m) || !pv.Alive(id) {
			continue
		}

		// After a restart without a controller, the image may be empty, but the members are known.
		replacesBroker := img.Brokers[id] != nil && img.Brokers[id].Incarnation != m.Incarnation
		replacesVoter := slices.ContainsFunc(members, func(s controller.MemberStatus) bool {
			return s.Node == id && s.Voter && !s.OnDisk(m.Incarnation)
		})
		if replacesBroker || replacesVoter {
			v.EmptyDisks = append(v.EmptyDisks, id)
		}
	}
	slices.Sort(v.EmptyDisks)
	return v
}

// Voting returns the voters and the empty disks. A broker whose own disk is empty knows them only if the cluster's
// members report that a recovery is needed.
func (n *Node) Voting() Voting {
	if reported := n.bootstrapper.reported.Load(); reported != nil && n.ClusterID() == "" {
		return *reported
	}
	return n.peers.voting()
}

// clusterMembers returns the live brokers that belong to a cluster, according to gossip.
func (f *bootstrapper) clusterMembers() (list []controller.Member) {
	for id, m := range f.peers.gossip.Known() {
		if m.Alive && m.ClusterID != "" {
			list = append(list, controller.Member{Node: id, Incarnation: m.Incarnation})
		}
	}
	return list
}

// recoveryCheckInterval is how often a broker that waits to join asks whether the cluster needs a recovery.
const recoveryCheckInterval = time.Second

// recoveryCheckLoop sets f.reported until this broker belongs to a cluster.
func (f *bootstrapper) recoveryCheckLoop(ctx context.Context) {
	for retry.Sleep(ctx, recoveryCheckInterval) == nil && f.metadata.ClusterID() == "" {
		// All members that answer must agree, because one of them may have outdated voters.
		var reported *Voting
		views := f.fetchViews(ctx, f.clusterMembers())
		for _, view := range views {
			reported = view.NeedsRecovery
			if reported == nil {
				break
			}
		}
		if reported != nil {
			reported.rememberedBy = slices.Sorted(maps.Keys(views))
		}
		f.reported.Store(reported)
	}
}

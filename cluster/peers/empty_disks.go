package peers

import (
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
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

// SetRememberedBy records the members that have reported v to this broker, whose own disk is empty.
func (v *Voting) SetRememberedBy(members []int32) { v.rememberedBy = members }

// emptyVoters returns the voters that run on an empty disk.
func (v Voting) emptyVoters() []int32 {
	return slices.DeleteFunc(slices.Clone(v.Voters), func(id int32) bool { return !slices.Contains(v.EmptyDisks, id) })
}

// NeedsRecovery reports whether the voters that may still have their disks are too few to elect a controller.
func (v Voting) NeedsRecovery() bool {
	return len(v.Voters) > 0 && 2*len(v.emptyVoters()) >= len(v.Voters)
}

// RecoveryError returns ErrNoMajority with the remedy if NeedsRecovery is true, and nil otherwise.
func (v Voting) RecoveryError() error {
	if !v.NeedsRecovery() {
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

// RunsOnEmptyDisk reports whether a member is alive, and has never joined a cluster with its disk.
func RunsOnEmptyDisk(m gossip.Member) bool { return m.Alive && m.ClusterID == "" && !m.HasState }

// Voting returns what this broker's own data and gossip show. A broker that belongs to no cluster finds no empty disks.
func (pv *View) Voting() Voting {
	v := Voting{Voters: pv.metadata.Voters()}
	slices.Sort(v.Voters)
	if pv.metadata.ClusterID() == "" {
		return v
	}

	img, members := pv.metadata.Image(), pv.ctl.Members()
	for id, m := range pv.KnownMembers() {
		// A different disk alone proves nothing: it may have joined while this broker was down.
		if !RunsOnEmptyDisk(m) || !pv.Alive(id) {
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

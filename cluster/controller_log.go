package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/votes"
)

// This file opens the controller's log, and replaces it if it is damaged or its disk is an older copy.

// openController starts this broker's member of the controller group. If the member's log is damaged, the broker
// rejoins under a new member ID (the next generation) and copies the log from the leader. The leader removes the old
// member first. If no other broker is known, openController fails instead, because this broker has the only copy of the
// metadata.
func (n *Node) openController() (*controller.Controller, error) {
	c, err := n.startController()
	if !errors.Is(err, votes.ErrDamaged) && !errors.Is(err, controller.ErrLost) && !errors.Is(err, meta.ErrCorrupt) {
		return c, err
	}
	if n.ClusterID() == "" || n.alone() {
		return nil, fmt.Errorf("%w. No other broker is known (--join) from which the metadata could be copied", err)
	}
	n.log.Error("The controller's log on this disk is damaged: it is rebuilt from the other brokers", "err", err)
	if replaceErr := n.replaceControllerMember(0); replaceErr != nil {
		return nil, fmt.Errorf("%w. %w", err, replaceErr)
	}
	return n.startController()
}

// replaceControllerMember quarantines the controller's log, and gives this disk a generation above its own and above
// the given one.
func (n *Node) replaceControllerMember(used uint8) error {
	// An older balsa.meta may have been restored from a backup, and a generation must never be reused.
	next := n.identity
	inLog := controller.GenerationIn(filepath.Join(n.opt.DataDir, datadir.ControllerDir), next.Incarnation)
	next.Generation = max(next.Generation, inLog, used) + 1
	if next.Generation == 0 {
		return fmt.Errorf("the controller's log on this disk was replaced %d times: use another disk",
			controller.Generations)
	}

	// The identity is saved first, so that the old member cannot return.
	if err := next.Save(n.opt.FS, n.opt.DataDir); err != nil {
		return err
	}
	n.identity = next
	return n.store.Quarantine(datadir.ControllerDir)
}

func (n *Node) startController() (*controller.Controller, error) {
	return controller.Open(controller.Options{
		Dir: filepath.Join(n.opt.DataDir, datadir.ControllerDir), Node: n.self,
		Incarnation: n.identity.Member().Incarnation, Mux: n.mux,
		WasMember: n.ClusterID() != "", ReserveBytes: n.opt.ReserveBytes, OnStore: n.opt.ControllerStore,
		OnVote: n.opt.VoteStore, Timing: n.timing.Controller, Logger: n.log, Admit: n.peers.Admit,
		Voters:       func() int { return n.Config().ControllerVoters() },
		VoterTimeout: func() time.Duration { return n.Config().ControllerVoterTimeout() },
		Limits: func() meta.Policy {
			return meta.Policy{MaxTopics: n.Config().MaxTopics(), MaxPartitions: n.Config().MaxPartitions()}
		},
		Peers: func() []int32 {
			if !n.peers.IsStarted() {
				return nil
			}
			return n.peers.Liveness().Peers()
		},
	})
}

// alone reports whether this broker has never seen another broker and was started without --join.
func (n *Node) alone() bool {
	return len(n.opt.Join) == 0 && len(gossip.LoadHints(n.opt.FS, n.opt.DataDir)) == 0
}

// demoteOutdatedDisk takes away all votes of a disk whose verdict is a rebuild, and deletes nothing. Its replicas
// become unclean (safety rule 13), and it rejoins the controller group as a new member. The history is stored last, so
// a crash repeats all steps. No replica may be open.
func (n *Node) demoteOutdatedDisk() error {
	h := n.witness.History()
	if !h.Outdated.Rebuild {
		return nil
	}
	n.log.Warn("This broker gives up its votes", "reason", n.witness.Objection())

	// The original may also have had replicas of which the copy knows nothing.
	if err := n.store.Votes().SetForgottenBelow(votes.AllForgotten); err != nil {
		return err
	}
	if err := n.store.DistrustReplicas(); err != nil {
		return err
	}
	if err := n.replaceControllerMember(h.Outdated.Generation); err != nil {
		return err
	}

	h.StartOver(h.Outdated.Tick)
	if err := h.Save(n.opt.FS, n.opt.DataDir); err != nil {
		return err
	}
	n.witness.Restart(h)
	return nil
}

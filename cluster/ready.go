package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
)

// ErrControllerElection means that a broker which had joined knows no controller, but that one can be elected.
var ErrControllerElection = errors.New("no controller is known: one is being elected")

// Ready returns nil if the broker has joined, is not isolated and has opened its replicas, except those that sleep.
// Failed replicas are ignored; Status reports them.
func (n *Node) Ready() error {
	if err := n.Joined(); err != nil {
		return err
	}
	if isolated, _ := n.Lease.Isolated(); isolated {
		return lease.ErrIsolated
	}
	if total, opening, _ := n.replicas.Counts(); opening > 0 {
		return fmt.Errorf("%d of %d replicas are being opened", opening, total)
	}
	return n.sleep.Starting()
}

// Serves returns nil if clients may connect: the broker has joined and has opened its replicas of internal topics.
// Without these replicas, the broker would respond as if there were no groups or transactions. Other replicas may still
// be opening, which can take minutes after a crash.
func (n *Node) Serves() error {
	if err := n.Joined(); err != nil {
		return err
	}
	if opening := n.replicas.OpeningInternal(); opening > 0 {
		return fmt.Errorf("replicas of internal topics are being opened (%d left)", opening)
	}
	return n.sleep.Starting()
}

// Joined returns nil if the broker knows a controller and has registered since its start, so that its metadata is
// current. Otherwise the error says what is missing.
func (n *Node) Joined() error {
	if n.ctx.Err() != nil {
		return errors.New("closing")
	}
	if err := n.witness.Objection(); err != nil {
		return err
	}
	refused, imageErr := n.registrar.Failures()
	if imageErr != nil {
		return imageErr
	}
	if err := n.ctl.Err(); err != nil {
		return fmt.Errorf("this broker's member of the controller group has stopped, start the broker again: %w", err)
	}
	if n.Controller() < 0 || n.ClusterID() == "" || !n.replicas.Reconciled.Load() {
		return n.whyNoController(refused)
	}
	b := n.Image().Brokers[n.self]
	if b == nil || b.Incarnation != n.incarnation || b.Fenced || !n.Metadata.Registered() {
		if refused != nil {
			return fmt.Errorf("not registered: %w", refused)
		}
		return errors.New("not registered with the controller")
	}
	return nil
}

// Voting returns the voters and the empty disks. A broker whose own disk is empty knows them only if the cluster's
// members report that a recovery is needed.
func (n *Node) Voting() peers.Voting {
	if reported := n.bootstrapper.Reported(); reported != nil && n.ClusterID() == "" {
		return *reported
	}
	return n.peers.Voting()
}

// Fork returns why this broker and another refuse each other, or nil if it knows of no fork.
func (n *Node) Fork() error { return n.witness.Fork() }

// whyNoController explains why the broker knows no controller. The argument is the result of its last registration.
func (n *Node) whyNoController(refused error) error {
	// These causes need an operator.
	voting := n.Voting()
	if err := voting.RecoveryError(); err != nil {
		return err
	}
	if err := cmp.Or(n.Fork(), n.mux.OlderPeer(), n.gossip.RefusedLately()); err != nil {
		return err
	}
	if _, ok := errors.AsType[*meta.Error](refused); ok { // a rejected broker never learns of a controller
		return fmt.Errorf("not registered: %w", refused)
	}

	// A broker with an empty disk either joins a cluster or bootstraps one.
	if n.ClusterID() == "" && !n.ctl.HasState() && n.bootstrapper.ClusterExists() {
		return errors.New("no controller is known: this broker has an empty disk, and waits to join the existing " +
			"cluster; run `balsa cluster status` against another broker")
	}
	if here, of := n.bootstrapper.Progress(); of > 1 {
		lookingFor := ""
		if targets := n.gossip.Targets(); len(targets) > 0 {
			lookingFor = "; looking for " + strings.Join(targets, ", ")
		}
		return fmt.Errorf("no controller is known: %d of %d brokers needed to bootstrap the cluster are up%s",
			here, of, lookingFor)
	}
	select {
	case <-n.gossip.Asked:
	default:
		return errors.New("no controller is known, and no address in --join has answered: the broker does not " +
			"bootstrap a cluster until one does")
	}

	// A member of a cluster waits for an election, or for more voters.
	lost := n.peers.MajorityLost()
	isolated, _ := n.Lease.Isolated()
	switch {
	case lost == nil && n.Metadata.Registered() && !isolated:
		return ErrControllerElection
	case lost != nil && len(voting.EmptyDisks) > 0:
		return lost
	}
	return errors.New("no controller is known")
}

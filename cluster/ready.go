package cluster

import (
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Ready is nil if the broker works: it has joined, and its replicas are open. Damaged replicas do not count, as Status reports
// them. Otherwise the error says what is missing.
func (n *Node) Ready() error {
	if err := n.Joined(); err != nil {
		return err
	}
	if isolated, _ := n.Isolated(); isolated {
		return ErrIsolated
	}
	if total, opening, _ := n.replicas.state(); opening > 0 {
		return fmt.Errorf("%d of %d replicas are being opened", opening, total)
	}
	return nil
}

// Serves is nil if clients may connect: the broker has joined, and its replicas of internal topics are open. Without those it
// would answer as if there were no groups and no transactions. Other replicas may still be opening, for minutes after a crash.
// Those that are open may lead.
func (n *Node) Serves() error {
	if err := n.Joined(); err != nil {
		return err
	}
	if opening := n.replicas.openingInternal(n.Image()); opening > 0 {
		return fmt.Errorf("%d replicas of internal topics are being opened", opening)
	}
	return nil
}

// Joined is nil if the broker follows a controller and has registered in this run. Then its metadata is not older than its
// start. Otherwise the error says what is missing.
func (n *Node) Joined() error {
	if n.ctx.Err() != nil {
		return errors.New("closing")
	}
	n.mu.Lock()
	refused, imageErr := n.refused, n.imageErr
	n.mu.Unlock()
	if imageErr != nil {
		return imageErr
	}
	if err := n.ctl.Err(); err != nil {
		return fmt.Errorf("this broker's member of the controller group has stopped, start the broker again: %w", err)
	}
	if n.Controller() < 0 || n.ClusterID() == "" || !n.replicas.reconciled.Load() {
		if err := n.gossip.RefusedLately(); err != nil {
			return err
		}
		if _, ok := errors.AsType[*meta.Error](refused); ok { // a broker that is kept out follows nobody
			return fmt.Errorf("not registered: %w", refused)
		}
		if here, of := n.bootstrapProgress(); of > 1 {
			return fmt.Errorf("no controller is known: %d of %d brokers are here that found the cluster; looking for %s", here, of, strings.Join(n.gossip.Targets(), ", "))
		}
		select {
		case <-n.gossip.Asked:
			return errors.New("no controller is known")
		default:
			return errors.New("no controller is known, and nobody in --join has answered: a broker that is to join others founds no cluster before")
		}
	}
	if b := n.Image().Brokers[n.self]; b == nil || b.Incarnation != n.identity.Incarnation || b.Fenced || !n.registered.Load() {
		if refused != nil {
			return fmt.Errorf("not registered: %w", refused)
		}
		return errors.New("not registered with the controller")
	}
	return nil
}

// bootstrapProgress returns how many of the brokers that are to found a cluster are alive, this one among them, and how many it takes. Both are 0 if there is
// a cluster, or this broker founds none.
func (n *Node) bootstrapProgress() (here, of int) {
	if n.ClusterID() != "" || n.ctl.HasState() {
		return 0, 0
	}
	here = 1
	for id, m := range n.gossip.Known() {
		if id != n.self && m.Alive && m.Expect == n.bootstrapper.expect {
			here++
		}
	}
	return here, n.bootstrapper.expect
}

func (n *Node) setRefused(err error) {
	n.mu.Lock()
	n.refused = err
	n.mu.Unlock()
}

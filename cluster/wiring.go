package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/opener"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/safety"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/upkeep"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// This file connects the transport, gossip, the leader table, the failover driver and the replica table.

// electable adapts the replica table and the controller group to the failover driver.
type electable struct {
	metadata   *metaclient.Client
	replicas   *replica.Table
	ctlReplica *failover.Replica
}

func (e electable) Get(id uint64) (*failover.Replica, bool) {
	if id == e.ctlReplica.Self.ID {
		return e.ctlReplica, true
	}
	if r, ok := e.replicas.Get(id); ok {
		return &r.Replica, true
	}
	return nil, false
}

func (e electable) Open() []*failover.Replica {
	open := e.replicas.Open()
	out := make([]*failover.Replica, len(open), len(open)+1)
	for i, r := range open {
		out[i] = &r.Replica
	}
	if e.metadata.ClusterID() != "" { // the bootstrap starts the first election itself
		out = append(out, e.ctlReplica)
	}
	return out
}

// controllerGroup presents the controller group to the failover driver, which elects its leader like a partition's.
type controllerGroup struct {
	*controller.Election
	metadata *metaclient.Client
}

// Voters returns the voters in the order of Raft's configuration, except that drained brokers come last.
func (g controllerGroup) Voters() []partition.Replica {
	img := g.metadata.Image()
	var preferred, drained []partition.Replica
	for _, v := range failover.Voters(g.Raft()) {
		if img.Draining(v.Node) {
			drained = append(drained, v)
		} else {
			preferred = append(preferred, v)
		}
	}
	return append(preferred, drained...)
}

// moverHost implements moves.Sleeper.
type moverHost struct {
	*sleep.Sleeper
	opener *opener.Opener
}

func (h moverHost) CopyOpener(at *partition.SleepPoint, log *partition.LogCopy) replica.OpenFunc {
	return h.opener.CopyOpener(at, log)
}

// replicating tells the failover driver which brokers can take part in an election.
type replicating struct{ peers *peers.View }

func (r replicating) IsAlive(id int32) bool { return r.peers.Replicates(id) }

// resigned is called when another broker has resigned as a partition's leader.
func (n *Node) resigned(l *leaders.Leadership) {
	if r, ok := n.replicas.Find(l.Key); ok {
		n.failover.Resigned(&r.Replica, l.Node)
	}
}

// awaitStart blocks until Start has finished. It returns false if the node stops first.
func (n *Node) awaitStart() bool {
	select {
	case <-n.started:
		return true
	case <-n.ctx.Done():
		return false
	}
}

// onPeer is called when a connection to another broker is made or lost. It must not block.
func (n *Node) onPeer(e transport.PeerEvent) {
	if !n.peers.IsStarted() {
		return
	}
	n.peers.RecordLink(e)
	if e.Up {
		n.failover.NodeUp(e.Node)
		n.announce.Pull(e.Node)
		n.mux.Notify(e.Node, wire.KindPing, n.peers.Ping())
		n.witness.ShowMark(e.Node)
	}
}

// onAlive is called when another broker goes down or comes back.
func (n *Node) onAlive(node int32, alive bool) {
	if alive {
		n.announce.Pull(node)
		n.sleep.Refresh()
		return
	}
	n.sleep.RecordOffer(node, locate.OfferNone) // it may come back as a new process
	n.sleep.Refresh()
	n.failover.NodeDown()
}

// onHealth is called when the state of a live broker changes.
func (n *Node) onHealth(to health.State) {
	n.sleep.Refresh()
	if !to.Replicates() {
		n.failover.NodeDown()
	}
}

// refusalOf returns why the connections of a broker that runs are refused, or "".
func (n *Node) refusalOf(id int32) string {
	if fault := n.witness.FaultOf(id); fault != "" {
		return fault
	}
	why := cmp.Or(n.mux.Insecure()[fmt.Sprintf("broker %d", id)], n.gossip.MismatchOf(id))
	if why != "" && !n.peers.Broker(id).Ended() {
		return "its security settings do not fit those of the cluster (" + why + ")"
	}
	return ""
}

// OnCall sets the handler for one kind of request. Handlers are not called until Start has finished.
func (n *Node) OnCall(k wire.Kind, f calls.ServeFunc) {
	n.mux.Handle(k, func(ctx context.Context, from int32, payload []byte) ([]byte, error) {
		if !n.awaitStart() {
			return nil, transport.ErrClosed
		}
		if from != n.self {
			n.peers.Liveness().RecordContact(from)
		}
		return f(ctx, from, payload)
	})
}

// registerHandlers directs each kind of request to its part. The parts need not exist yet, because a handler runs only
// after Start has finished.
func (n *Node) registerHandlers() {
	handle := func(k wire.Kind, f func(from int32, payload []byte) ([]byte, error)) {
		n.OnCall(k, func(_ context.Context, from int32, payload []byte) ([]byte, error) { return f(from, payload) })
	}
	handle(wire.KindPing, func(from int32, b []byte) ([]byte, error) {
		if o, ok := n.peers.RecordPing(from, b); ok {
			n.sleep.RecordOffer(from, min(locate.Offer(o), locate.OfferUnresolved))
		}
		return n.clock.AnswerPing(), nil
	})
	handle(wire.KindRound, func(_ int32, b []byte) ([]byte, error) { return n.failover.Answer(b) })
	handle(wire.KindAnnounce, func(_ int32, b []byte) ([]byte, error) { return n.announce.Receive(b) })
	handle(wire.KindPull, func(_ int32, b []byte) ([]byte, error) { return n.announce.AnswerPull(b) })
	handle(wire.KindChanges, func(_ int32, b []byte) ([]byte, error) { return n.announce.AnswerChanges(b) })
	handle(wire.KindTerms, func(_ int32, b []byte) ([]byte, error) { return n.sleep.AnswerTerms(b) })
	handle(wire.KindStopping, n.peers.ReceiveStop)
	handle(wire.KindMark, n.witness.Receive)
	handle(wire.KindDigest, n.announce.AnswerDigest)
	handle(wire.KindBootstrap, func(int32, []byte) ([]byte, error) { return n.bootstrapper.Answer() })
	handle(wire.KindRecovery, func(_ int32, b []byte) ([]byte, error) { return n.replicas.AnswerReports(b) })
	handle(wire.KindConfirm, func(_ int32, b []byte) ([]byte, error) { return n.locator.AnswerConfirm(b) })
	handle(wire.KindCleaned, func(_ int32, b []byte) ([]byte, error) { return n.cleaner.AnswerCleaned(b) })
	handle(wire.KindThrottle, func(_ int32, b []byte) ([]byte, error) { return n.throttler.AnswerThrottle(b) })
	handle(wire.KindOffsets, func(_ int32, b []byte) ([]byte, error) { return locate.AnswerOffsets(b, n.localOffsets) })
	calls.Serve(n, upkeep.LagHandler(func() *upkeep.FullFollowers { return n.fullFollowers }))
	calls.Serve(n, safety.IntentHandler(func() *safety.StopGate { return n.stopGate }))
	n.Repair.Serve(n.ctx, n)
	n.planner.Serve(n, n.disk.Measure)
	n.sleepMover.Serve(n)
	n.Credentials.Serve(n)
	n.mux.Handle(wire.KindKafka, n.answerForwarded)
	n.mux.Handle(wire.KindVersion, func(ctx context.Context, _ int32, b []byte) ([]byte, error) {
		if !n.awaitStart() {
			return nil, transport.ErrClosed
		}
		return n.Lease.AnswerVersion(ctx, b)
	})
}

// campaigner is the transport as the failover driver uses it. Its elections skip the terms that appointments have taken
// (rule E2).
type campaigner struct {
	*transport.Mux
	self     int32
	metadata *metaclient.Client
	replicas *replica.Table
}

func (c campaigner) TimeoutNow(id uint64) error {
	if r, ok := c.replicas.Get(id); ok {
		before := uint64(max(c.metadata.Image().Appointment(r.Key).MinTerm(c.self)-1, 0))
		if ra := r.Raft(); ra != nil && ra.CurrentTerm() < before {
			if err := c.RaiseTerm(id, before); err != nil {
				return err
			}
		}
	}
	return c.Mux.TimeoutNow(id)
}

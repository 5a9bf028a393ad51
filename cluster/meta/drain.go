package meta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// DrainBroker marks a broker as drained, or removes the mark. The last undrained broker cannot be drained.
type DrainBroker struct {
	ID      int32
	Drained bool
}

// DecommissionBroker marks a broker as leaving. The controller then moves its replicas away, and retires it when none
// is left. Cancel removes the mark and reverts the moves in progress; completed moves are kept.
type DecommissionBroker struct {
	ID     int32
	Cancel bool
}

// RetireBroker unregisters a leaving broker that holds no replica, and bars its disk from registering again.
type RetireBroker struct {
	ID          int32
	Incarnation uint64
}

// maxRetired limits the list of decommissioned disks that may not register again. A disk that has dropped off the list
// could register, but only as an empty broker, because its replica IDs no longer exist.
const maxRetired = 1000

func (DrainBroker) kind() kind        { return kindDrainBroker }
func (DecommissionBroker) kind() kind { return kindDecommissionBroker }
func (RetireBroker) kind() kind       { return kindRetireBroker }

func (c DrainBroker) encode(w *writer)        { w.varint(int64(c.ID)); w.bool(c.Drained) }
func (c DecommissionBroker) encode(w *writer) { w.varint(int64(c.ID)); w.bool(c.Cancel) }
func (c RetireBroker) encode(w *writer)       { w.varint(int64(c.ID)); w.fixed64(c.Incarnation) }

// drainState describes the broker's state for error messages.
func (b *Broker) drainState() string {
	if b.Leaving {
		return "being decommissioned"
	}
	return "drained"
}

// checkDrainable checks that a broker may be drained or decommissioned. At least one undrained broker must remain.
func (i *Image) checkDrainable(id int32) error {
	if i.Features.Epoch == 0 {
		return refuse(kerr.UnsupportedVersion,
			"Not every broker of the cluster supports draining and decommissioning yet.")
	}
	for _, b := range i.Brokers {
		if b.ID != id && !b.draining() {
			return nil
		}
	}
	return refuse(kerr.InvalidRequest,
		"broker %d is the last one that is not drained: no broker would be left to take over", id)
}

func (c DrainBroker) apply(e *edit) (any, error) {
	b := e.img.Brokers[c.ID]
	switch {
	case b == nil:
		return nil, e.img.unknownBroker(c.ID)
	case b.Drained == c.Drained && !b.Leaving:
		return nil, nil
	case b.Leaving && !c.Drained:
		return nil, refuse(kerr.InvalidRequest, "broker %d is being decommissioned: cancel that first", c.ID)
	case c.Drained:
		if err := e.img.checkDrainable(c.ID); err != nil {
			return nil, err
		}
	}
	next := *b
	next.Drained = c.Drained
	e.putBroker(&next)
	return nil, nil
}

func (c DecommissionBroker) apply(e *edit) (any, error) {
	b := e.img.Brokers[c.ID]
	switch {
	case b == nil:
		return nil, e.img.unknownBroker(c.ID)
	case b.Leaving != c.Cancel:
		return nil, nil
	case !c.Cancel:
		if err := e.img.checkDrainable(c.ID); err != nil {
			return nil, err
		}
	}
	next := *b
	next.Leaving = !c.Cancel
	e.putBroker(&next)
	if c.Cancel {
		e.undoMovesFrom(c.ID)
	}
	return nil, nil
}

// undoMovesFrom cancels the reassignments that move a replica off a broker. A reassignment continues if its original
// brokers are no longer valid.
func (e *edit) undoMovesFrom(node int32) {
	var back []SetReplicas
	for t := range e.img.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Recovery == nil && slices.Contains(p.RemovingNodes(), node) {
				back = append(back, SetReplicas{Topic: t.ID, Partition: p.ID, Epoch: p.Epoch, Nodes: p.Reassign.Before})
			}
		}
	}
	for _, c := range back {
		_, _ = c.apply(e) // a rejected command changes nothing
	}
}

func (c RetireBroker) apply(e *edit) (any, error) {
	b, err := e.img.sameBroker(c.ID, c.Incarnation)
	if err != nil {
		if e.img.retired(c.ID, c.Incarnation) {
			return nil, nil // a retry
		}
		return nil, err
	}
	if !b.Leaving {
		return nil, refuse(kerr.InvalidRequest, "broker %d is not being decommissioned", c.ID)
	}
	if _, err := (RemoveBroker{ID: c.ID}).apply(e); err != nil {
		return nil, err
	}
	list := append(slices.Clone(e.img.Retired), Retired{c.ID, c.Incarnation})
	e.img.Retired = list[max(0, len(list)-maxRetired):]
	return nil, nil
}

func (i *Image) unknownBroker(id int32) error {
	return refuse(kerr.BrokerIDNotRegistered, "broker %d is not registered", id)
}

func (i *Image) retired(node int32, incarnation uint64) bool {
	return slices.Contains(i.Retired, Retired{node, incarnation})
}

// replicaHolders returns the brokers that have a usable replica of a partition, including replicas that are being
// removed.
func (i *Image) replicaHolders(p *Partition) []int32 {
	var nodes []int32
	for _, r := range slices.Concat(p.Replicas, p.Removing) {
		if b := i.Brokers[r.Node]; b != nil && b.Incarnation == r.Incarnation {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// brokerMark is the encoded form of a broker's Drained and Leaving flags.
type brokerMark struct {
	id               int32
	drained, leaving bool
}

func (i *Image) marks() []brokerMark {
	var list []brokerMark
	for id, b := range i.Brokers {
		if b.draining() {
			list = append(list, brokerMark{id, b.Drained, b.Leaving})
		}
	}
	slices.SortFunc(list, func(a, b brokerMark) int { return int(a.id) - int(b.id) })
	return list
}

func (w *writer) marks(list []brokerMark) {
	w.uvarint(uint64(len(list)))
	for _, m := range list {
		w.varint(int64(m.id))
		w.flags(m.drained, m.leaving)
	}
}

func (r *reader) marks() []brokerMark {
	list := make([]brokerMark, r.count(2))
	for i := range list {
		m := brokerMark{id: r.int32()}
		flags := r.Byte()
		m.drained, m.leaving = flags&1 != 0, flags&2 != 0
		if flags == 0 || flags > 3 || i > 0 && m.id <= list[i-1].id {
			r.fail("marks")
		}
		list[i] = m
	}
	return list
}

func (w *writer) retired(list []Retired) {
	w.uvarint(uint64(len(list)))
	for _, d := range list {
		w.varint(int64(d.Node))
		w.fixed64(d.Incarnation)
	}
}

func (r *reader) retired() []Retired {
	return readListOrNil(r, 9, func() Retired { return Retired{Node: r.int32(), Incarnation: r.Uint64()} })
}

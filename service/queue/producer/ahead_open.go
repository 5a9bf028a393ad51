package producer

import (
	"sync/atomic"
	"time"
)

// A message that arrives just after a batch has left would wait for that batch's commit, and then for its own. If the
// distance between the brokers makes up much of a commit, the open batch is therefore closed before it is full, and is
// sent ahead. Such batches are spread evenly over the time of a commit, so they still grow with the load.

// minAheadDistance is the time on the network from which smaller batches are worth their requests and log entries.
const minAheadDistance = time.Millisecond

// pacing decides when the open batch is sent ahead. producer.mu guards all fields except took.
type pacing struct {
	took atomic.Int64 // the duration of the last attempt

	sent      time.Time // when the last batch was first sent
	scheduled bool      // a timer will call sendOpenBatch
	declined  bool      // the open batch waits for its turn, at least until the next turn begins
}

// paceLocked sends the open batch ahead when its time has come. It is called whenever that may have become possible.
func (p *producer) paceLocked() {
	if p.leading == 0 || p.pace.scheduled || p.pace.declined || p.next.count == 0 {
		return
	}

	// In an overloaded cluster, a commit consists of waiting for CPU time and disks, and more entries would prolong it.
	took := time.Duration(p.pace.took.Load())
	if took == 0 || len(p.full) >= maxAhead || p.distance() < max(took/maxAhead, minAheadDistance) {
		p.pace.declined = true
		return
	}

	// Even a batch that is due gets a timer, so that the rest of a client's burst can join it.
	p.pace.scheduled = true
	time.AfterFunc(time.Until(p.nextDueLocked()), p.sendOpenBatch)
}

func (p *producer) nextDueLocked() time.Time {
	return p.pace.sent.Add(time.Duration(p.pace.took.Load()) / (maxAhead + 1))
}

// sendOpenBatch closes the open batch and sends it ahead, if the batches before it are all on their way.
func (p *producer) sendOpenBatch() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.scheduled = false
	if p.leading == 0 || p.next.count == 0 {
		return
	}

	// Batches may have filled up, or had their turns, since the timer was set.
	p.sendAheadLocked()
	if time.Now().Before(p.nextDueLocked()) {
		p.paceLocked()
		return
	}

	waiting := len(p.full)
	isNext := waiting == 0 || (waiting < maxAhead && p.full[waiting-1].ahead != nil)
	if !isNext || !p.next.mayGoAhead() || !p.maySendAhead() {
		p.pace.declined = true
		return
	}
	p.full = append(p.full, p.next)
	p.next = p.emptyLocked()
	p.sendAheadLocked()
}

// distance estimates how long a batch and its answers travel between brokers. It is 0 if that is unknown.
func (p *producer) distance() time.Duration {
	node := p.s.Node
	leader, led := node.Leader(p.key.Topic, p.key.Partition)
	_, placement, exists := node.Image().Lookup(p.key.Topic, p.key.Partition)
	if !led || !exists {
		return 0
	}

	// This broker knows only its own round trips, so it assumes that the leader's followers are equally far away.
	if leader.Node != p.s.Self {
		return 2 * node.RoundTrip(leader.Node)
	}
	var farthest time.Duration
	for _, replica := range placement.Replicas {
		if replica.Node != p.s.Self {
			farthest = max(farthest, node.RoundTrip(replica.Node))
		}
	}
	return farthest
}

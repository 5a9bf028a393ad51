//go:build linux

package simulation

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// stepPause separates the steps of a move, which otherwise ends before a fault can strike.
const stepPause = 600 * time.Millisecond

// moveState is the progress of a move that replaces the leader among three replicas.
type moveState struct {
	members, voters      int
	reported, handedOver bool
}

var moveStates = []moveState{
	{members: 4, voters: 3},
	{members: 4, voters: 4},
	{members: 4, voters: 4, reported: true},
	{members: 4, voters: 4, reported: true, handedOver: true},
	{members: 3, voters: 3, reported: true, handedOver: true},
}

// After each step of a move, a fault strikes the old replica, the new replica or the controller. Every move ends, and
// no acknowledged record is lost. BALSA_SEED chooses the faults.
func TestFaultAfterEveryStepOfAMove(t *testing.T) {
	wholeOnly(t)
	seed, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	o := Options{Seed: seed, Brokers: 4, Dir: tempDir(t), Policy: "fsync", Latency: time.Millisecond}
	o.Timing.MemberPause = stepPause
	bubble(t, func(t *testing.T) {
		c := startCluster(t, o)
		topic, err := c.CreateTopic(t.Context(), "orders", 1)
		testkit.Must(t, err)
		w, stop := &writer{}, make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { w.run(c, topic.ID, 0, stop) })
		end := sync.OnceFunc(func() {
			close(stop)
			wg.Wait()
		})
		defer end()
		kinds := []Kind{Kill, Power, Isolate}
		for i, state := range moveStates {
			for role := range 3 {
				from, to := c.moveUntil(t, topic, state)
				victim := []int32{from, to, c.any().Controller()}[role]
				kind := kinds[(seed+uint64(i+role))%3]
				n := c.StartNemesis(nil, []Fault{{Kind: kind, A: int(victim - 1), For: 3 * time.Second, Seed: seed}})
				n.Wait()
				if n.Counts()[kind] != 1 || len(n.Errors()) > 0 {
					t.Fatalf("seed %d, %+v: %v %v", seed, state, n.Log(), n.Errors())
				}
			}
		}
		_, mp := c.awaitSettled(t, topic.ID)
		end()
		if lost := w.check(t, c, topic.ID, mp); lost > 0 || mp.Losses > 0 || len(w.acked) == 0 {
			t.Errorf("seed %d: %d of %d acknowledged records are lost", seed, lost, len(w.acked))
		}
	})
}

// moveUntil moves partition 0 off its leader, and returns while the move is in the given state. A new leader may act
// too soon for its state to be seen, so this can take several moves.
func (c *Cluster) moveUntil(t *testing.T, topic *meta.Topic, want moveState) (from, to int32) {
	t.Helper()
	for range 10 {
		leader, mp := c.awaitSettled(t, topic.ID)
		nodes := mp.Nodes()
		spare := slices.IndexFunc(c.Brokers, func(b *Broker) bool { return !slices.Contains(nodes, b.ID) })
		from, to = leader.ID, c.Brokers[spare].ID
		nodes[slices.Index(nodes, from)] = to
		testkit.Must(t, c.wait(recoveryLimit, func() error {
			return nodeOf(leader).Admin.Reassign(t.Context(), false,
				admin.Reassignment{Topic: topic.Name, Nodes: nodes})[0]
		}))
		for began := time.Now(); c.isMoving(topic.ID) && time.Since(began) < recoveryLimit; {
			if c.stateOfMove(topic.ID, from) == want {
				return from, to
			}
			time.Sleep(time.Millisecond)
		}
	}
	t.Fatalf("no move was seen in the state %+v", want)
	return from, to
}

// stateOfMove returns the leader's view of the move of partition 0, or the zero value if it has none.
func (c *Cluster) stateOfMove(topic meta.TopicID, from int32) moveState {
	b, p, err := c.leading(topic, 0)
	if err != nil {
		return moveState{}
	}
	_, mp, _ := nodeOf(b).Image().Lookup(topic, 0)
	if mp.Reassign == nil {
		return moveState{}
	}
	return moveState{len(p.Configuration().Servers), len(p.Group().Voters()), len(mp.Reassign.Adding) == 0, b.ID != from}
}

// isMoving reports whether a running broker knows of a move of the topic.
func (c *Cluster) isMoving(topic meta.TopicID) bool {
	return slices.ContainsFunc(c.up(), func(b *Broker) bool {
		t := nodeOf(b).Image().TopicByID(topic)
		return t != nil && slices.ContainsFunc(t.Partitions, func(p meta.Partition) bool { return p.Reassign != nil })
	})
}

// awaitSettled waits until partition 0 is fully replicated and not moving.
func (c *Cluster) awaitSettled(t *testing.T, topic meta.TopicID) (leader *Broker, mp *meta.Partition) {
	t.Helper()
	testkit.Must(t, c.WaitReady(recoveryLimit))
	testkit.Must(t, c.wait(recoveryLimit, func() (err error) {
		if c.isMoving(topic) {
			return fmt.Errorf("seed %d: the move has not ended", c.o.Seed)
		}
		leader, _, err = c.leading(topic, 0)
		return errors.Join(err, c.CheckReplicated(topic))
	}))
	_, mp, _ = nodeOf(leader).Image().Lookup(topic, 0)
	return leader, mp
}

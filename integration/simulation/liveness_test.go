//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// The limits that docs/operations.md states, in simulated time.
const (
	sickPause       = 15 * time.Second // from the start of a broker's fault to a write
	controllerPause = 25 * time.Second // the same for a change of the metadata
	wakeSyncs       = 30               // for an election and a write
	createSyncs     = 20               // what the first write of a partition adds to a wake
	wakeTrips       = 5                // round trips for an election and a write
	fastElection    = time.Second      // a wake or a failover without slow disks or links
)

const livenessSleep = 10 * time.Second

// ward is a cluster with the default timing. Each broker leads one partition of each of its three topics.
type ward struct {
	scene
	awake, asleep, unwritten *meta.Topic
	asked                    *Broker // a healthy broker, which clients ask for the leaders
}

func inWard(t *testing.T, name string, brokers int, f func(*ward)) {
	t.Run(name, func(t *testing.T) {
		o := Options{Seed: 1, Brokers: brokers, Dir: tempDir(t), Policy: "fsync", Sleep: livenessSleep}
		bubble(t, func(t *testing.T) {
			w := &ward{scene: scene{startCluster(t, o), t}}
			w.asked = w.Brokers[0]
			w.awake, w.asleep, w.unwritten = w.create("awake"), w.create("asleep"), w.create("unwritten")
			w.write(time.Minute, w.asleep)
			time.Sleep(livenessSleep + 3*time.Second)
			w.write(time.Minute, w.awake)
			time.Sleep(time.Second)
			if n := nodeOf(w.asked); !n.Asleep(w.asleep.ID, 0) || n.Asleep(w.awake.ID, 0) {
				t.Fatal("the topics are not in the states of their names")
			}
			f(w)
		})
	})
}

func (w *ward) create(name string) *meta.Topic {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Minute)
	defer cancel()
	size := len(w.Brokers)
	spec := admin.TopicSpec{Name: name, Partitions: int32(size), ReplicationFactor: int16(min(size, 3))}
	topics, errs := nodeOf(w.asked).Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
	w.must(errs[0])
	return topics[0]
}

// topicWrites is the result of writing to all partitions of a topic.
type topicWrites struct {
	took   time.Duration // until the last acknowledgement
	errors int           // attempts that failed
}

// write writes to all partitions of the topics at once. Like a client, it repeats an attempt that fails or times out.
func (w *ward) write(timeout time.Duration, topics ...*meta.Topic) []topicWrites {
	results, began := make([]topicWrites, len(topics)), time.Now()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, topic := range topics {
		for part := range int32(len(topic.Partitions)) {
			wg.Go(func() {
				attempts := 0
				err := w.wait(2*time.Minute, func() error {
					attempts++
					return w.attempt(topic, part, timeout)
				})
				if err != nil {
					w.t.Errorf("%s-%d takes no write: %v", topic.Name, part, err)
				}
				mu.Lock()
				defer mu.Unlock()
				results[i] = topicWrites{time.Since(began), results[i].errors + attempts - 1}
			})
		}
	}
	wg.Wait()
	return results
}

func (w *ward) attempt(topic *meta.Topic, part int32, timeout time.Duration) error {
	l, ok := nodeOf(w.asked).Leader(topic.ID, part)
	if !ok {
		return errors.New("no leader is known")
	}
	p, err := w.replica(l.Node, topic.ID, part)
	if err != nil {
		return err
	}
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte("x"))
	return p.Append(b.Build(), -1, timeout).Result().Err
}

func (w *ward) atMost(limit time.Duration, what string, took time.Duration) {
	w.t.Helper()
	w.t.Logf("%s: %v", what, took.Round(time.Millisecond))
	if took > limit {
		w.t.Errorf("%s took %v, the limit is %v", what, took, limit)
	}
}

// expectWorking checks that a broker's view and the metadata have exactly one sick broker, or none if sick is nil.
func (w *ward) expectWorking(sick *Broker) {
	w.t.Helper()
	n := nodeOf(w.asked)
	for _, b := range w.up() {
		if want := b != sick; n.Broker(b.ID).Works() != want || n.Image().Unfenced(b.ID) != want || !n.Alive(b.ID) {
			w.t.Errorf("broker %d: alive %v, works %v, unfenced %v", b.ID, n.Alive(b.ID), n.Broker(b.ID).Works(),
				n.Image().Unfenced(b.ID))
		}
	}
}

// expectRecovery checks that all brokers work and catch up, without any request from a client.
func (w *ward) expectRecovery(more ...*meta.Topic) {
	w.t.Helper()
	w.must(w.WaitReady(30 * time.Second))
	for _, topic := range append(more, w.awake, w.asleep, w.unwritten) {
		w.must(w.wait(time.Minute, func() error { return w.checkCaughtUp(topic.ID) }))
	}
}

// expectWakes checks that a wake causes no error, and takes no longer than the manual states.
func (w *ward) expectWakes(syncTime, roundTrip time.Duration) {
	w.t.Helper()
	got := w.write(2*time.Minute, w.awake, w.asleep, w.unwritten)
	wake := fastElection + wakeSyncs*syncTime + wakeTrips*roundTrip
	w.atMost(wake, "awake", got[0].took)
	w.atMost(wake, "asleep", got[1].took)
	w.atMost(wake+createSyncs*syncTime, "unwritten", got[2].took)
	if got[1].errors+got[2].errors > 0 {
		w.t.Errorf("wakes have failed writes: %+v", got)
	}
}

// drain drains a broker, and waits until it leads no partition of the topics.
func (w *ward) drain(b *Broker, limit time.Duration, topics ...*meta.Topic) {
	w.t.Helper()
	n := nodeOf(w.asked)
	ctx, cancel := context.WithTimeout(w.t.Context(), limit)
	defer cancel()
	w.must(n.Admin.Drain(ctx, b.ID, true))
	w.must(w.wait(limit, func() error {
		for _, topic := range topics {
			for part := range int32(len(topic.Partitions)) {
				if l, ok := n.Leader(topic.ID, part); !ok || l.Node == b.ID {
					return fmt.Errorf("the leader of %s-%d is %d", topic.Name, part, l.Node)
				}
			}
		}
		return nil
	}))
}

func TestRule23WakesOnSlowDisks(t *testing.T) {
	for _, syncTime := range []time.Duration{700 * time.Millisecond, slowestSync} {
		inWard(t, fmt.Sprint("single broker ", syncTime), 1, func(w *ward) {
			slowDisks(syncTime, w.Brokers...)
			w.expectWakes(syncTime, 0)
		})
		inWard(t, fmt.Sprint("all disks ", syncTime), 3, func(w *ward) {
			undo := slowDisks(syncTime, w.Brokers...)
			w.expectWakes(syncTime, 0)
			created := w.create("new")
			w.write(time.Minute, created)
			w.drain(w.Brokers[1], time.Minute, created)
			w.expectWorking(nil)
			undo()
			w.expectRecovery(created)
		})
	}
	inWard(t, "one disk", 3, func(w *ward) {
		slowDisks(slowestSync, w.Brokers[1])
		w.expectWakes(slowestSync, 0)
		w.expectWorking(nil)
	})
}

func TestRule23WakesOnSlowLinks(t *testing.T) {
	for _, delay := range []time.Duration{150 * time.Millisecond, slowestLink} {
		for _, count := range []int{1, 3} {
			inWard(t, fmt.Sprint(count, " brokers ", delay), 3, func(w *ward) {
				w.slowLinks(delay, w.Brokers[:count]...)
				_, p, err := w.leading(w.asleep.ID, 0)
				w.must(err)
				w.must(p.VerifyLeader(w.t.Context()))
				w.expectWakes(0, 2*delay)
				created := w.create("new")
				w.write(time.Minute, created)
				w.drain(w.Brokers[1], 8*time.Second, created)
				w.expectWorking(nil)
			})
		}
	}
}

// The controller dies, so every election needs both survivors. The first of them campaigns for the controller group.
func TestRule23FailoverOnSlowDisks(t *testing.T) {
	for name, slow := range map[string][]int{"candidate": {0}, "voter": {1}, "both": {0, 1}} {
		inWard(t, name, 3, func(w *ward) {
			controller, _, _ := w.roles()
			survivors := slices.DeleteFunc(w.up(), func(b *Broker) bool { return b == controller })
			for _, i := range slow {
				slowDisks(slowestSync, survivors[i])
			}
			w.asked = survivors[0]
			w.must(controller.Kill(false))
			time.Sleep(100 * time.Millisecond)
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { w.expectWakes(slowestSync, 0) })
			began := time.Now()
			w.must(w.wait(2*time.Minute, func() error {
				if nodeOf(w.asked).Image().Unfenced(controller.ID) {
					return errors.New("no controller has fenced the dead broker")
				}
				return nil
			}))
			w.atMost(time.Minute, "the next controller's first change", time.Since(began))
		})
	}
}

// Only Raft's timers elect the first controller, and the brokers must register.
func TestRule23ClusterStartsOnSlowDisks(t *testing.T) {
	inWard(t, "restart", 3, func(w *ward) {
		for _, b := range w.Brokers {
			w.must(b.Kill(false))
		}
		w.must(w.Heal())
		slowDisks(slowestSync, w.Brokers...)
		began := time.Now()
		w.must(w.WaitReady(recoveryLimit))
		w.t.Log("ready after", time.Since(began))
		w.write(time.Minute, w.awake, w.asleep)
	})
}

// forEachSickness runs a test for each fault of one broker, which is the controller or is not.
func forEachSickness(t *testing.T, f func(w *ward, sick, other *Broker)) {
	for _, kind := range []Kind{HungDisk, BlockedPort, BlockedInbound, BlockedOutbound} {
		for _, role := range []string{"controller", "follower"} {
			if testing.Short() && role == "follower" {
				continue
			}
			inWard(t, fmt.Sprint(kind, " of the ", role), 3, func(w *ward) {
				sick, other, asked := w.roles()
				if role == "follower" {
					sick, other = other, sick
				}
				w.asked = asked
				undo := w.sicken(kind, sick)
				f(w, sick, other)
				undo()
				w.expectRecovery()
			})
		}
	}
}

// expectNoOldEnd checks that a sick broker does not tell consumers that a partition has no new records.
func (w *ward) expectNoOldEnd(sick *Broker, topics ...*meta.Topic) {
	w.t.Helper()
	for _, topic := range topics {
		for part := range int32(len(topic.Partitions)) {
			p, err := w.replica(sick.ID, topic.ID, part)
			w.must(err)
			if _, err := readAt(p, p.HighWatermark(), -1); !errors.Is(err, partition.ErrNotLeader) {
				w.t.Errorf("the sick broker answers a fetch of %s-%d: %v", topic.Name, part, err)
			}
		}
	}
}

// Clients write and create a topic from the moment at which the fault begins.
func TestRule24SickBrokerStopsNoClient(t *testing.T) {
	forEachSickness(t, func(w *ward, sick, other *Broker) {
		began := time.Now()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			got := w.write(time.Second/2, w.awake, w.asleep, w.unwritten)
			w.atMost(sickPause, "awake", got[0].took)
			w.atMost(min(sickPause, got[0].took+fastElection), "asleep", got[1].took)
			w.atMost(min(sickPause, got[0].took+fastElection), "unwritten", got[2].took)
		})
		created := w.create("new")
		w.write(time.Second/2, created)
		w.atMost(controllerPause, "a new topic", time.Since(began))
		wg.Wait()
		time.Sleep(time.Until(began.Add(controllerPause)))
		w.expectWorking(sick)
		w.expectNoOldEnd(sick, w.awake, w.asleep, w.unwritten)
		w.write(time.Second, created)
		w.drain(other, 3*time.Second, created)
		w.atMost(fastElection, "after a drain", w.write(time.Second, created)[0].took)
	})
}

// No client is active when the fault begins. Later clients notice nothing.
func TestRule24IdleBrokerIsFoundSick(t *testing.T) {
	forEachSickness(t, func(w *ward, sick, _ *Broker) {
		time.Sleep(controllerPause)
		w.expectWorking(sick)
		n := nodeOf(w.asked)
		for part := range int32(3) {
			if inSync := n.InSync(w.asleep.ID, part); len(inSync) != 2 || slices.Contains(inSync, sick.ID) {
				w.t.Errorf("broker %d is sick, and %v are in sync", sick.ID, inSync)
			}
		}
		w.expectNoOldEnd(sick, w.awake, w.asleep, w.unwritten)
		w.within(fastElection, "a new topic, and a write to each partition", func() {
			w.write(time.Minute, w.create("new"), w.awake, w.asleep, w.unwritten)
		})
		time.Sleep(2 * livenessSleep)
		if awake := n.Status().Awake; awake > 0 {
			w.t.Errorf("the sick broker keeps %d replicas awake", awake)
		}
	})
}

// A controller that accepts no connections finds all others unreachable, and can still commit. Fencing would delete
// their temporary queues.
func TestRule24SickControllerFencesNobody(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, second, third := s.roles()
		s.sicken(BlockedInbound, controller)
		for end := time.Now().Add(controllerPause); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if img := nodeOf(second).Image(); !img.Unfenced(second.ID) || !img.Unfenced(third.ID) {
				s.t.Fatal("a healthy broker is fenced")
			}
		}
	})
}

func TestRule24SickBrokerGetsNoReplicas(t *testing.T) {
	inWard(t, "four brokers", 4, func(w *ward) {
		sick := w.Brokers[3]
		w.sicken(HungDisk, sick)
		time.Sleep(sickPause)
		for _, p := range w.create("new").Partitions {
			if _, has := p.OnNode(sick.ID); has {
				w.t.Errorf("the replicas are %v", p.Replicas)
			}
		}
	})
}

// The survivor loses its metadata lease, but a partition that has a majority continues.
func TestBrokersWorkWithoutAController(t *testing.T) {
	inWard(t, "two of three lose power", 3, func(w *ward) {
		n := nodeOf(w.asked)
		spec := admin.TopicSpec{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}}}
		topics, errs := n.Admin.CreateTopics(w.t.Context(), []admin.TopicSpec{spec}, false)
		w.must(errs[0])
		for _, b := range w.Brokers[1:] {
			w.must(b.Kill(true))
		}
		time.Sleep(30 * time.Second)
		if isolated, _ := n.Lease.Isolated(); !isolated {
			w.t.Fatal("the broker has a lease")
		}
		w.expectWorking(nil)
		w.atMost(fastElection, "a write", w.write(time.Second, topics[0])[0].took)
	})
}

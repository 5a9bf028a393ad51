//go:build linux

package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

const fanout = "amq.fanout"

// scene is a cluster with the default time settings, in which a test does one thing after the other. The machine of a killed broker
// refuses connections.
type scene struct {
	*Cluster
	t *testing.T
}

func inScene(t *testing.T, brokers int, f func(scene)) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		s := scene{startCluster(t, Options{Seed: 1, Brokers: brokers, Dir: dir, Policy: "fsync"}), t}
		time.Sleep(10 * time.Second) // the voters are chosen
		f(s)
	})
}

func (s scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func queuesOf(b *Broker) *Queues {
	q, _ := b.Queues()
	return q
}

func nodeOf(b *Broker) *cluster.Node {
	n, _ := b.Node()
	return n
}

// roles returns the controller and two other brokers.
func (s scene) roles() (controller, second, third *Broker) {
	at := int(s.any().Controller()) - 1
	return s.Brokers[at], s.Brokers[(at+1)%3], s.Brokers[(at+2)%3]
}

// cut cuts the links between a broker and some others, and returns a function that restores them.
func (s scene) cut(a *Broker, others ...*Broker) (heal func()) {
	for _, b := range others {
		s.net.Cut(a.ip(), b.ip())
		s.net.Cut(b.ip(), a.ip())
	}
	return func() {
		for _, b := range others {
			s.net.Heal(a.ip(), b.ip())
			s.net.Heal(b.ip(), a.ip())
		}
	}
}

// subscribe declares a queue at a broker and binds it to the fanout exchange. An exclusive queue belongs to a connection of its own name.
func (s scene) subscribe(b *Broker, name string, exclusive bool) {
	s.t.Helper()
	_, err := queuesOf(b).DeclareQueue(s.t.Context(), queue.Declare{VHost: vhost, Name: name, Durable: !exclusive, Exclusive: exclusive, Owner: name})
	s.must(err)
	s.must(queuesOf(b).Bind(s.t.Context(), queue.Binding{VHost: vhost, Source: fanout, Target: name}, name))
}

// send publishes to the fanout exchange. The channel receives the confirm, or the error.
func (s scene) send(b *Broker, properties wire.Properties) outcome {
	done := make(outcome, 1)
	routed, err := queuesOf(b).Publish(vhost, &message.Message{Exchange: fanout, Properties: properties.Append(nil), Body: make([]byte, 4096)}, done, 0)
	if !routed {
		done <- errors.Join(errors.New("not routed"), err)
	}
	return done
}

// publish publishes to the fanout exchange and waits for the confirm.
func (s scene) publish(b *Broker) error {
	select {
	case err := <-s.send(b, wire.Properties{}):
		return err
	case <-time.After(time.Minute):
		return errors.New("no confirm")
	}
}

func (s scene) expectMessages(b *Broker, name string, want int64) {
	s.t.Helper()
	info, err := queuesOf(b).DeclareQueue(s.t.Context(), queue.Declare{VHost: vhost, Name: name, Passive: true, Owner: name})
	if err != nil || info.Messages != want {
		s.t.Errorf("queue %s has %d messages, want %d: %v", name, info.Messages, want, err)
	}
}

// within fails if f takes longer than limit, in simulated time.
func (s scene) within(limit time.Duration, what string, f func()) {
	s.t.Helper()
	began := time.Now()
	f()
	if took := time.Since(began); took > limit {
		s.t.Errorf("%s took %v, the limit is %v", what, took, limit)
	}
}

// One link is cut, with or without the controller at one end. Bindings change, and every broker reaches the queues of every leader again.
func TestTrafficResumesAfterACutLink(t *testing.T) {
	for _, atController := range []bool{true, false} {
		inScene(t, 3, func(s scene) {
			for _, b := range s.Brokers {
				s.subscribe(b, fmt.Sprint("led by ", b.ID), true)
			}
			controller, a, b := s.roles()
			other := controller
			if atController {
				b, other = controller, b
			}
			heal := s.cut(a, b)
			s.within(10*time.Second, "the first publish at each broker", func() {
				s.subscribe(other, "new", true)
				for _, gateway := range s.Brokers {
					s.must(s.publish(gateway))
				}
			})
			heal()
			time.Sleep(10 * time.Second)
			s.must(other.Kill(false)) // the relay
			s.within(time.Second, "a publish over the restored link", func() {
				time.Sleep(100 * time.Millisecond)
				s.must(s.publish(a))
			})
			s.expectMessages(b, fmt.Sprint("led by ", b.ID), 4)
		})
	}
}

func TestIsolatedBrokerRefusesItsClients(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		s.subscribe(controller, "q", false)
		heal := s.cut(victim, controller, third)
		s.within(9*time.Second, "the refusal", func() {
			time.Sleep(3 * time.Second)
			if e, ok := errors.AsType[*refusal.Error](s.publish(victim)); !ok || e.Kind != refusal.Isolated {
				s.t.Errorf("a publish at the isolated broker: %v", e)
			}
		})
		if err := nodeOf(victim).Ready(); err == nil {
			s.t.Error("the isolated broker is ready")
		}
		s.within(time.Second, "a change while the broker is fenced", func() { s.subscribe(third, "later", true) })
		heal()
		s.must(s.WaitReady(time.Minute))
		s.must(s.publish(victim))
		s.expectMessages(third, "later", 1)
	})
}

// Two of the three voters are killed. A program that declares what exists still starts and publishes.
func TestQueuesWorkWithoutAController(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, survivor, third := s.roles()
		s.subscribe(survivor, "q", true)
		s.subscribe(third, "dead", true)
		s.must(s.publish(survivor))
		s.must(errors.Join(controller.Kill(false), third.Kill(false)))
		time.Sleep(time.Minute)
		s.within(time.Second, "the start of a program", func() {
			s.subscribe(survivor, "q", true)
			s.must(s.publish(survivor))
		})
		s.expectMessages(survivor, "q", 2)
	})
}

// The other brokers complete a change while one is cut off, and are then killed. Their refused connections must not restore its lease.
func TestRuleQ9LapsedLeaseNeedsAMajority(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		heal := s.cut(victim, controller, third)
		s.subscribe(third, "missed", true)
		s.must(errors.Join(controller.Kill(false), third.Kill(false)))
		heal()
		time.Sleep(time.Minute)
		if nodeOf(victim).Lease.Leased() {
			s.t.Error("a broker that missed a change has a lease")
		}
	})
}

func TestTemporaryQueueOfAKilledBrokerBlocksNobody(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		s.subscribe(third, "other", true)
		s.subscribe(victim, "temporary", true)
		s.must(victim.Kill(false))
		s.within(200*time.Millisecond, "a publish and a new declaration", func() {
			s.must(s.publish(controller))
			s.subscribe(controller, "temporary", true)
		})
		s.expectMessages(third, "other", 1)
	})
}

func TestTemporaryQueueOnAFullDiskBlocksNobody(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		s.subscribe(third, "other", true)
		s.subscribe(victim, "temporary", true)
		victim.disk.Fill(0)
		time.Sleep(5 * time.Second)
		s.within(time.Second, "the refusal", func() {
			if s.publish(controller) == nil {
				s.t.Error("a message was confirmed that the full queue has not stored")
			}
		})
		if _, blocked := queuesOf(controller).Blocked(); blocked {
			s.t.Error("the publishers are blocked")
		}
		s.expectMessages(third, "other", 1)
		victim.disk.Fill(-1)
	})
}

func TestOwnerOfALostExclusiveQueueIsReported(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		lost := make(chan string, 10)
		queuesOf(victim).OnOwnerLost(func(owner string) { lost <- owner })
		s.subscribe(victim, "lost", true)
		s.subscribe(victim, "kept", true)
		s.subscribe(victim, "deleted", true)
		_, err := queuesOf(victim).DeleteQueue(s.t.Context(), vhost, "deleted", "deleted", false, false)
		s.must(err)
		heal := s.cut(victim, controller, third)
		time.Sleep(7 * time.Second)
		s.within(5*time.Second, "a declaration at another broker", func() { s.subscribe(third, "lost", true) })
		heal()
		time.Sleep(10 * time.Second)
		if len(lost) != 1 || <-lost != "lost" {
			s.t.Error("want one report, for the queue that another broker has replaced")
		}
	})
}

// A message is on its way from a broker that is cut off when its queue is deleted, declared and bound again.
func TestMessageForADeletedQueueIsRoutedAgain(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, third := s.roles()
		s.subscribe(third, "q", true)
		s.must(s.publish(victim))
		heal := s.cut(victim, controller, third)
		confirm := s.send(victim, wire.Properties{})
		_, err := queuesOf(third).DeleteQueue(s.t.Context(), vhost, "q", "q", false, false)
		s.must(err)
		s.subscribe(third, "q", true)
		time.Sleep(5 * time.Second) // the message's connection is given up
		heal()
		s.must(<-confirm)
		s.expectMessages(third, "q", 1)
	})
}

func TestQueuesAreDeclaredWhileABrokerIsDrained(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, drained, _ := s.roles()
		n := nodeOf(controller)
		s.must(n.Admin.Drain(s.t.Context(), drained.ID, true))
		s.subscribe(controller, "durable", false)
		s.subscribe(drained, "temporary", true)
		if replicas := n.Image().Queue(vhost, "durable").Partitions[0].Replicas; len(replicas) != 3 || replicas[0].Node == drained.ID {
			s.t.Errorf("broker %d is drained, and the durable queue has the replicas %v", drained.ID, replicas)
		}
		if replicas := n.Image().Queue(vhost, "temporary").Partitions[0].Replicas; len(replicas) != 1 || replicas[0].Node != drained.ID {
			s.t.Errorf("the exclusive queue of broker %d has the replicas %v", drained.ID, replicas)
		}
		state, err := n.Admin.BrokerState(drained.ID)
		if err != nil || state.State != api.StateDrained || state.Temporary != 1 {
			s.t.Errorf("%+v, %v", state, err)
		}
	})
}

// A machine is switched off as soon as any broker reports it as decommissioned. No change waits for it.
func TestNobodyWaitsForADecommissionedBroker(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, leaving, third := s.roles()
		changes := nodeOf(controller).Admin
		awake := map[string]*string{"balsa.replica.sleep.ms": new("0")} // so that new topics need elections
		s.must(changes.AlterConfigs(s.t.Context(), admin.ResourceBroker, "", awake, false))
		s.must(changes.Decommission(s.t.Context(), leaving.ID, false))
		reports := func(b *Broker) bool {
			state, err := nodeOf(b).Admin.BrokerState(leaving.ID)
			return err == nil && state.State == api.StateDecommissioned
		}
		s.within(time.Minute, "the decommission", func() {
			for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if reports(controller) || reports(leaving) || reports(third) {
					return
				}
			}
		})
		if nodeOf(leaving).Lease.Leased() {
			s.t.Error("the broker is reported as decommissioned, and still has its lease")
		}

		s.cut(leaving, controller, third)
		for _, b := range []*Broker{controller, third} {
			s.within(500*time.Millisecond, "a declaration", func() { s.subscribe(b, fmt.Sprint("at ", b.ID), true) })
			s.within(500*time.Millisecond, "a new topic", func() {
				spec := admin.TopicSpec{Name: fmt.Sprint("t", b.ID), Partitions: 2, ReplicationFactor: 2}
				_, errs := nodeOf(b).Admin.CreateTopics(s.t.Context(), []admin.TopicSpec{spec}, false)
				s.must(errs[0])
			})
		}
	})
}

func TestDecommissionDeletesTemporaryQueuesLast(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, leaving, _ := s.roles()
		s.subscribe(leaving, "temporary", true)
		n := nodeOf(controller)
		s.must(n.Admin.Decommission(s.t.Context(), leaving.ID, false))
		time.Sleep(time.Minute)
		if img := n.Image(); img.Brokers[leaving.ID] != nil || img.QueueCount() > 0 {
			s.t.Errorf("%d brokers and %d queues are left", len(img.Brokers), img.QueueCount())
		}
		if nodeOf(leaving).Lease.Leased() {
			s.t.Error("the decommissioned broker still routes messages")
		}
	})
}

func TestPolicyAppliesWhenItsRequestReturns(t *testing.T) {
	inScene(t, 3, func(s scene) {
		a, b, _ := s.roles()
		s.subscribe(b, "q", true)
		limit := queue.Policy{VHost: vhost, Name: "short", Pattern: "^q$", Definition: map[string]any{"max-length": 1}}
		s.must(queuesOf(a).SetPolicy(s.t.Context(), limit))
		s.must(errors.Join(s.publish(a), s.publish(a), s.publish(a)))
		s.expectMessages(b, "q", 1)
		s.must(queuesOf(a).DeletePolicy(s.t.Context(), vhost, limit.Name))
		s.must(errors.Join(s.publish(a), s.publish(a), s.publish(a)))
		s.expectMessages(b, "q", 4)
	})
}

func TestBrokerSettingAppliesWhenItsRequestReturns(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, _, _ := s.roles()
		for _, open := range []bool{true, false} {
			set := map[string]*string{"allow.everyone.if.no.acl.found": new(fmt.Sprint(open))}
			s.must(nodeOf(controller).Admin.AlterConfigs(s.t.Context(), admin.ResourceBroker, "", set, false))
			for _, b := range s.Brokers {
				if nodeOf(b).Config().AllowWithoutACL() != open {
					s.t.Errorf("broker %d does not have the value %v yet", b.ID, open)
				}
			}
		}
	})
}

// A client declares an auto-delete exchange and queue, consumes and ends its consumer, in a loop. No earlier deletion may undo a declaration.
func TestAutoDeletionIsCompleteWhenTheConsumerHasEnded(t *testing.T) {
	inScene(t, 3, func(s scene) {
		ctx := s.t.Context()
		for i := range 12 {
			q := queuesOf(s.Brokers[i%3])
			s.must(q.DeclareExchange(ctx, queue.Exchange{VHost: vhost, Name: "x", Type: "fanout", AutoDelete: true}))
			_, err := q.DeclareQueue(ctx, queue.Declare{VHost: vhost, Name: "q", Durable: i%2 == 0, AutoDelete: true})
			s.must(err)
			s.must(q.Bind(ctx, queue.Binding{VHost: vhost, Source: "x", Target: "q"}, ""))
			c, err := q.Consume(ctx, queue.Consume{VHost: vhost, Queue: "q", Wake: func() {}})
			s.must(err)
			if i%4 < 2 {
				s.must(c.Cancel(ctx))
			} else {
				c.Close()
				s.must(c.Flush(ctx))
			}
			for _, b := range s.Brokers {
				if img := nodeOf(b).Image(); img.Queue(vhost, "q") != nil || img.Exchange(vhost, "x") != nil {
					s.t.Fatalf("round %d: broker %d still has the queue or the exchange", i, b.ID)
				}
			}
		}
	})
}

// Rule Q16: a delay of two minutes ends neither early nor much late, whatever one clock at a time shows.
func TestRuleQ16DelaysEndOnTimeWithWrongClocks(t *testing.T) {
	const delay = 2 * time.Minute
	delayed := wire.Properties{Headers: wire.Table{message.HeaderDelay: delay.Milliseconds()}}
	skew := func(b *Broker, d time.Duration) { b.skew.Store(int64(d)) }
	for name, schedule := range map[string]func(s scene, a, b, c *Broker) outcome{
		"the publisher's broker is behind and cut off": func(s scene, a, b, c *Broker) outcome {
			skew(b, -10*time.Minute)
			defer s.cut(b, a, c)()
			time.Sleep(2400 * time.Millisecond)
			return s.send(b, delayed)
		},
		"one clock is behind while another broker is down": func(s scene, a, b, c *Broker) outcome {
			skew(b, -200*time.Second)
			s.must(c.Kill(false))
			time.Sleep(11 * time.Second)
			confirm := s.send(a, delayed)
			s.must(c.Start())
			return confirm
		},
		"two clocks jump ahead one after the other": func(s scene, a, b, c *Broker) outcome {
			confirm := s.send(a, delayed)
			go func() {
				for _, x := range []*Broker{b, a, c, b} {
					skew(x, time.Hour)
					time.Sleep(11 * time.Second)
					skew(x, 0)
					time.Sleep(100 * time.Millisecond)
				}
			}()
			return confirm
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, 3, func(s scene) {
				a, b, c := s.roles()
				s.subscribe(a, "q", false)
				confirm := schedule(s, a, b, c)
				due := time.Now().Add(delay)
				s.must(<-confirm)
				time.Sleep(time.Until(due) - time.Second)
				s.expectMessages(a, "q", 0)
				time.Sleep(3 * time.Second)
				s.expectMessages(a, "q", 1)
			})
		})
	}
}

// While a machine is suspended, only its wall clock advances. The others may have completed changes in that time.
func TestRuleQ9LeaseEndsByTheWallClockToo(t *testing.T) {
	inScene(t, 3, func(s scene) {
		_, victim, _ := s.roles()
		victim.skew.Add(int64(-time.Hour))
		if !nodeOf(victim).Lease.Leased() {
			s.t.Error("a step back has ended the lease")
		}
		time.Sleep(time.Second)
		victim.skew.Add(int64(time.Minute))
		if nodeOf(victim).Lease.Leased() {
			s.t.Error("the lease has outlived a suspend")
		}
		s.within(time.Second, "the renewal", func() { s.must(nodeOf(victim).Lease.AwaitLease(s.t.Context())) })
	})
}

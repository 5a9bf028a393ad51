package leader_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/segment"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// sleepyCluster starts a cluster whose partitions sleep after 100 ms.
func sleepyCluster(t *testing.T, size int) []*Broker {
	t.Helper()
	brokers := Cluster(t, size)
	testkit.Until(t, "partitions may sleep", func() bool {
		return brokers[0].Node.Image().Feature(meta.FeatureBalsa) >= meta.LightLevel
	})
	SetForCluster(t, brokers[0].Service, "balsa.replica.sleep.ms", "100")
	return brokers
}

// awaitAsleep waits until all replicas of the brokers sleep, and no leader visits its queues.
func awaitAsleep(t *testing.T, brokers ...*Broker) {
	t.Helper()
	testkit.Until(t, "all queues sleep", func() bool {
		return !slices.ContainsFunc(brokers, func(b *Broker) bool { return b.Node.Status().Awake > 0 || b.Busy() > 0 })
	})
}

func wakes(brokers ...*Broker) (n uint64) {
	for _, b := range brokers {
		n += b.Node.Wakes()
	}
	return n
}

// awaitPolls waits until a gateway has processed everything that its feed at a leader had to send.
func awaitPolls(t *testing.T, at *Broker, gateway int32) {
	t.Helper()
	first := at.Polls(gateway)
	testkit.Until(t, "the gateway polls again", func() bool { n := at.Polls(gateway); return n > first+1 || n < first })
}

// declareAt declares queues until the given broker leads one, and returns the name of that queue.
func declareAt(t *testing.T, brokers []*Broker, at *Broker, prefix string, arguments fieldtable.Table) string {
	t.Helper()
	for i := range 100 {
		name := fmt.Sprint(prefix, i)
		DeclareDurable(t, at.Service, name, arguments)
		topic := at.Node.Image().Queue("/", name)
		if topic == nil || topic.Partitions[0].Replicas[0].Node != at.ID {
			continue
		}
		// Another broker may lead at first, while this one is still starting.
		testkit.Until(t, "the preferred replica leads", func() bool {
			return at.Node.Image().TopicByID(topic.ID) == nil || !slices.ContainsFunc(brokers, func(b *Broker) bool {
				l, _ := b.Node.Leader(topic.ID, 0)
				return l.Node != at.ID
			})
		})
		return name
	}
	t.Fatalf("broker %d leads no queue", at.ID)
	return ""
}

func delayed(ms int64) wire.Properties {
	return wire.Properties{Headers: fieldtable.Table{"balsa-delay": ms}}
}

func halfArguments(after int64) fieldtable.Table {
	return fieldtable.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "results", meta.HalfCheck: "results",
		"x-half-check-after": after, "x-half-check-interval": Never,
	}
}

// Waiting consumers, gets from empty queues, passive declarations and statistics wake no queue. Neither do new feeds,
// new policies for empty queues, or a new leader. A publish does.
func TestReadingWakesNoQueue(t *testing.T) { testbed.Simulate(t, testReadingWakesNoQueue) }

func testReadingWakesNoQueue(t *testing.T) {
	brokers := sleepyCluster(t, 3)
	s, ctx := brokers[0].Service, t.Context()
	messages := map[string]int64{"unwritten": 0, "drained": 0, "waited": 0, "backlog": 2, "delayed": 0, "half": 0}
	for name := range messages {
		arguments := fieldtable.Table{"x-queue-type": "quorum", "x-message-ttl": Never, "x-expires": Never}
		if name == "half" {
			arguments = halfArguments(Never)
		}
		DeclareDurable(t, s, name, arguments)
	}
	awaitAsleep(t, brokers...)
	if n := wakes(brokers...); n != 0 {
		t.Errorf("declaring queues woke %d replicas", n)
	}
	PublishBodies(t, s, "drained", "", "m")
	GetOne(t, s, "drained", Acked)
	AwaitReady(t, s, "drained", 0)
	PublishBodies(t, s, "backlog", "", "1", "2")
	Succeeds(t, SendOne(t, s, "", "delayed", "m", delayed(Never)),
		SendOne(t, s, "", "half", "m", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a"}}))
	c, wake := Subscribe(t, brokers[0], KeyOf(s, "waited"), 1)
	awaitAsleep(t, brokers...)

	readAll := func(brokers []*Broker) {
		t.Helper()
		reported, ready := 0, int64(0)
		for _, b := range brokers {
			for name, want := range messages {
				info, err := b.DeclareQueue(ctx, Declare{VHost: "/", Name: name, Passive: true})
				if err != nil || info.Messages != want {
					t.Errorf("%s has %d messages, want %d: %v", name, info.Messages, want, err)
				}
				_, _, err = b.Peek(KeyOf(s, name), leader.PeekLimit{Messages: 10, Bytes: 1 << 20})
				testkit.Must(t, err)
			}
			for _, name := range []string{"unwritten", "drained", "delayed"} {
				WantEmpty(t, b.Service, name)
			}
			reported += len(b.Reports())
			n, _, _ := b.Messages()
			ready += n
		}
		if reported != len(messages) || ready != messages["backlog"] {
			t.Errorf("%d queues are reported, with %d ready messages; want %v", reported, ready, messages)
		}
	}
	before := wakes(brokers...)
	readAll(brokers)
	Succeeds(t, s.SetPolicy(ctx, Policy{
		VHost: "/", Name: "short", Pattern: "^(unwritten|drained|waited)$",
		Definition: map[string]any{"max-length": int64(5)},
	}))
	replaced := LeaderOf(t, brokers, KeyOf(s, "waited")).DropFeed(1)
	testkit.Until(t, "the gateway opens a new feed", func() bool { return replaced() || brokers[0].Polls(1) > 1 })
	awaitAsleep(t, brokers...)
	if n := wakes(brokers...) - before; n != 0 {
		t.Errorf("reading woke %d replicas", n)
	}
	for _, b := range brokers {
		testkit.Until(t, "no queue is reported as in use", func() bool { return len(b.AwakeReports()) == 0 })
	}

	survivors := brokers[:2]
	before = wakes(survivors...)
	brokers[2].Kill()
	for name := range messages {
		LeaderOf(t, survivors, KeyOf(s, name))
	}
	awaitAsleep(t, survivors...)
	readAll(survivors)
	if n := wakes(survivors...) - before; n != 0 {
		t.Errorf("the failover woke %d replicas", n)
	}
	PublishBodies(t, brokers[1].Service, "waited", "", "m")
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "m")
}

// Rule L5: whatever is due happens in a sleeping queue that no client touches, also at the next leader.
func TestRuleL5DueWorkWakesAQueue(t *testing.T) {
	t.Parallel()
	for _, failover := range []bool{false, true} {
		testbed.SimulateCase(t, fmt.Sprint("failover=", failover), func(t *testing.T) {
			const due = int64(4000)
			brokers := sleepyCluster(t, 3)
			gateway, first := brokers[0], brokers[2]
			s := gateway.Service
			DeclareQueues(t, s, "results")
			dead := func(more fieldtable.Table) fieldtable.Table {
				more["x-dead-letter-exchange"], more["x-dead-letter-routing-key"] = "", "results"
				return more
			}
			delay := declareAt(t, brokers, first, "delay", nil)
			forward := declareAt(t, brokers, first, "forward",
				fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "results"})
			queueTTL := declareAt(t, brokers, first, "queue-ttl", dead(fieldtable.Table{"x-message-ttl": due}))
			messageTTL := declareAt(t, brokers, first, "message-ttl", dead(fieldtable.Table{}))
			half := declareAt(t, brokers, first, "half", halfArguments(due))
			retry := declareAt(t, brokers, first, "retry",
				fieldtable.Table{"x-delayed-retry-type": "failed", "x-delayed-retry-min": due})
			results, onResult := Subscribe(t, gateway, KeyOf(s, "results"), 10)
			delays, onDelay := Subscribe(t, gateway, KeyOf(s, delay), 10)
			retries, onRetry := Subscribe(t, gateway, KeyOf(s, retry), 10)

			began := time.Now()
			unused := declareAt(t, brokers, first, "unused", fieldtable.Table{"x-expires": due})
			Succeeds(t, SendOne(t, s, "", delay, "delay", delayed(due)),
				SendOne(t, s, "", forward, "forward", delayed(due)),
				SendOne(t, s, "", half, "half", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a"}}))
			PublishBodies(t, s, queueTTL, "", "queue-ttl")
			PublishBodies(t, s, messageTTL, fmt.Sprint(due), "message-ttl")
			PublishBodies(t, s, retry, "", "retry")
			retries.Settle(Modified, TakeOne(t, retries, onRetry).Number)
			testkit.Must(t, retries.Flush(t.Context()))
			awaitAsleep(t, brokers...)
			if failover {
				first.Kill()
			}

			var bodies []string
			take := func(c Consumer, wake <-chan struct{}) {
				t.Helper()
				d := TakeOne(t, c, wake)
				if waited := time.Since(began).Milliseconds(); waited < due-100 {
					t.Errorf("%s came after %d ms", d.Message.Body, waited)
				}
				bodies = append(bodies, string(d.Message.Body))
			}
			for range 4 {
				take(results, onResult)
			}
			take(delays, onDelay)
			take(retries, onRetry)
			slices.Sort(bodies)
			WantText(t, fmt.Sprint(bodies), "[delay forward half message-ttl queue-ttl retry]")
			testkit.Until(t, "the queue expires", func() bool { return s.Node.Image().Queue("/", unused) == nil })
		})
	}
}

// After a restart, sleeping queues keep their limits, do what is due, and release the messages of the earlier process.
func TestRestartWithSleepingQueues(t *testing.T) {
	testbed.Simulate(t, testRestartWithSleepingQueues)
}

func testRestartWithSleepingQueues(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	DeclareWithDLQ(t, b.Service, "brief", fieldtable.Table{"x-message-ttl": int64(2000)})
	DeclareDurable(t, b.Service, "full", fieldtable.Table{"x-max-length": int64(1), "x-overflow": "reject-publish"})
	c, wake := Subscribe(t, b, NewQueue(t, b, "held"), 1)
	for _, name := range []string{"brief", "full", "held"} {
		PublishBodies(t, b.Service, name, "", name)
	}
	TakeOne(t, c, wake)
	awaitAsleep(t, b)
	b.Kill()
	b.Boot(t, 0)
	testkit.UntilOK(t, "the broker is ready", b.Node.Ready)

	confirm := make(ConfirmChan, 1)
	b.Enqueue(KeyOf(b.Service, "full"), nil, &message.Message{RoutingKey: "full"}, confirm, 0)
	if err := <-confirm; !errors.Is(err, rpc.ErrQueueFull) {
		t.Errorf("a message for the full queue: %v", err)
	}
	c, wake = Subscribe(t, b, KeyOf(b.Service, "dead"), 1)
	WantDeadLetter(t, TakeOne(t, c, wake), "brief", "brief", "expired")
	testkit.Until(t, "the unacknowledged message is ready", func() bool {
		r, _ := b.Report(KeyOf(b.Service, "held"))
		return r.Ready == 1
	})
}

// Rule L5: a new policy applies to the messages of a sleeping queue.
func TestRuleL5PolicyWakesAQueueWithMessages(t *testing.T) {
	testbed.Simulate(t, testRuleL5PolicyWakesAQueueWithMessages)
}

func testRuleL5PolicyWakesAQueueWithMessages(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	DeclareWithDLQ(t, b.Service, "work", fieldtable.Table{})
	PublishBodies(t, b.Service, "work", "", "old")
	c, wake := Subscribe(t, b, KeyOf(b.Service, "dead"), 1)
	awaitAsleep(t, b)
	Succeeds(t, b.SetPolicy(t.Context(), Policy{
		VHost: "/", Name: "short", Pattern: "^work$", Definition: map[string]any{"max-length": int64(0)},
	}))
	WantDeadLetter(t, TakeOne(t, c, wake), "old", "work", "maxlen")
}

// An unused queue is reported as empty without being loaded. Rule L5: it still expires under a policy that comes later.
func TestRuleL5PolicyExpiresAnUnusedQueue(t *testing.T) {
	testbed.Simulate(t, testRuleL5PolicyExpiresAnUnusedQueue)
}

func testRuleL5PolicyExpiresAnUnusedQueue(t *testing.T) {
	brokers := sleepyCluster(t, 3)
	b := brokers[0]
	name := declareAt(t, brokers, b, "unused", nil)
	key := KeyOf(b.Service, name)
	testkit.Until(t, "the queue is reported", func() bool {
		return slices.ContainsFunc(b.Reports(), func(r Report) bool { return r == Report{Topic: name} })
	})
	if r, leads := b.Report(key); !leads || r != (Report{Topic: name}) {
		t.Errorf("report = %+v, %v", r, leads)
	}
	if _, leads := brokers[1].Report(key); leads {
		t.Error("a follower reports the queue")
	}
	time.Sleep(time.Minute) // Periodic work must not load the queue either.
	if !b.Node.Unwritten(key.Topic, key.Partition) {
		t.Error("the unused queue was loaded")
	}

	Succeeds(t, b.SetPolicy(t.Context(), Policy{
		VHost: "/", Name: "brief", Pattern: "^unused", Definition: map[string]any{"expires": int64(100)},
	}))
	testkit.Until(t, "the queue expires", func() bool { return b.Node.Image().Queue("/", name) == nil })
}

// Rule L5: the consumers and unacknowledged messages of a gateway that ends are released, although their queues sleep.
func TestRuleL5LostGatewayWakesItsQueues(t *testing.T) {
	testbed.Simulate(t, testRuleL5LostGatewayWakesItsQueues)
}

func testRuleL5LostGatewayWakesItsQueues(t *testing.T) {
	brokers := sleepyCluster(t, 3)
	at, gateway := brokers[0], brokers[2]
	held, waited := declareAt(t, brokers, at, "held", nil), declareAt(t, brokers, at, "waited", nil)
	PublishBodies(t, at.Service, held, "", "m")
	lost, wake := Subscribe(t, gateway, KeyOf(at.Service, held), 1)
	TakeOne(t, lost, wake)
	Subscribe(t, gateway, KeyOf(at.Service, waited), 1)
	next, wake := Subscribe(t, at, KeyOf(at.Service, held), 1)
	awaitAsleep(t, brokers...)
	testkit.Until(t, "only the queue with an unacknowledged message is in use", func() bool {
		list := at.AwakeReports()
		return len(list) == 1 && list[0].Held == 1
	})
	gateway.Kill()
	if d := TakeOne(t, next, wake); d.Count != 2 {
		t.Errorf("the delivery count is %d", d.Count)
	}
	testkit.Until(t, "the waiting consumer is removed", func() bool {
		r, ok := at.Report(KeyOf(at.Service, waited))
		return ok && r.Consumers == 0
	})
}

// Consumers keep their place and their messages when the leader of a sleeping queue is lost.
func TestConsumersOutliveASleepingLeader(t *testing.T) {
	testbed.Simulate(t, testConsumersOutliveASleepingLeader)
}

func testConsumersOutliveASleepingLeader(t *testing.T) {
	brokers := sleepyCluster(t, 3)
	gateway, first := brokers[0], brokers[2]
	name := declareAt(t, brokers, first, "work", nil)
	c, wake := Subscribe(t, gateway, KeyOf(first.Service, name), 3)
	PublishBodies(t, first.Service, name, "", "taken", "buffered")
	taken := TakeOne(t, c, wake)
	awaitAsleep(t, brokers...)
	first.Kill()
	PublishBodies(t, brokers[1].Service, name, "", "later")
	for _, want := range []string{"buffered", "later"} {
		d := TakeOne(t, c, wake)
		WantText(t, fmt.Sprint(string(d.Message.Body), d.Count), want+"1")
		c.Settle(Acked, d.Number)
	}
	c.Settle(Acked, taken.Number)
	AwaitReady(t, gateway.Service, name, 0)
}

// Rule Q3: the leader of a sleeping queue has no lease, so a gateway delivers a buffered message only after waking it.
func TestRuleQ3SleepingQueueConfirmsNoDelivery(t *testing.T) {
	testbed.Simulate(t, testRuleQ3SleepingQueueConfirmsNoDelivery)
}

func testRuleQ3SleepingQueueConfirmsNoDelivery(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	key := NewQueue(t, b, "work")
	c, wake := Subscribe(t, b, key, 2)
	PublishBodies(t, b.Service, "work", "", "1", "2")
	TakeOne(t, c, wake)
	awaitAsleep(t, b)
	awaitPolls(t, b, b.ID)
	before := wakes(b)
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "2")
	if wakes(b) == before {
		t.Error("the message was delivered while its queue slept")
	}
}

// A gateway that has lost an answer receives its messages although the queue has fallen asleep, and learns that its
// session has ended.
func TestNewFeedOfASleepingQueue(t *testing.T) { testbed.Simulate(t, testNewFeedOfASleepingQueue) }

func testNewFeedOfASleepingQueue(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	key := NewQueue(t, b, "work")
	c, wake := Subscribe(t, b, key, 1)
	l := b.LeadershipOf(key)

	resume := b.StopFeed(b.ID)
	PublishBodies(t, b.Service, "work", "", "m")
	awaitAsleep(t, b)
	resume()
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "m")

	resume = b.StopFeed(b.ID)
	session := ledger.Session{Broker: b.ID}
	l.View(func(state *ledger.Ledger) { session.Number, _, _ = state.Session(b.ID) })
	testkit.Must(t, l.Propose([]ledger.Command{{Kind: ledger.Detach, Session: session, Outcome: ledger.Released}}))
	awaitAsleep(t, b)
	resume()
	testkit.Until(t, "the consumer is attached again", func() bool { return l.Report().Consumers == 1 })
}

// A client may work on a message beyond its TTL. Waking the queue must not expire that message.
func TestWakingExpiresNoUnacknowledgedMessage(t *testing.T) {
	testbed.Simulate(t, testWakingExpiresNoUnacknowledgedMessage)
}

func testWakingExpiresNoUnacknowledgedMessage(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	DeclareWithDLQ(t, b.Service, "work", fieldtable.Table{})
	key := KeyOf(b.Service, "work")
	PublishBodies(t, b.Service, "work", "60000", "slow")
	c, wake := Subscribe(t, b, key, 2)
	TakeOne(t, c, wake)
	time.Sleep(2 * time.Minute)
	awaitAsleep(t, b)
	PublishBodies(t, b.Service, "work", "", "next")
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "next")
	awaitAsleep(t, b)
	WantStored(t, b.Service, key, 2)
	WantEmpty(t, b.Service, "dead")
}

// Rule Q22: a queue that was never written has its settings before its first consumer and its first record.
func TestRuleQ22SettingsPrecedeTheFirstUse(t *testing.T) {
	testbed.Simulate(t, testRuleQ22SettingsPrecedeTheFirstUse)
}

func testRuleQ22SettingsPrecedeTheFirstUse(t *testing.T) {
	b := sleepyCluster(t, 1)[0]
	for name, use := range map[string]func(meta.PartitionKey){
		"consumer": func(key meta.PartitionKey) {
			session := ledger.Session{Broker: b.ID, Number: b.Incarnation.Load()<<rpc.SessionBits + 1}
			request := ledger.AppendCommands(rpc.Request(key, rpc.OpCommands),
				[]ledger.Command{{Kind: ledger.Open, Session: session, Seq: 1}})
			_, err := leader.ServeLedger(b.Leaders, t.Context(), b.ID, request)
			testkit.Must(t, err)
		},
		"record": func(key meta.PartitionKey) {
			if prepared := b.PrepareAppend(key); prepared != nil && !<-prepared {
				t.Fatal("the queue is not ready for a record")
			}
		},
	} {
		DeclareDurable(t, b.Service, name, fieldtable.Table{"x-single-active-consumer": true})
		l := LeadershipNamed(t, b.Service, name)
		testkit.Until(t, "the maintenance is stopped", l.TakeOverMaintenance)
		use(l.Key())
		l.View(func(state *ledger.Ledger) {
			if state.Setting(ledger.SingleActive) == 0 {
				t.Errorf("the first %s does not wait for the settings", name)
			}
		})
	}
}

// A temporary queue never sleeps, but its leader stops visiting it. Its messages still expire.
func TestUnusedTemporaryQueueBecomesIdle(t *testing.T) {
	testbed.Simulate(t, testUnusedTemporaryQueueBecomesIdle)
}

func testUnusedTemporaryQueueBecomesIdle(t *testing.T) {
	b := Cluster(t, 1)[0]
	_, err := b.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "reply"})
	testkit.Must(t, err)
	l := LeadershipNamed(t, b.Service, "reply")
	PublishBodies(t, b.Service, "reply", "", "m")
	GetOne(t, b.Service, "reply", Acked)
	testkit.Until(t, "the queue is idle", func() bool { return b.Busy() == 0 })
	if l.HasTimer() {
		t.Error("the idle queue has a timer")
	}
	PublishBodies(t, b.Service, "reply", "1", "m")
	AwaitDrained(t, b.Service, "reply")
}

// A replica that was busy and has a waiting consumer needs little memory once it sleeps.
func TestIdleReplicaIsSmall(t *testing.T) {
	const replicas, messages, limit = 2000, 1000, 1800
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // a sync.Pool keeps its objects through one collection
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	session, topic := ledger.Session{Broker: 1, Number: 1}, &meta.Topic{Name: "work"}
	list := make([]*leader.Replica, replicas)
	before := heap()
	for i := range list {
		m := leader.NewReplica(nil, topic, 0)
		apply := func(commands ...ledger.Command) {
			frame, _ := m.Ledger().AppendFrame(nil, 0, commands)
			if err, failed := m.Apply(segment.Entry{Type: segment.Command}, frame).(error); failed {
				t.Fatal(err)
			}
		}
		apply(ledger.Command{Kind: ledger.Open, Session: session, Seq: 1},
			ledger.Command{Kind: ledger.Attach, Session: session, Seq: 2, Consumer: 1, Prefetch: messages})
		m.Ledger().Extend(messages)
		for round, outcome := range []ledger.Outcome{ledger.Released, ledger.Acked} {
			n := uint64(round)
			apply(ledger.Command{
				Kind: ledger.Settle, Session: session, Seq: 3 + n, Consumer: 1, Outcome: outcome,
				Ranges: []ledger.Range{{First: n*messages + 1, Last: (n + 1) * messages}},
			})
		}
		state := m.Snapshot()
		m.Shrink()
		if m.Start() != messages || !slices.Equal(m.Snapshot(), state) {
			t.Fatalf("the ledger starts at %d, or shrinking has changed it", m.Start())
		}
		list[i] = m
	}
	size := (heap() - before) / replicas
	runtime.KeepAlive(list)
	if t.Logf("%d bytes", size); size > limit {
		t.Errorf("an idle replica has %d bytes, want at most %d", size, limit)
	}
}

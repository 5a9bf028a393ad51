package leader_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Rule Q3: the leader ends the session of a silent gateway only when that gateway has certainly stopped delivering.
func TestRuleQ3LeaderWaitsForASilentGateway(t *testing.T) {
	testbed.Simulate(t, testRuleQ3LeaderWaitsForASilentGateway)
}

func testRuleQ3LeaderWaitsForASilentGateway(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	l := s.LeadershipOf(LedQueue(t, s, "work"))
	silent := ledger.Session{Broker: 7, Number: 1 << rpc.SessionBits}
	heard := time.Now().Add(time.Hour) // in the future, so that only the calls below can find the gateway silent
	s.SetContact(silent.Broker, heard, rpc.IncarnationOf(silent.Number))
	if err := l.Propose([]ledger.Command{{Kind: ledger.Open, Session: silent, Seq: 1}}); err != nil {
		t.Fatal(err)
	}
	openAfter := func(silence time.Duration) (open bool) {
		l.DetachSilent(heard.Add(silence))
		testkit.Until(t, "the decision is logged", func() bool { return !l.Detaching() })
		l.View(func(state *ledger.Ledger) {
			state.EachSession(func(id ledger.Session, isOpen bool) { open = open || (id == silent && isOpen) })
		})
		return open
	}
	mayDeliver := s.Node.LeaderLease() + rpc.FreshFor
	if !openAfter(mayDeliver) {
		t.Fatal("the session has ended while its gateway may still deliver")
	}
	if openAfter(mayDeliver + leader.SilentMargin) {
		t.Fatal("the session of a silent gateway stays open")
	}
}

// Rule Q10: a late call for a deleted queue does not reach a new queue with the same name.
func TestRuleQ10LateCallMissesTheNewQueue(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	old := NewQueue(t, &Broker{Service: s}, "work")
	if _, err := s.DeleteQueue(t.Context(), "/", "work", "", false, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the old queue has no leader", func() bool { return s.LeadershipOf(old) == nil })
	key := NewQueue(t, &Broker{Service: s}, "work")
	PublishBodies(t, s, "work", "", "new")
	WantStored(t, s, key, 1)
	if _, err := leader.ServeLedger(s.Leaders, t.Context(), s.Self, append(rpc.AppendKey(nil, old), rpc.OpPurge)); err == nil {
		t.Error("a purge of the deleted queue succeeds")
	}
	WantStored(t, s, key, 1)
}

// The leader began its work with the limits of a policy that is deleted meanwhile. Messages that were confirmed after the deletion must stay.
func TestDeletedPolicyRemovesNoLaterMessage(t *testing.T) {
	testbed.Simulate(t, testDeletedPolicyRemovesNoLaterMessage)
}

func testDeletedPolicyRemovesNoLaterMessage(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "q", fieldtable.Table{"x-max-priority": int32(1)})
	policy := Policy{VHost: "/", Name: "p", Pattern: "q", Definition: map[string]any{"max-length": 1, "max-length-bytes": 1, "message-ttl": 1}}
	if err := s.SetPolicy(t.Context(), policy); err != nil {
		t.Fatal(err)
	}
	l := LeadershipNamed(t, s, "q")
	old := l.SyncSettings()
	if err := s.DeletePolicy(t.Context(), "/", "p"); err != nil {
		t.Fatal(err)
	}
	PublishBodies(t, s, "q", "", "a", "b", "c")
	l.AwaitAdmitted(t.Context())
	stored := time.Now()
	testkit.Until(t, "the old time to live is over", func() bool { return time.Since(stored) > 5*time.Millisecond })
	l.EnforceMaxLength(old)
	l.Expire(t.Context(), old)
	if ready, err := CountReady(t, s, "q"); err != nil || ready != 3 {
		t.Errorf("%d messages are ready, want 3: %v", ready, err)
	}
}

func TestLeaderSaysThatAPostponedBatchWasNotStored(t *testing.T) {
	testbed.Simulate(t, testLeaderSaysThatAPostponedBatchWasNotStored)
}

func testLeaderSaysThatAPostponedBatchWasNotStored(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for flags, want := range map[byte]rpc.AppendOutcome{
		0: rpc.AppendRetry, rpc.FlagDelayed: rpc.AppendRetry, rpc.FlagSplittable: rpc.AppendNotStored, rpc.FlagSplittable | rpc.FlagDelayed: rpc.AppendNotStored,
	} {
		payload := append(rpc.AppendKey(nil, meta.PartitionKey{}), flags) // the broker does not have this partition
		answer, err := leader.ServeAppend(s.Leaders, t.Context(), 1, append(payload, KafkaBatch("", "a", "b")...))
		if err != nil || rpc.AppendOutcome(answer[0]) != want {
			t.Errorf("flags %d are answered with %v, %v; want %d", flags, answer, err, want)
		}
	}
}

func TestStoredMessagesSurviveALowerSizeLimit(t *testing.T) {
	t.Parallel()
	const setting = "balsa.amqp.message.max.bytes"
	if config.ValidateBroker(setting, fmt.Sprint(leader.MaxMessageSetting)) != nil || config.ValidateBroker(setting, fmt.Sprint(leader.MaxMessageSetting+1)) == nil {
		t.Errorf("%d is not the maximum of %s", leader.MaxMessageSetting, setting)
	}
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "films", fieldtable.Table{})
	film := strings.Repeat("x", rpc.MaxMessage+2*leader.HeaderRoom)
	SetForCluster(t, s, setting, fmt.Sprint(2*rpc.MaxMessage))
	PublishBodies(t, s, "films", "", film)
	SetForCluster(t, s, setting, fmt.Sprint(rpc.MaxMessage))
	WantRefusal(t, SendOne(t, s, "", "films", film, wire.Properties{}), refusal.Invalid, setting)
	GetOne(t, s, "films", Rejected)
	AwaitDrained(t, s, "films")
	if n := s.Drops.Total(drops.Reasons()...); n != 0 {
		t.Fatal("the dead letter was dropped")
	}
	if d := GetOne(t, s, "dead", Acked); string(d.Message.Body) != film {
		t.Errorf("%d bytes arrived", len(d.Message.Body))
	}
}

// What a consumer holds is sent again when its gateway begins a new watch. The gateway drops it, and gets the messages behind it.
func TestNewWatchWithMuchUnacked(t *testing.T) { testbed.Simulate(t, testNewWatchWithMuchUnacked) }

func testNewWatchWithMuchUnacked(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "test")
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	large := bytes.Repeat([]byte("x"), rpc.WindowBytes)
	PublishAll(t, brokers[0], key, large, []byte("small"))
	c, wake := Subscribe(t, gateway, key, 1)
	first := TakeOne(t, c, wake)
	testkit.Until(t, "the gateway has a new feed", leader.DropFeed(gateway.ID))
	c.Settle(Acked, first.Number)
	if d := TakeOne(t, c, wake); string(d.Message.Body) != "small" || d.Count != 1 {
		t.Fatalf("%d bytes came, delivery %d", len(d.Message.Body), d.Count)
	}
}

// A client that has cancelled its consumer still has its unacked messages, whatever happens to the leader.
func TestNewWatchAfterCancel(t *testing.T) { testbed.Simulate(t, testNewWatchAfterCancel) }

func testNewWatchAfterCancel(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "test")
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	PublishAll(t, brokers[0], key, []byte("first"))
	c, wake := Subscribe(t, gateway, key, 1)
	first := TakeOne(t, c, wake)
	if err := c.Cancel(t.Context()); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the gateway has a new feed", leader.DropFeed(gateway.ID))
	if err := gateway.FlushAcks(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if st, err := gateway.RPC.Status(t.Context(), key); err != nil || st.Unacked != 1 || st.Ready != 0 {
		t.Fatalf("%d messages are held, %d are ready, %v", st.Unacked, st.Ready, err)
	}
	c.Settle(Acked, first.Number)
	testkit.Until(t, "the queue is empty", IsEmpty(t, brokers[0], key))
}

// The broker that wanted to delete a queue is killed, whether it leads the queue or not. Its successor opens the queue without a long wait.
func TestDeletionByKilledBroker(t *testing.T) {
	t.Parallel()
	for name, leads := range map[string]bool{"leader": true, "another broker": false} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			brokers := Cluster(t, 3, Options{ReopenAfter: time.Hour})
			key := NewQueue(t, brokers[0], "q")
			leader := LeaderOf(t, brokers, key)
			at := slices.IndexFunc(brokers, func(b *Broker) bool { return (b == leader) == leads })
			closer, other := brokers[at], brokers[(at+1)%3]
			for _, b := range brokers {
				testkit.Until(t, "all know the closer's process", func() bool { return b.ProcessOf(closer.ID) != 0 })
			}
			if _, err := closer.RPC.Ledger(t.Context(), key, rpc.OpClose, ledger.CloseAlways); err != nil {
				t.Fatal(err)
			}
			closer.Kill()
			testkit.Until(t, "the queue takes consumers", func() bool {
				st, err := other.RPC.Status(t.Context(), key)
				return err == nil && !st.Closed
			})
		})
	}
}

// Rule Q23: a link gets its credit back for deliveries that have ended before its gateway received them.
func TestRuleQ23UnseenDeliveriesUseNoCredit(t *testing.T) {
	testbed.Simulate(t, testRuleQ23UnseenDeliveriesUseNoCredit)
}

func testRuleQ23UnseenDeliveriesUseNoCredit(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	l := s.LeadershipOf(LedQueue(t, s, "work"))
	PublishBodies(t, s, "work", "", strings.Repeat("x", rpc.WindowBytes), "unseen", "next")
	wake := make(chan struct{}, 100)
	c, err := s.OpenLink(t.Context(), Consume{VHost: "/", Queue: "work", Wake: func() { wake <- struct{}{} }})
	testkit.Must(t, err)
	defer c.Close()
	c.Grant(2, false)
	time.Sleep(time.Second) // the first message arrives, and fills the window
	Succeeds(t, l.Propose([]ledger.Command{{Kind: ledger.Set, Setting: ledger.Start, Value: 2}}))
	TakeOne(t, c, wake)
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "next")
}

package leader_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// openTransaction writes records in a transaction, as the broker does for a Kafka client. The function that it returns ends the transaction.
func openTransaction(t *testing.T, l *leader.Leadership, producer int64, values ...string) (end func(commit bool)) {
	t.Helper()
	if !l.Leaders().ExpectAdmission(l.Key()) {
		t.Fatal("the queue takes no transaction")
	}
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer}
	now, _ := l.Leaders().Clock()
	for _, v := range values {
		b.Add(now, nil, []byte(v))
	}
	if err := l.Log().AppendTxn(b.Build(), -1, l.Log().BeginTxnVerification(producer, 0), Hangs).Result().Err; err != nil {
		t.Fatal(err)
	}
	return func(commit bool) {
		t.Helper()
		if err := l.Log().AppendMarker(t.Context(), partition.Marker{ProducerID: producer, Commit: commit}, Hangs).Result().Err; err != nil {
			t.Fatal(err)
		}
	}
}

func TestRuleQ21OnlyCommittedRecordsAreDelivered(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", nil)
	l := LeadershipNamed(t, s, "jobs")
	PublishBodies(t, s, "jobs", "", "before")
	first := openTransaction(t, l, 7, "aborted", "aborted too")
	second := openTransaction(t, l, 8, "committed")
	PublishBodies(t, s, "jobs", "", "behind")
	if d := GetOne(t, s, "jobs", Acked); string(d.Message.Body) != "before" {
		t.Errorf("got %q", d.Message.Body)
	}
	WantEmpty(t, s, "jobs")
	second(true)
	WantEmpty(t, s, "jobs") // the order of the log holds
	if list, _, err := s.Peek(l.Key(), leader.PeekLimit{Messages: 10, Bytes: 1 << 20}); len(list) > 0 || err != nil {
		t.Errorf("peek shows %d messages, %v", len(list), err)
	}
	first(false)
	if list := GetBodies(t, s, "jobs", 2); !slices.Equal(list, []string{"committed", "behind"}) {
		t.Error(list)
	}
	AwaitDrained(t, s, "jobs")
}

// An aborted record takes no room from other messages, and gets no dead letter.
func TestAbortedRecordsDoNotDie(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int64{"x-max-length": 1, "x-max-length-bytes": 5} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			DeclareDurable(t, s, "dead", nil)
			DeclareDurable(t, s, "jobs", fieldtable.Table{name: limit, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			l := LeadershipNamed(t, s, "jobs")
			end := openTransaction(t, l, 7, "aborted", "aborted too")
			PublishBodies(t, s, "jobs", "", "older", "newer")
			WantEmpty(t, s, "jobs")
			end(false)
			WantDeadLetter(t, GetOne(t, s, "dead", Acked), "older", "jobs", "maxlen")
			if list := GetBodies(t, s, "jobs", 1); list[0] != "newer" {
				t.Error(list)
			}
			AwaitDrained(t, s, "jobs")
			WantEmpty(t, s, "dead")
		})
	}
}

// A confirmed decision counts also while an open transaction keeps the leader from reading it (rule Q20).
func TestDecisionBehindAnOpenTransaction(t *testing.T) {
	s, l := afterLastQuestion(t)
	end := openTransaction(t, l, 7, "aborted")
	sendHalf(t, s, "a", "commit")
	l.MaintainOnce()
	end(false)
	leavesAlive(t, l)
}

// A transaction may end under another leader than the one that stored its records.
func TestTransactionsOverAFailover(t *testing.T) {
	testbed.Simulate(t, testTransactionsOverAFailover)
}

func testTransactionsOverAFailover(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "jobs")
	atLeader := func(f func(*partition.Partition) error) {
		t.Helper()
		testkit.Until(t, "a leader stores it", func() bool {
			b := LeaderOf(t, brokers, key)
			l := b.LeadershipOf(key)
			return l != nil && b.ExpectAdmission(key) && f(l.Log()) == nil
		})
	}
	for i, value := range []string{"aborted", "committed"} {
		atLeader(func(p *partition.Partition) error { // a second attempt has the same sequence number
			b := record.Builder{Transactional: true, HasProducer: true, ProducerID: int64(7000 + i)}
			b.Add(time.Now().UnixMilli(), nil, []byte(value))
			return p.AppendTxn(b.Build(), -1, p.BeginTxnVerification(b.ProducerID, 0), Hangs).Result().Err
		})
	}
	victim := LeaderOf(t, brokers, key)
	victim.Kill()
	victim.Boot(t, 0)
	s := LeaderOf(t, brokers, key).Service
	WantEmpty(t, s, "jobs")
	for i, commit := range []bool{false, true} {
		atLeader(func(p *partition.Partition) error {
			return p.AppendMarker(t.Context(), partition.Marker{ProducerID: int64(7000 + i), Commit: commit}, Hangs).Result().Err
		})
	}
	if d := GetOne(t, s, "jobs", Acked); string(d.Message.Body) != "committed" {
		t.Errorf("got %q", d.Message.Body)
	}
	WantEmpty(t, s, "jobs")
}

// A queue that refuses messages when it is full also counts those behind an open transaction.
func TestFullBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-max-length-bytes": int64(10), "x-overflow": "reject-publish"})
	l := LeadershipNamed(t, s, "jobs")
	openTransaction(t, l, 7, "open")
	PublishBodies(t, s, "jobs", "", "6 more")
	testkit.Until(t, "the queue is full", l.IsFull)
}

// A message expires behind an open transaction, also if a consumer is there when the transaction ends.
func TestExpiryBehindAnOpenTransaction(t *testing.T) {
	testbed.Simulate(t, testExpiryBehindAnOpenTransaction)
}

func testExpiryBehindAnOpenTransaction(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "dead", nil)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	l := LeadershipNamed(t, s, "jobs")
	end := openTransaction(t, l, 7, "aborted")
	PublishBodies(t, s, "jobs", "0", "stale")
	WantEmpty(t, s, "jobs")
	if _, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Prefetch: 10, Wake: func() {}, Cancelled: func(error) {}}); err != nil {
		t.Fatal(err)
	}
	end(false)
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "stale", "jobs", "expired")
}

// A screened ledger admits no more than its PendingLimit. The limits of a longer queue hold all the same.
func TestLimitsBeyondWhatIsAdmitted(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		testbed.SimulateCase(t, limit, func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			DeclareDurable(t, s, "dead", nil)
			DeclareDurable(t, s, "jobs", fieldtable.Table{limit: int64(4), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			l := LeadershipNamed(t, s, "jobs")
			openTransaction(t, l, 7, "a")(true)
			testkit.Until(t, "the ledger has its settings", func() bool { return l.HasSettings() })
			if err := l.Propose([]ledger.Command{{Kind: ledger.Set, Setting: ledger.PendingLimit, Value: 2}}); err != nil {
				t.Fatal(err)
			}
			PublishBodies(t, s, "jobs", "", "b", "c", "d", "e", "f", "g", "h", "i")
			if list := GetBodies(t, s, "dead", 5); !slices.Equal(list, []string{"a", "b", "c", "d", "e"}) {
				t.Error(list)
			}
			AwaitReady(t, s, "jobs", 4)
		})
	}
}

// The ledger's own MaxLength would drop records that the leader has not read. A new policy must not set it while screening begins.
func TestPolicyWhileScreeningBegins(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	for i := range 10 {
		name := fmt.Sprint("jobs", i)
		DeclareDurable(t, s, name, nil)
		l := LeadershipNamed(t, s, name)
		testkit.Until(t, "the test maintains the queue", l.TakeOverMaintenance)
		if err := s.SetPolicy(t.Context(), Policy{VHost: "/", Name: name, Pattern: name, Definition: map[string]any{"max-length": 5}}); err != nil {
			t.Fatal(err)
		}
		var both sync.WaitGroup
		both.Go(func() { l.SyncSettings() })
		both.Go(func() { s.ExpectAdmission(l.Key()) })
		both.Wait()
		l.View(func(state *ledger.Ledger) {
			if state.Setting(ledger.NeedsAdmission) == 0 || state.Setting(ledger.MaxLength) >= 0 {
				t.Errorf("%s: NeedsAdmission is %d, and MaxLength %d", name, state.Setting(ledger.NeedsAdmission), state.Setting(ledger.MaxLength))
			}
		})
	}
}

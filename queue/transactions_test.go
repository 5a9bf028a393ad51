package queue

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// openTransaction writes records in a transaction, as the broker does for a Kafka client. The function that it returns ends the transaction.
func openTransaction(t *testing.T, l *lead, producer int64, values ...string) (end func(commit bool)) {
	t.Helper()
	if !l.s.ExpectTransaction(l.key) {
		t.Fatal("the queue takes no transaction")
	}
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer}
	now, _ := l.s.clock()
	for _, v := range values {
		b.Add(now, nil, []byte(v))
	}
	if err := l.log.AppendTxn(b.Build(), -1, l.log.BeginTxnVerification(producer, 0), hangs).Result().Err; err != nil {
		t.Fatal(err)
	}
	return func(commit bool) {
		t.Helper()
		if err := l.log.AppendMarker(t.Context(), partition.Marker{ProducerID: producer, Commit: commit}, hangs).Result().Err; err != nil {
			t.Fatal(err)
		}
	}
}

func TestRuleQ21OnlyCommittedRecordsAreDelivered(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", nil)
	l := leadNamed(t, s, "jobs")
	published(t, s, "jobs", "", "before")
	first := openTransaction(t, l, 7, "aborted", "aborted too")
	second := openTransaction(t, l, 8, "committed")
	published(t, s, "jobs", "", "behind")
	if d := got(t, s, "jobs", Done); string(d.Message.Body) != "before" {
		t.Errorf("got %q", d.Message.Body)
	}
	lacks(t, s, "jobs")
	second(true)
	lacks(t, s, "jobs") // the order of the log holds
	if list, _, err := s.Peek(l.key, 10); len(list) > 0 || err != nil {
		t.Errorf("peek shows %d messages, %v", len(list), err)
	}
	first(false)
	if list := bodies(t, s, "jobs", 2); !slices.Equal(list, []string{"committed", "behind"}) {
		t.Error(list)
	}
	drained(t, s, "jobs")
}

// An aborted record takes no room from other messages, and gets no dead letter.
func TestAbortedRecordsDoNotDie(t *testing.T) {
	for name, limit := range map[string]int64{"x-max-length": 1, "x-max-length-bytes": 5} {
		t.Run(name, func(t *testing.T) {
			s := oneBroker(t, meta.BalsaLevel)
			declareDurable(t, s, "dead", nil)
			declareDurable(t, s, "jobs", fieldtable.Table{name: limit, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			l := leadNamed(t, s, "jobs")
			end := openTransaction(t, l, 7, "aborted", "aborted too")
			published(t, s, "jobs", "", "older", "newer")
			lacks(t, s, "jobs")
			end(false)
			died(t, got(t, s, "dead", Done), "older", "jobs", "maxlen")
			if list := bodies(t, s, "jobs", 1); list[0] != "newer" {
				t.Error(list)
			}
			drained(t, s, "jobs")
			lacks(t, s, "dead")
		})
	}
}

// A confirmed decision counts also while an open transaction keeps the leader from reading it (rule Q20).
func TestDecisionBehindAnOpenTransaction(t *testing.T) {
	s, l := afterLastQuestion(t)
	end := openTransaction(t, l, 7, "aborted")
	sendHalf(t, s, "a", "commit")
	l.tendOnce()
	end(false)
	leavesAlive(t, l)
}

// A transaction may end under another leader than the one that stored its records.
func TestTransactionsOverAFailover(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "jobs")
	atLeader := func(f func(*partition.Partition) error) {
		t.Helper()
		until(t, "a leader stores it", func() bool {
			b := leaderOf(t, brokers, key)
			l := b.leadOf(key)
			return l != nil && b.ExpectTransaction(key) && f(l.log) == nil
		})
	}
	for i, value := range []string{"aborted", "committed"} {
		atLeader(func(p *partition.Partition) error { // a second attempt has the same sequence number
			b := record.Builder{Transactional: true, HasProducer: true, ProducerID: int64(7000 + i)}
			b.Add(time.Now().UnixMilli(), nil, []byte(value))
			return p.AppendTxn(b.Build(), -1, p.BeginTxnVerification(b.ProducerID, 0), hangs).Result().Err
		})
	}
	victim := leaderOf(t, brokers, key)
	victim.kill()
	victim.start(t, 0)
	s := leaderOf(t, brokers, key).Service
	lacks(t, s, "jobs")
	for i, commit := range []bool{false, true} {
		atLeader(func(p *partition.Partition) error {
			return p.AppendMarker(t.Context(), partition.Marker{ProducerID: int64(7000 + i), Commit: commit}, hangs).Result().Err
		})
	}
	if d := got(t, s, "jobs", Done); string(d.Message.Body) != "committed" {
		t.Errorf("got %q", d.Message.Body)
	}
	lacks(t, s, "jobs")
}

// A queue that refuses messages when it is full also counts those behind an open transaction.
func TestFullBehindAnOpenTransaction(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-max-length-bytes": int64(10), "x-overflow": "reject-publish"})
	l := leadNamed(t, s, "jobs")
	openTransaction(t, l, 7, "open")
	published(t, s, "jobs", "", "6 more")
	until(t, "the queue is full", l.full)
}

// A message expires behind an open transaction, also if a consumer is there when the transaction ends.
func TestExpiryBehindAnOpenTransaction(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "dead", nil)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	l := leadNamed(t, s, "jobs")
	end := openTransaction(t, l, 7, "aborted")
	published(t, s, "jobs", "0", "stale")
	lacks(t, s, "jobs")
	if _, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Prefetch: 10, Wake: func() {}, Cancelled: func(error) {}}); err != nil {
		t.Fatal(err)
	}
	end(false)
	died(t, got(t, s, "dead", Done), "stale", "jobs", "expired")
}

// A screened ledger admits no more than its ReturnedLimit. The limits of a longer queue hold all the same.
func TestLimitsBeyondWhatIsAdmitted(t *testing.T) {
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		t.Run(limit, func(t *testing.T) {
			s := oneBroker(t, meta.BalsaLevel)
			declareDurable(t, s, "dead", nil)
			declareDurable(t, s, "jobs", fieldtable.Table{limit: int64(4), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			l := leadNamed(t, s, "jobs")
			openTransaction(t, l, 7, "a")(true)
			until(t, "the ledger has its settings", func() bool { return l.tending.image.Load() != nil })
			if err := l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.PendingLimit, Value: 2}}}); err != nil {
				t.Fatal(err)
			}
			published(t, s, "jobs", "", "b", "c", "d", "e", "f", "g", "h", "i")
			if list := bodies(t, s, "dead", 5); !slices.Equal(list, []string{"a", "b", "c", "d", "e"}) {
				t.Error(list)
			}
			awaitReady(t, s, "jobs", 4)
		})
	}
}

// The ledger's own MaxLength would drop records that the leader has not read. A new policy must not set it while screening begins.
func TestPolicyWhileScreeningBegins(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for i := range 10 {
		name := fmt.Sprint("jobs", i)
		declareDurable(t, s, name, nil)
		l := leadNamed(t, s, name)
		tendByHand(t, l)
		if err := s.SetPolicy(t.Context(), Policy{VHost: "/", Name: name, Pattern: name, Definition: map[string]any{"max-length": 5}}); err != nil {
			t.Fatal(err)
		}
		var both sync.WaitGroup
		both.Go(func() { l.keepSettings() })
		both.Go(func() { s.ExpectTransaction(l.key) })
		both.Wait()
		l.view(func(book *ledger.Ledger) {
			if book.Setting(ledger.NeedsAdmission) == 0 || book.Setting(ledger.MaxLength) >= 0 {
				t.Errorf("%s: NeedsAdmission is %d, and MaxLength %d", name, book.Setting(ledger.NeedsAdmission), book.Setting(ledger.MaxLength))
			}
		})
	}
}

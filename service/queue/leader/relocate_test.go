package leader_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// smallSegments makes a queue that takes the delays of Kafka clients, and has segments of 1 MiB.
func smallSegments(t *testing.T) (*Service, *leader.Leadership) {
	t.Helper()
	s := OneBroker(t, meta.BalsaLevel)
	q := &meta.Queue{Name: "jobs", VHost: "/", Durable: true, Arguments: map[string]any{"x-delayed": true}}
	configs := q.TopicConfigs()
	name, value := q.Config()
	configs[name], configs["segment.bytes"] = value, "1048576"
	if _, errs := s.Node.Admin.CreateTopics(t.Context(),
		[]admin.TopicSpec{{
			Name:       "jobs",
			Partitions: 1, ReplicationFactor: 1, Configs: configs,
		}}, false); errs[0] != nil {
		t.Fatal(errs[0])
	}
	return s, LeadershipNamed(t, s, "jobs")
}

// produce writes a record as a Kafka client does, and waits until the ledger has taken it.
func produce(t *testing.T, s *Service, l *leader.Leadership, value string, headers ...string) {
	t.Helper()
	var list []record.Header
	for h := range slices.Chunk(headers, 2) {
		list = append(list, record.Header{Key: []byte(h[0]), Value: []byte(h[1])})
	}
	var b record.Builder
	b.Add(0, []byte("key"), []byte(value), list...)
	if err := s.Store(t.Context(), l.Key(), b.Build()); err != nil {
		t.Fatal(err)
	}
	WantEmpty(t, s, "jobs")
}

func delayedIn(l *leader.Leadership) (offsets, dues []int64) {
	l.View(func(state *ledger.Ledger) {
		state.EachDelayed(func(offset, due int64) bool {
			offsets, dues = append(offsets, offset), append(dues, due)
			return true
		})
	})
	return offsets, dues
}

// Messages that wait for long do not keep the settled ones behind them. Consumers and those who cancel notice nothing of the copies.
func TestDelayedMessagesLetTheLogGo(t *testing.T) {
	testbed.Simulate(t, testDelayedMessagesLetTheLogGo)
}

func testDelayedMessagesLetTheLogGo(t *testing.T) {
	s, l := smallSegments(t)
	produce(t, s, l, "of Kafka", "balsa-delay", "3600000")
	produce(t, s, l, "cancelled", "balsa-delay", "3700000")
	if err := SendOne(t, s, "", "jobs", "of AMQP", wire.Properties{Headers: fieldtable.Table{message.HeaderDelay: 2 * Never}}); err != nil {
		t.Fatal(err)
	}
	WantEmpty(t, s, "jobs")
	var want []message.Message
	for _, offset := range []int64{0, 2} {
		m, _, err := l.Read(offset, 3)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, m)
	}
	_, dues := delayedIn(l)
	for round := range int64(2) { // the second round copies copies
		PublishBodies(t, s, "jobs", "", slices.Repeat([]string{strings.Repeat("x", 300<<10)}, 20)...)
		GetBodies(t, s, "jobs", 20)
		WantEmpty(t, s, "jobs")
		testkit.Until(t, "the old messages are copied", func() bool {
			l.Relocate()
			WantEmpty(t, s, "jobs")
			return l.Start() >= 23*(round+1)
		})
		if offsets, now := delayedIn(l); len(offsets) != 3 || !slices.Equal(now, dues) {
			t.Fatalf("%v wait until %v, want %v", offsets, now, dues)
		}
	}
	if n, err := s.CancelDelayed(t.Context(), "/", "jobs", 0, 1, ""); n != 1 || err != nil {
		t.Errorf("the offset that its producer was told cancels %d, %v", n, err)
	}
	offsets, dues := delayedIn(l)
	for i := range offsets {
		if err := l.Propose([]ledger.Command{{Kind: ledger.EndDelay, First: offsets[i], Until: dues[i]}}); err != nil {
			t.Fatal(err)
		}
		if d := GetOne(t, s, "jobs", Acked); d.Count != 1 || !bytes.Equal(d.Message.Body, want[i].Body) || !bytes.Equal(d.Message.Properties, want[i].Properties) {
			t.Errorf("%+v, want %+v", d, want[i])
		}
	}
	AwaitDrained(t, s, "jobs")
}

// A leader that fails may have written a copy twice, or for a message that has left meanwhile. A client may make one up. Each message is there once.
func TestRuleQ18ACopyCountsInsteadOfItsOriginal(t *testing.T) {
	testbed.Simulate(t, testRuleQ18ACopyCountsInsteadOfItsOriginal)
}

func testRuleQ18ACopyCountsInsteadOfItsOriginal(t *testing.T) {
	s, l := smallSegments(t)
	produce(t, s, l, "mine", "balsa-delay", "3600000")
	_, stored, err := l.Read(0, 1)
	if err != nil {
		t.Fatal(err)
	}
	of := fmt.Sprint(0, stored+3600000, 0, stored)
	for _, c := range []struct {
		value string
		want  int64
	}{{"forged", 0}, {"mine", 2}, {"mine", 2}} {
		produce(t, s, l, c.value, "balsa-delay", "3600000", leader.HeaderCopyOf, of)
		if offsets, _ := delayedIn(l); !slices.Equal(offsets, []int64{c.want}) || l.Start() != c.want {
			t.Fatalf("after %s: %v wait and the queue begins at %d, want %d", c.value, offsets, l.Start(), c.want)
		}
	}
	WantEmpty(t, s, "jobs")
}

// The original lies before the time of the rewind, so only its copy is admitted again.
func TestRewindKeepsARelocatedMessage(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s, l := smallSegments(t)
		produce(t, s, l, "delayed", "balsa-delay", "3600000")
		testkit.Must(t, s.Sleep(time.Second))
		since := time.Now()
		for range 10 {
			PublishBodies(t, s, "jobs", "", strings.Repeat("x", 1<<19))
			GetOne(t, s, "jobs", Acked)
		}
		testkit.Until(t, "the message is relocated", func() bool {
			l.Relocate()
			offsets, _ := delayedIn(l)
			return offsets[0] > 0
		})

		Configure(t, s, "jobs", "retention.ms", "86400000")
		done, err := s.RewindQueue(t.Context(), "/", "jobs", "", api.RewindRequest{Since: since})
		testkit.Must(t, err)
		GetBodies(t, s, "jobs", int(done.Messages))
		WantEmpty(t, s, "jobs")
		testkit.Must(t, s.Sleep(time.Hour))
		WantText(t, fmt.Sprint(GetBodies(t, s, "jobs", 1)), "[delayed]")
	})
}

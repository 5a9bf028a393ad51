package leader_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A message comes back later each time, and then goes to a dead-letter queue that nobody has declared.
func TestRetries(t *testing.T) { testbed.Simulate(t, testRetries) }

func testRetries(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(3), "x-delayed-retry-min": int32(40)})
	PublishBodies(t, s, "jobs", "", "poison")
	began := time.Now()
	for failed, o := range []Outcome{Nacked, Modified, Nacked, Nacked} {
		if d := GetOne(t, s, "jobs", o); d.Failed != uint32(failed) {
			t.Errorf("%d failures, want %d", d.Failed, failed)
		}
	}
	if after := time.Since(began); after < (40+80+160-3)*time.Millisecond { // the ledger counts whole ms
		t.Errorf("three retries came within %v", after)
	}
	AwaitDrained(t, s, "jobs")
	WantDeadLetter(t, GetOne(t, s, "%DLQ%jobs", Acked), "poison", "jobs", "delivery_limit")
}

// A Kafka client may fill max.message.bytes, and then the dead letter is larger than that. The letter waits until its queue takes it.
func TestLetterOfTheLargestRecord(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(0)})
	large := strings.Repeat("x", rpc.MaxMessage-100)
	failLarge := func() {
		produce := record.Builder{}
		produce.Add(0, nil, []byte(large))
		if err := s.Store(t.Context(), LeadershipNamed(t, s, "jobs").Key(), produce.Build()); err != nil {
			t.Fatal(err)
		}
		GetOne(t, s, "jobs", Nacked)
	}
	arrives := func(body string) {
		t.Helper()
		if d := GetOne(t, s, "%DLQ%jobs", Acked); string(d.Message.Body) != body {
			t.Fatalf("the letter has %d bytes, want %d", len(d.Message.Body), len(body))
		}
	}
	failLarge()
	testkit.Until(t, "the dead-letter queue is declared", func() bool { return s.Node.Image().Queue("/", "%DLQ%jobs") != nil })
	arrives(large) // a queue with the default limit has room for the headers of a dead letter

	// Under a limit that an operator has set, the letter waits without holding up others.
	topic := s.Node.Image().Queue("/", "%DLQ%jobs").Name
	Configure(t, s, topic, "max.message.bytes", strconv.Itoa(rpc.MaxMessage-1))
	testkit.Until(t, "the limit applies", func() bool { return LeadershipNamed(t, s, "%DLQ%jobs").Log().Config().MaxMessageBytes < rpc.MaxMessage })
	failLarge()
	PublishBodies(t, s, "jobs", "", "small")
	GetOne(t, s, "jobs", Nacked)
	arrives("small")
	Configure(t, s, topic, "max.message.bytes", strconv.Itoa(2*rpc.MaxMessage))
	arrives(large)
	AwaitDrained(t, s, "jobs")
}

func TestRetriesHaveRocketMQsTable(t *testing.T) {
	testbed.Simulate(t, testRetriesHaveRocketMQsTable)
}

func testRetriesHaveRocketMQsTable(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(16)})
	PublishBodies(t, s, "jobs", "", "slow")
	before, _ := s.Clock()
	GetOne(t, s, "jobs", Nacked)
	WantEmpty(t, s, "jobs")
	var due, now int64
	LeadershipNamed(t, s, "jobs").View(func(state *ledger.Ledger) { due, _ = state.NextDue(); now = state.Time() })
	if due < before+10_000 || due > now+10_000 {
		t.Errorf("the retry is due %d ms after the failure", due-before)
	}
}

func TestFilterOfAQueue(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "large", fieldtable.Table{"x-filter-sql": "amount > 100"})
	for _, amount := range []string{"5", "500", "100", "101"} {
		if err := SendOne(t, s, "", "large", amount, wire.Properties{Headers: fieldtable.Table{"amount": amount}}); err != nil {
			t.Fatal(err)
		}
	}
	if list := GetBodies(t, s, "large", 2); !slices.Equal(list, []string{"500", "101"}) {
		t.Error(list)
	}
	AwaitDrained(t, s, "large")
	o := Consume{VHost: "/", Queue: "large", Wake: func() {}, Cancelled: func(error) {}, Arguments: fieldtable.Table{"x-filter-sql": "amount > 5"}}
	_, err := s.Consume(t.Context(), o)
	WantRefusal(t, err, refusal.Invalid, "does not have this x-filter-sql")
	o.Arguments["x-filter-sql"] = "amount > 100"
	if _, err := s.Consume(t.Context(), o); err != nil {
		t.Error(err)
	}
}

// A queue that is full of delayed messages refuses more of them, and still delivers others.
func TestMaxDelayed(t *testing.T) { testbed.Simulate(t, testMaxDelayed) }

func testMaxDelayed(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-max-delayed": int32(2)})
	late := wire.Properties{Headers: fieldtable.Table{message.HeaderDelay: Never}}
	outcomes := make(chan error, 1)
	for _, want := range []error{nil, nil, rpc.ErrQueueFull} {
		m := &message.Message{RoutingKey: "jobs", Properties: late.Append(nil)}
		if _, err := s.Route("/", m, nil, ConfirmChan(outcomes), 0); err != nil {
			t.Fatal(err)
		}
		if err := <-outcomes; err != want { //nolint:errorlint // nil is wanted, too
			t.Errorf("%v, want %v", err, want)
		}
		WantEmpty(t, s, "jobs") // waits until it is admitted
	}
	PublishBodies(t, s, "jobs", "", "now")
	if list := GetBodies(t, s, "jobs", 1); list[0] != "now" {
		t.Error(list)
	}
}

// Copies that were read ahead are the messages of their offsets, and keep no memory of a batch.
func TestReadAhead(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", nil)
	var offsets []int64
	for batch := range 10 {
		var list []string
		for i := range 10 {
			list = append(list, strconv.Itoa(10*batch+i))
		}
		PublishBodies(t, s, "jobs", "", list...)
		offsets = append(offsets, int64(99-10*batch), int64(3+10*batch))
	}
	l := LeadershipNamed(t, s, "jobs")
	l.CacheMessages(append(slices.Clone(offsets), 500), 100)
	for offset := range int64(101) {
		m, ok := l.Cached(offset)
		if ok != slices.Contains(offsets, offset) || (ok && string(m.Body) != strconv.FormatInt(offset, 10)) {
			t.Errorf("offset %d: %v, %q", offset, ok, m.Body)
		}
	}
}

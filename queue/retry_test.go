package queue

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// A message comes back later each time, and then goes to a dead-letter queue that nobody has declared.
func TestRetries(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(3), "x-delayed-retry-min": int32(40)})
	published(t, s, "jobs", "", "poison")
	began := time.Now()
	for failed, o := range []Outcome{Nacked, Failed, Nacked, Nacked} {
		if d := got(t, s, "jobs", o); d.Failed != uint32(failed) {
			t.Errorf("%d failures, want %d", d.Failed, failed)
		}
	}
	if after := time.Since(began); after < (40+80+160-3)*time.Millisecond { // the ledger counts whole ms
		t.Errorf("three retries came within %v", after)
	}
	drained(t, s, "jobs")
	died(t, got(t, s, "%DLQ%jobs", Done), "poison", "jobs", "delivery_limit")
}

// A Kafka client may fill max.message.bytes, and then the dead letter is larger than that. The letter waits until its queue takes it.
func TestLetterOfTheLargestRecord(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(0)})
	large := strings.Repeat("x", maxMessage-100)
	failLarge := func() {
		produce := record.Builder{}
		produce.Add(0, nil, []byte(large))
		if outcome := s.append(t.Context(), leadNamed(t, s, "jobs").key, produce.Build()); outcome != appendDone {
			t.Fatal(outcome)
		}
		got(t, s, "jobs", Nacked)
	}
	arrives := func(body string) {
		t.Helper()
		if d := got(t, s, "%DLQ%jobs", Done); string(d.Message.Body) != body {
			t.Fatalf("the letter has %d bytes, want %d", len(d.Message.Body), len(body))
		}
	}
	failLarge()
	until(t, "the dead-letter queue is declared", func() bool { return s.node.Image().Queue("/", "%DLQ%jobs") != nil })
	arrives(large) // a queue with the default limit has room for the headers of a dead letter

	// Under a limit that an operator has set, the letter waits without holding up others.
	topic := s.node.Image().Queue("/", "%DLQ%jobs").Name
	configure(t, s, topic, "max.message.bytes", strconv.Itoa(maxMessage-1))
	until(t, "the limit applies", func() bool { return leadNamed(t, s, "%DLQ%jobs").log.Config().MaxMessageBytes < maxMessage })
	failLarge()
	published(t, s, "jobs", "", "small")
	got(t, s, "jobs", Nacked)
	arrives("small")
	configure(t, s, topic, "max.message.bytes", strconv.Itoa(2*maxMessage))
	arrives(large)
	drained(t, s, "jobs")
}

func TestRetriesHaveRocketMQsTable(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-retries": int32(16)})
	published(t, s, "jobs", "", "slow")
	before, _ := s.clock()
	got(t, s, "jobs", Nacked)
	lacks(t, s, "jobs")
	var due, now int64
	leadNamed(t, s, "jobs").view(func(book *ledger.Ledger) { due, _ = book.NextDue(); now = book.Time() })
	if due < before+10_000 || due > now+10_000 {
		t.Errorf("the retry is due %d ms after the failure", due-before)
	}
}

func TestOwnNamesFit(t *testing.T) {
	a, b := ownName(deadPrefix, strings.Repeat("ä", 127)+"a"), ownName(deadPrefix, strings.Repeat("ä", 127)+"b")
	if a == b || len(a) > meta.MaxQueueName || strings.ToValidUTF8(a, "") != a {
		t.Errorf("%q, %q", a, b)
	}
}

func TestFilterOfAQueue(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "large", fieldtable.Table{"x-filter-sql": "amount > 100"})
	for _, amount := range []string{"5", "500", "100", "101"} {
		if err := send(t, s, "", "large", amount, wire.Properties{Headers: fieldtable.Table{"amount": amount}}); err != nil {
			t.Fatal(err)
		}
	}
	if list := bodies(t, s, "large", 2); !slices.Equal(list, []string{"500", "101"}) {
		t.Error(list)
	}
	drained(t, s, "large")
	o := Consume{VHost: "/", Queue: "large", Wake: func() {}, Cancelled: func(error) {}, Arguments: fieldtable.Table{"x-filter-sql": "amount > 5"}}
	_, err := s.Consume(t.Context(), o)
	refused(t, err, refusal.Invalid, "does not have this x-filter-sql")
	o.Arguments["x-filter-sql"] = "amount > 100"
	if _, err := s.Consume(t.Context(), o); err != nil {
		t.Error(err)
	}
}

// What older brokers cannot do is refused until the feature level is raised.
func TestShareLevel(t *testing.T) {
	s := oneBroker(t, meta.ShareLevel-1)
	for _, arguments := range []fieldtable.Table{{"x-retries": int32(1)}, {"x-filter-tags": "a"}, {meta.ForwardExchange: "x"}, {"x-max-delayed": int32(5)}} {
		_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "q", Durable: true, Arguments: arguments})
		refused(t, err, refusal.Invalid, "balsa feature upgrade")
	}
	declareDurable(t, s, "audit", fieldtable.Table{"x-queue-type": "stream"})
	refused(t, send(t, s, "", "audit", "x", wire.Properties{Headers: fieldtable.Table{message.HeaderDelay: int32(500)}}), refusal.Invalid, "balsa feature upgrade")
}

// A queue that is full of delayed messages refuses more of them, and still delivers others.
func TestMaxDelayed(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-max-delayed": int32(2)})
	late := wire.Properties{Headers: fieldtable.Table{message.HeaderDelay: never}}
	outcomes := make(chan error, 1)
	for _, want := range []error{nil, nil, errQueueFull} {
		if _, err := s.Publish("/", &message.Message{RoutingKey: "jobs", Properties: late.Append(nil)}, outcomeTo(outcomes), 0); err != nil {
			t.Fatal(err)
		}
		if err := <-outcomes; err != want { //nolint:errorlint // nil is wanted, too
			t.Errorf("%v, want %v", err, want)
		}
		lacks(t, s, "jobs") // waits until it is admitted
	}
	published(t, s, "jobs", "", "now")
	if list := bodies(t, s, "jobs", 1); list[0] != "now" {
		t.Error(list)
	}
}

type outcomeTo chan error

func (c outcomeTo) Confirmed(_ []uint64, err error) { c <- err }

// Copies that were read ahead are the messages of their offsets, and keep no memory of a batch.
func TestReadAhead(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", nil)
	var offsets []int64
	for batch := range 10 {
		var list []string
		for i := range 10 {
			list = append(list, strconv.Itoa(10*batch+i))
		}
		published(t, s, "jobs", "", list...)
		offsets = append(offsets, int64(99-10*batch), int64(3+10*batch))
	}
	l := leadNamed(t, s, "jobs")
	l.gather(append(slices.Clone(offsets), 500), 100)
	for offset := range int64(101) {
		m, ok := l.messages.ahead.find(offset)
		if ok != slices.Contains(offsets, offset) || (ok && string(m.message.Body) != strconv.FormatInt(offset, 10)) {
			t.Errorf("offset %d: %v, %q", offset, ok, m.message.Body)
		}
	}
}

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
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// largeLedger is a number of messages that makes a ledger count as stored state.
const largeLedger = 1100

var (
	delayedMessage = wire.Properties{Headers: fieldtable.Table{message.HeaderDelay: Never}}
	urgentMessage  = wire.Properties{Priority: 9}
)

// publishMany publishes messages with these properties, and returns the outcome of each.
func publishMany(t *testing.T, s *Service, name string, properties ...wire.Properties) (outcomes []error) {
	t.Helper()
	var heard Confirms
	for i, p := range properties {
		_, err := s.Route("/", &message.Message{RoutingKey: name, Properties: p.Append(nil)}, nil, &heard, uint64(i))
		testkit.Must(t, err)
	}
	testkit.Until(t, "all messages are answered", func() bool { return heard.Count() == len(properties) })
	for i := range properties {
		outcomes = append(outcomes, heard.Errs[uint64(i)])
	}
	return outcomes
}

func fillLedger(t *testing.T, s *Service, name string, p wire.Properties) {
	t.Helper()
	Succeeds(t, publishMany(t, s, name, slices.Repeat([]wire.Properties{p}, largeLedger)...)...)
}

func TestFullFollowerMakesTheLeaderRefuseWhatGrowsALargeLedger(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		DeclareDurable(t, brokers[0].Service, "large", fieldtable.Table{"x-max-priority": int32(9)})
		key := KeyOf(brokers[0].Service, "large")
		NewQueue(t, brokers[0], "small")
		lead := LeaderOf(t, brokers, key)
		follower := brokers[slices.IndexFunc(brokers, func(b *Broker) bool { return b != lead })]
		fillLedger(t, lead.Service, "large", delayedMessage)
		testkit.Until(t, "the follower counts its ledger", func() bool { return follower.Memory.Stored() > 0 })

		leaderSees := func(level memory.StoredLevel) {
			testkit.Until(t, "the leader knows", func() bool { return lead.Node.StoredLevel(follower.ID) == level })
		}
		room := follower.Memory.StoredLimit()
		follower.Memory.AddStored(room)
		leaderSees(memory.StoredFull)

		// Each message gets its own outcome, even if it shares a batch.
		var plain wire.Properties
		got := publishMany(t, follower.Service, "large", plain, delayedMessage, urgentMessage, plain)
		if want := []error{nil, rpc.ErrLedgersFull, rpc.ErrLedgersFull, nil}; !slices.Equal(got, want) {
			t.Errorf("a plain, a delayed, an urgent and a plain message got %v, want %v", got, want)
		}
		Succeeds(t, publishMany(t, lead.Service, "small", delayedMessage, urgentMessage)...)
		refused := holdup.Holdup{VHost: "/", Queue: "large", Reason: holdup.Refused}
		isRefused := func(e holdup.Entry) bool { return e.Holdup == refused }
		if got := lead.Memory.Holdups.List(); !slices.ContainsFunc(got, isRefused) {
			t.Errorf("the leader's holdups are %v, want %v", got, refused)
		}

		// The same applies to the batches of Kafka producers.
		Succeeds(t, lead.CheckRoom(key, KafkaBatch("plain", "color", "red"), false))
		late := KafkaBatch("late", message.HeaderDeliverAt, fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()))
		if err := lead.CheckRoom(key, late, true); !errors.Is(err, rpc.ErrLedgersFull) {
			t.Errorf("a delayed Kafka record got %v, want %v", err, rpc.ErrLedgersFull)
		}

		follower.Memory.AddStored(-room)
		leaderSees(memory.StoredFits)
		Succeeds(t, publishMany(t, lead.Service, "large", delayedMessage)...)
	})
}

func TestDeadLetterWaitsInTheLogWhileLedgersAreOverfull(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "later"})
		DeclareDurable(t, s, "due", nil)
		Succeeds(t, s.DeclareExchange(t.Context(), Exchange{
			VHost: "/", Name: "later", Type: meta.DelayedExchange,
			Arguments: fieldtable.Table{"x-delayed-type": "fanout"},
		}))
		BindAll(t, s, "later", "due")
		fillLedger(t, s, "due", delayedMessage)
		WantEmpty(t, s, "due") // waits until the messages are admitted
		delayed := func() int64 { return LeadershipNamed(t, s, "due").Report().Delayed }

		room := 2 * s.Memory.StoredLimit()
		s.Memory.AddStored(room)
		Succeeds(t, SendOne(t, s, "", "work", "letter", wire.Properties{Headers: fieldtable.Table{"x-delay": Never}}))
		GetOne(t, s, "work", Rejected)
		AwaitDrained(t, s, "work")
		WantEmpty(t, s, "due")
		if got := delayed(); got != largeLedger {
			t.Errorf("without room, the ledger has %d delayed messages, want %d", got, largeLedger)
		}

		s.Memory.AddStored(-room)
		testkit.Until(t, "the dead letter is admitted", func() bool { return delayed() == largeLedger+1 })
	})
}

func TestBacklogIsDeliveredWhileLedgersAreOverfull(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "jobs", nil)
		fillLedger(t, s, "jobs", delayedMessage)
		WantEmpty(t, s, "jobs")

		s.Memory.AddStored(2 * s.Memory.StoredLimit())
		const backlog = 3000
		Succeeds(t, publishMany(t, s, "jobs", make([]wire.Properties, backlog)...)...)
		l := LeadershipNamed(t, s, "jobs")
		l.AwaitAdmitted(t.Context())
		if got, most := l.Report().Memory, int64(32*(largeLedger+1000)+1000); got > most {
			t.Errorf("with a backlog and no room, the ledger has %d bytes, want at most %d", got, most)
		}

		if got, least := s.Memory.Stored()-2*s.Memory.StoredLimit(), int64(32*backlog); got < least {
			t.Errorf("%d bytes count as stored, want at least %d for the messages that await admission", got, least)
		}

		c, _ := SubscribeAs(t.Context(), t, s, Consume{Queue: "jobs", Prefetch: 100})
		taken := 0
		testkit.Until(t, "the backlog is delivered", func() bool {
			for _, d := range c.Take(100) {
				c.Settle(Acked, d.Number)
				taken++
			}
			return taken == backlog
		})
	})
}

func TestLedgerOfADeletedQueueIsNoLongerCounted(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", nil)
	fillLedger(t, s, "jobs", delayedMessage)
	testkit.Until(t, "the ledger is counted", func() bool { return s.Memory.Stored() > 0 })

	_, err := s.DeleteQueue(t.Context(), "/", "jobs", "", false, false)
	testkit.Must(t, err)
	testkit.Until(t, "the ledger is collected", func() bool {
		runtime.GC()
		return s.Memory.Stored() == 0
	})
}

func TestTraceIsRefusedIfCopiesOfTheLedgerDoNotFit(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "jobs", nil)
		fillLedger(t, s, "jobs", delayedMessage)
		WantEmpty(t, s, "jobs")

		s.Memory.Resize(512<<10, memory.State{})
		_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "jobs", Limit: 1, Trace: true})
		WantRefusal(t, err, refusal.Unavailable, "for a trace")
	})
}

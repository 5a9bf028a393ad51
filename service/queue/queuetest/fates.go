package queuetest

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// fateTTL is the TTL of the policies.
const fateTTL = 5 * time.Second

// fateQueues are the arguments of the queues. None chooses a delivery limit or a dead-letter strategy.
var fateQueues = map[string]fieldtable.Table{
	"classic":  {},
	"quorum":   {"x-queue-type": "quorum"},
	"retried":  {"x-retries": int32(1), "x-delayed-retry-min": int32(1)},
	"unrouted": {"x-queue-type": "quorum", "x-dead-letter-exchange": "missing"},
	"refused":  {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "small"},
}

var fateNames = slices.Sorted(maps.Keys(fateQueues))

// keepsDeadLetters reports whether a queue has a destination for rejected and expired messages.
func keepsDeadLetters(name string) bool { return name != "classic" && name != "quorum" }

// Fates acts as random clients and operators of queues with default settings, and keeps its own record of all messages.
// It must run in simulated time, on one goroutine. Judge checks these invariants:
//
//   - each confirmed message is acknowledged, is still stored, or is gone for a reason that the test has asked for;
//   - no message is acknowledged twice;
//   - the brokers have counted exactly the messages that are gone, and only under such reasons.
//
// After a call of Endanger, a dead-lettered message may be stored twice, and the counts may be too low.
type Fates struct {
	t *testing.T
	r *rand.Rand
	s *queue.Service // the broker of the current step

	broker func(id int32) *queue.Service // returns nil for a broker that is down

	hasTTL   map[string]bool
	held     map[string]queue.Consumer // by queue, the consumers on an endangered broker
	messages []fate                    // by the number in the body

	// These fields describe the time since the last call of Judge.
	judged  int // the number of earlier messages
	faults  bool
	exact   map[fateCount]int64 // the drops whose number the test knows
	earlier map[fateCount]int64 // what the brokers had counted before
}

type fate struct {
	queue       string
	unconfirmed bool           // its publisher has received an error
	deadLetter  bool           // it was rejected to a dead-letter queue, or found in one
	settled     bool           // it was acknowledged, or found in a queue at the end
	unsure      bool           // its acknowledgement has failed, but may have been stored
	asked       []drops.Reason // the reasons for which it may be gone
}

type fateCount struct {
	queue  string
	reason drops.Reason
}

// NewFates declares the queues through broker 1. The function returns the running process of a broker, or nil.
func NewFates(t *testing.T, seed uint64, broker func(id int32) *queue.Service) *Fates {
	s := broker(1)
	DeclareDurable(t, s, "small", fieldtable.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	for _, name := range fateNames {
		DeclareDurable(t, s, name, fateQueues[name])
	}
	return &Fates{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), broker: broker,
		hasTTL: map[string]bool{}, held: map[string]queue.Consumer{}, exact: map[fateCount]int64{},
	}
}

func pass(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // the time is simulated

// Step takes one random action through a broker, which must stay up meanwhile.
func (f *Fates) Step(s *queue.Service) {
	actions := []struct {
		name string
		do   func(string)
	}{
		{"publish", f.publish},
		{"publish", f.publish},
		{"publish", f.publish},
		{"acknowledge", f.acknowledge},
		{"reject", f.reject},
		{"reject", f.reject},
		{"crash", f.crash},
		{"crash", f.crash},
		{"change the policy", f.changePolicy},
		{"change the policy", f.changePolicy},
		{"remove", f.remove},
		{"wait", func(string) { pass(fateTTL + time.Second) }},
	}
	name, action := fateNames[f.r.IntN(len(fateNames))], actions[f.r.IntN(len(actions))]
	f.t.Log(name, action.name, "at broker", s.Self)
	f.s = s
	action.do(name)
}

// Endanger announces that a broker is about to be killed or paused. A worker on that broker takes some messages first.
func (f *Fates) Endanger(s *queue.Service) {
	name := fateNames[f.r.IntN(len(fateNames))]
	f.t.Log(name, "has a worker at broker", s.Self, "which is about to fail")
	f.s = s
	f.release(name)
	f.publish(name)
	f.held[name] = f.work(name, 3)
	f.faults = true
}

// release ends the worker that Endanger has started, if there is one.
func (f *Fates) release(name string) {
	if c := f.held[name]; c != nil {
		c.Close()
		delete(f.held, name)
	}
}

// failed reports whether a request has failed, which only a fault excuses.
func (f *Fates) failed(err error) bool {
	f.t.Helper()
	if err != nil && !f.faults {
		f.t.Fatal(err)
	}
	return err != nil
}

// insist repeats a request until it succeeds.
func (f *Fates) insist(what string, request func() error) {
	f.t.Helper()
	testkit.UntilOK(f.t, what, func() error {
		err := request()
		f.failed(err)
		return err
	})
}

func (f *Fates) publish(name string) {
	var heard Confirms
	count := 1 + f.r.IntN(5)
	for range count {
		number, m := len(f.messages), fate{queue: name}
		if f.hasTTL[name] && !keepsDeadLetters(name) {
			m.asked = []drops.Reason{drops.Expired}
		}
		f.messages = append(f.messages, m)

		sent := &message.Message{RoutingKey: name, Body: []byte(strconv.Itoa(number))}
		if routed, err := f.s.Route("/", sent, nil, &heard, uint64(number)); !routed {
			f.t.Fatalf("message %d is not routed to %s: %v", number, name, err)
		}
	}

	testkit.Until(f.t, "all messages have an outcome", func() bool { return heard.Count() == count })
	for number, err := range heard.Errs {
		f.messages[number].unconfirmed = f.failed(err)
	}
}

// take settles the next message of a queue, and returns nil if it has received none.
func (f *Fates) take(name string, o queue.Outcome) *fate {
	d, c, _, err := f.s.Get(f.t.Context(), "/", name, "")
	if f.failed(err) || d == nil {
		return nil
	}
	c.Settle(o, d.Number)
	stored := !f.failed(c.Flush(f.t.Context()))

	number, err := strconv.Atoi(string(d.Message.Body))
	testkit.Must(f.t, err)
	m := &f.messages[number]

	// A leader that fails while it dead-letters a message leaves the next one to do that again.
	isDeadLetter := name != m.queue
	if m.settled && (!f.faults || !isDeadLetter || !m.deadLetter) {
		f.t.Errorf("%s delivers message %d, which was acknowledged before", name, number)
	}
	m.deadLetter = isDeadLetter || (o == queue.Rejected && stored && keepsDeadLetters(name))
	m.settled = m.settled || (o == queue.Acked && stored)
	m.unsure = o == queue.Acked && !stored
	return m
}

func (f *Fates) acknowledge(name string) { f.take(name, queue.Acked) }

func (f *Fates) reject(name string) {
	if m := f.take(name, queue.Rejected); m != nil && !keepsDeadLetters(name) {
		m.asked = append(m.asked, drops.Rejected)
		f.exact[fateCount{name, drops.Rejected}]++
	}
}

// work starts a worker that receives messages, and settles none.
func (f *Fates) work(name string, prefetch int) (c queue.Consumer) {
	f.insist("a worker consumes from "+name, func() (err error) {
		o := queue.Consume{VHost: "/", Queue: name, Prefetch: prefetch, Wake: func() {}, Cancelled: func(error) {}}
		c, err = f.s.Consume(f.t.Context(), o)
		return err
	})
	pass(10 * time.Millisecond)
	c.Take(prefetch)
	return c
}

// crash runs a worker that ends with its prefetched messages, often enough to exceed the default delivery limit.
func (f *Fates) crash(name string) {
	for range 22 {
		c := f.work(name, 100)
		c.Close()
		f.failed(c.Flush(f.t.Context()))
	}
}

func (f *Fates) changePolicy(name string) {
	f.hasTTL[name] = !f.hasTTL[name]
	f.insist("the policy of "+name+" is changed", func() error {
		if f.hasTTL[name] {
			return f.s.SetPolicy(f.t.Context(), queue.Policy{
				VHost: "/", Name: name, Pattern: "^" + name + "$",
				Definition: map[string]any{"message-ttl": fateTTL.Milliseconds()},
			})
		}
		if err := f.s.DeletePolicy(f.t.Context(), "/", name); refusal.KindOf(err) != refusal.NotFound {
			return err
		}
		return f.s.Node.Lease.Everywhere(f.t.Context()) // an earlier attempt has deleted it
	})
}

// remove purges a queue, or deletes it and declares it again.
func (f *Fates) remove(name string) {
	reason := drops.Purged
	if f.r.IntN(2) == 0 {
		f.insist(name+" is purged", func() error {
			purged, err := f.s.PurgeQueue(f.t.Context(), "/", name, "")
			f.exact[fateCount{name, drops.Purged}] += purged
			return err
		})
	} else {
		reason = drops.QueueDeleted
		f.replace(name)
	}

	for i := f.judged; i < len(f.messages); i++ {
		if m := &f.messages[i]; m.queue == name && !m.deadLetter {
			m.asked = append(m.asked, reason)
		}
	}
}

func (f *Fates) replace(name string) {
	// A message that is on its way to a dead-letter queue would count as deleted, and might still arrive.
	f.awaitRest(name)
	f.insist(name+" is deleted", func() error {
		_, err := f.s.DeleteQueue(f.t.Context(), "/", name, "", false, false)
		return err
	})
	f.insist(name+" is declared again", func() error {
		d := queue.Declare{VHost: "/", Name: name, Durable: true, Arguments: fateQueues[name]}
		_, err := f.s.DeclareQueue(f.t.Context(), d)
		return err
	})
}

// awaitRest waits until no message of some queues is unacknowledged, is being dead-lettered, or is about to expire.
func (f *Fates) awaitRest(names ...string) {
	for _, name := range names {
		f.release(name)
	}
	pass(fateTTL + time.Second)
	for _, name := range names {
		// The first status makes the leader expire what a worker has returned.
		rests := func() error {
			status, err := f.s.RPC.Status(f.t.Context(), KeyOf(f.s, name))
			if err != nil {
				return err
			}
			if status.Unacked > 0 {
				return fmt.Errorf("%d messages are unacknowledged", status.Unacked)
			}
			return f.checkNoDeadLetters(name)
		}
		testkit.UntilOK(f.t, name+" is at rest", func() error {
			first := rests()
			pass(10 * time.Millisecond) // a retry may be due
			return errors.Join(first, rests())
		})
	}
}

// checkNoDeadLetters returns an error unless the leader of a queue reports that it is not dead-lettering any message.
func (f *Fates) checkNoDeadLetters(name string) error {
	topic := f.s.Node.Image().Queue("/", name)
	leader, _ := f.s.Node.Leadership(topic, &topic.Partitions[0])
	if s := f.broker(leader.Node); s != nil {
		if reports := s.TopicReports(topic); len(reports) > 0 && reports[0].Dead == 0 {
			return nil
		}
	}
	return fmt.Errorf("broker %d does not lead the queue, or has dead letters on their way", leader.Node)
}

// collect acknowledges what is still stored. The second round finds the messages that the first one has let expire.
func (f *Fates) collect() {
	for range 2 {
		f.awaitRest(fateNames...)
		for t := range f.s.Node.Image().Queues() {
			for more := true; more; {
				more = f.take(t.Queue.Name, queue.Acked) != nil
			}
		}
	}
}

// Judge empties the queues through a broker, and checks the invariants for the messages since the last call. All faults
// must have ended. The counters are those of all processes that the cluster has had.
func (f *Fates) Judge(s *queue.Service, counters ...*drops.Counter) {
	f.s = s
	f.collect()

	counts := map[fateCount]int64{}
	for _, c := range counters {
		for _, e := range c.List() {
			counts[fateCount{e.Name, e.Reason}] += e.Messages
		}
	}
	f.checkCounts(counts, f.checkMessages())

	f.judged, f.faults, f.earlier = len(f.messages), false, counts
	clear(f.exact)
}

// checkMessages returns the messages that are gone without an acknowledgement, by queue.
func (f *Fates) checkMessages() (gone map[string][]fate) {
	gone = map[string][]fate{}
	for number := f.judged; number < len(f.messages); number++ {
		m := f.messages[number]
		if m.settled {
			continue
		}
		if len(m.asked) == 0 && !m.unconfirmed && !m.unsure {
			f.t.Errorf("message %d of %s is gone, although nobody has asked for that", number, m.queue)
		}
		gone[m.queue] = append(gone[m.queue], m)
	}
	return gone
}

func (f *Fates) checkCounts(counts map[fateCount]int64, gone map[string][]fate) {
	totals := map[string]int64{}
	for key, sum := range counts {
		counted := sum - f.earlier[key]
		totals[key.queue] += counted

		var most int64
		for _, m := range gone[key.queue] {
			if slices.Contains(m.asked, key.reason) {
				most++
			}
		}
		if counted > most {
			f.t.Errorf("%s counts %d messages as %s, want at most %d", key.queue, counted, key.reason, most)
		}
	}

	// No broker counts what an entry drops if its leader fails before it has applied the entry.
	for _, name := range fateNames {
		want := int64(len(gone[name]))
		if totals[name] > want || (totals[name] < want && !f.faults) {
			f.t.Errorf("%s counts %d dropped messages, but %d are gone", name, totals[name], want)
		}
		for _, reason := range []drops.Reason{drops.Rejected, drops.Purged} {
			key := fateCount{name, reason}
			if counted := counts[key] - f.earlier[key]; counted != f.exact[key] && !f.faults {
				f.t.Errorf("%s counts %d messages as %s, want %d", name, counted, reason, f.exact[key])
			}
		}
		f.t.Log(name, "has lost", want, "messages as asked, and counted", totals[name], "with faults:", f.faults)
	}
}

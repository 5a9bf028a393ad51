package queue_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

var (
	firstFateSeed = flag.Uint64("fates.seed", 1, "the first seed of TestEveryConfirmedMessageHasAFate")
	fateSeeds     = flag.Uint64("fates.count", 4, "the number of its seeds")
)

// Random clients and operators use queues with default settings. In the end:
//
//   - each confirmed message is acknowledged, is still stored, or is gone for a reason that the test has asked for;
//   - no message is acknowledged twice;
//   - the broker has counted exactly the messages that are gone, and only under such reasons.
func TestEveryConfirmedMessageHasAFate(t *testing.T) {
	t.Parallel()
	for seed := *firstFateSeed; seed < *firstFateSeed+*fateSeeds; seed++ {
		testbed.SimulateCase(t, fmt.Sprint(seed), func(t *testing.T) {
			f := newFates(t, seed)
			for range 60 {
				f.step()
			}
			f.collect()
			f.judge()
		})
	}
}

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

// fates is the test's own record of all messages.
type fates struct {
	t *testing.T
	b *Broker
	r *rand.Rand

	messages []fate // by the number in the body
	hasTTL   map[string]bool
	exact    map[string]map[drops.Reason]int64 // by queue, the drops whose number the test knows
}

type fate struct {
	queue   string
	settled bool           // it was acknowledged, or found in a queue at the end
	asked   []drops.Reason // the reasons for which it may be gone
}

func newFates(t *testing.T, seed uint64) *fates {
	f := &fates{
		t: t, b: &Broker{Service: OneBroker(t, meta.BalsaLevel)}, r: rand.New(rand.NewPCG(seed, 0)),
		hasTTL: map[string]bool{}, exact: map[string]map[drops.Reason]int64{},
	}
	DeclareDurable(t, f.b.Service, "small", fieldtable.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	for name, arguments := range fateQueues {
		DeclareDurable(t, f.b.Service, name, arguments)
		f.exact[name] = map[drops.Reason]int64{drops.Rejected: 0, drops.Purged: 0}
	}
	return f
}

// keepsDeadLetters reports whether a queue has a destination for rejected and expired messages.
func keepsDeadLetters(name string) bool { return name != "classic" && name != "quorum" }

func (f *fates) step() {
	names := slices.Sorted(maps.Keys(fateQueues))
	name := names[f.r.IntN(len(names))]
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
		{"wait", func(string) { time.Sleep(fateTTL + time.Second) }},
	}
	action := actions[f.r.IntN(len(actions))]
	f.t.Log(name, action.name)
	action.do(name)
}

func (f *fates) publish(name string) {
	first, m := len(f.messages), fate{queue: name}
	if f.hasTTL[name] && !keepsDeadLetters(name) {
		m.asked = []drops.Reason{drops.Expired}
	}
	f.messages = append(f.messages, slices.Repeat([]fate{m}, 1+f.r.IntN(5))...)
	PublishNumbered(f.t, f.b.Service, name, first, len(f.messages)-1, "")
}

// take settles the next message of a queue, and returns nil if there is none.
func (f *fates) take(name string, o Outcome) *fate {
	d, c, _, err := f.b.Get(f.t.Context(), "/", name, "")
	testkit.Must(f.t, err)
	if d == nil {
		return nil
	}
	c.Settle(o, d.Number)
	testkit.Must(f.t, c.Flush(f.t.Context()))

	number, err := strconv.Atoi(string(d.Message.Body))
	testkit.Must(f.t, err)
	m := &f.messages[number]
	if m.settled {
		f.t.Errorf("%s delivers message %d, which was acknowledged before", name, number)
	}
	m.settled = o == Acked
	return m
}

func (f *fates) acknowledge(name string) { f.take(name, Acked) }

func (f *fates) reject(name string) {
	if m := f.take(name, Rejected); m != nil && !keepsDeadLetters(name) {
		m.asked = append(slices.Clip(m.asked), drops.Rejected)
		f.exact[name][drops.Rejected]++
	}
}

// crash runs a worker that ends with its prefetched messages, often enough to exceed the default delivery limit.
func (f *fates) crash(name string) {
	for range 22 {
		c, _ := Subscribe(f.t, f.b, KeyOf(f.b.Service, name), 100)
		time.Sleep(10 * time.Millisecond)
		c.Take(100)
		c.Close()
		testkit.Must(f.t, c.Flush(f.t.Context()))
	}
}

func (f *fates) changePolicy(name string) {
	f.hasTTL[name] = !f.hasTTL[name]
	if !f.hasTTL[name] {
		testkit.Must(f.t, f.b.DeletePolicy(f.t.Context(), "/", name))
		return
	}
	testkit.Must(f.t, f.b.SetPolicy(f.t.Context(), Policy{
		VHost: "/", Name: name, Pattern: "^" + name + "$",
		Definition: map[string]any{"message-ttl": fateTTL.Milliseconds()},
	}))
}

// remove purges a queue, or deletes it and declares it again.
func (f *fates) remove(name string) {
	reason := drops.Purged
	if f.r.IntN(2) == 0 {
		purged, err := f.b.PurgeQueue(f.t.Context(), "/", name, "")
		testkit.Must(f.t, err)
		f.exact[name][drops.Purged] += purged
	} else {
		// A message that is on its way to a dead-letter queue would count as deleted, and might still arrive.
		l := LeadershipNamed(f.t, f.b.Service, name)
		time.Sleep(fateTTL + time.Second)
		testkit.Until(f.t, "no dead letter is on its way", func() bool { return l.Report().Dead == 0 })

		reason = drops.QueueDeleted
		_, err := f.b.DeleteQueue(f.t.Context(), "/", name, "", false, false)
		testkit.Must(f.t, err)
		DeclareDurable(f.t, f.b.Service, name, fateQueues[name])
	}
	for i := range f.messages {
		if m := &f.messages[i]; m.queue == name {
			m.asked = append(slices.Clip(m.asked), reason)
		}
	}
}

// collect acknowledges what is still stored. The second round finds the messages that the first one has let expire.
func (f *fates) collect() {
	for range 2 {
		time.Sleep(fateTTL)
		for t := range f.b.Node.Image().Queues() {
			for more := true; more; {
				more = f.take(t.Queue.Name, Acked) != nil
			}
		}
	}
}

func (f *fates) judge() {
	gone, mayBeGone := map[string]int64{}, map[string]map[drops.Reason]int64{}
	for name := range fateQueues {
		mayBeGone[name] = map[drops.Reason]int64{}
	}
	for number, m := range f.messages {
		if m.settled {
			continue
		}
		if len(m.asked) == 0 {
			f.t.Errorf("message %d of %s is gone, although nobody has asked for that", number, m.queue)
		}
		gone[m.queue]++
		for _, reason := range slices.Compact(slices.Sorted(slices.Values(m.asked))) {
			mayBeGone[m.queue][reason]++
		}
	}

	for name := range fateQueues {
		var total int64
		counted := map[drops.Reason]int64{}
		for _, e := range f.b.Drops.Of(drops.Owner{Kind: drops.Queue, VHost: "/", Name: name}) {
			total += e.Messages
			counted[e.Reason] = e.Messages
			if most := mayBeGone[name][e.Reason]; e.Messages > most {
				f.t.Errorf("%s counts %d messages as %s, want at most %d", name, e.Messages, e.Reason, most)
			}
		}
		for reason, want := range f.exact[name] {
			if counted[reason] != want {
				f.t.Errorf("%s counts %d messages as %s, want %d", name, counted[reason], reason, want)
			}
		}
		if total != gone[name] {
			f.t.Errorf("%s counts %d dropped messages (%v), but %d are gone", name, total, counted, gone[name])
		}
	}
}

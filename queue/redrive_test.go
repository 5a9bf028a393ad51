package queue

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// numbered publishes the messages first to last to a queue. The number is the body, the message ID and the header n.
func numbered(t *testing.T, s *Service, queue string, first, last int, expiration string) {
	t.Helper()
	var heard confirms
	for i := first; i <= last; i++ {
		p := wire.Properties{MessageID: strconv.Itoa(i), Headers: fieldtable.Table{"n": int64(i)}, Expiration: expiration}
		if routed, err := s.Publish("/", &message.Message{RoutingKey: queue, Properties: p.Append(nil), Body: []byte(p.MessageID)}, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	until(t, "all are confirmed", func() bool { return heard.count() == last-first+1 })
}

// awaitReady waits until so many messages of a queue are ready, and none is held.
func awaitReady(t *testing.T, s *Service, queue string, want int64) {
	t.Helper()
	until(t, fmt.Sprintf("%s has %d messages", queue, want), func() bool {
		var ready, held int64
		err := s.each(t.Context(), s.node.Image().Queue("/", queue), func(st status) { ready, held = ready+st.ready, held+st.held }, opStatus)
		return err == nil && ready == want && held == 0
	})
}

// redriven runs a redrive of the queue "dead" to its end.
func redriven(t *testing.T, s *Service, o Redrive) string {
	t.Helper()
	o.VHost, o.Queue = "/", "dead"
	if o.MayWrite == nil {
		o.MayWrite = func(string) bool { return true }
	}
	all := api.RedriveResult{Targets: map[string]int64{}}
	for more := true; more; more = o.Cursor != "" {
		some, err := s.Redrive(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		for target, n := range some.Targets {
			all.Targets[target] += n
		}
		for _, l := range some.Left {
			all.Leave(l)
		}
		all.Doubled += some.Doubled
		o.Cursor = some.Cursor
	}
	return fmt.Sprint(all.Targets, all.Left, all.Doubled)
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// A letter goes back to the queue in which it died and to no other, as the message that it was.
func TestRedriveReturnsTheMessage(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{"x-delivery-limit": int32(1)})
	declareQueues(t, s, "audit")
	for _, queue := range []string{"work", "audit"} {
		b := Binding{VHost: "/", Source: "amq.topic", Target: queue, Key: "#", Arguments: fieldtable.Table{"x-record-key": "header:customer"}}
		if err := s.Bind(t.Context(), b, ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := send(t, s, "amq.topic", "order.new", "tea", wire.Properties{MessageID: "7", Headers: fieldtable.Table{"customer": "ann"}}); err != nil {
		t.Fatal(err)
	}
	got(t, s, "audit", Done)
	for round := range int64(2) {
		got(t, s, "work", Failed)
		got(t, s, "work", Failed)
		awaitReady(t, s, "dead", 1)
		wantText(t, redriven(t, s, Redrive{}), "map[work:1] [] 0")
		key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}
		stored, err := s.leadOf(key).messages.read(s.leadOf(key), round+1, round+2)
		if err != nil || string(stored.key) != "ann" {
			t.Errorf("the record has the key %q, %v", stored.key, err)
		}
		d := got(t, s, "work", Returned)
		p, _ := wire.ReadProperties(d.Message.Properties)
		if d.Count != 1 || d.Failed != 0 || d.Message.Exchange != "amq.topic" || d.Message.RoutingKey != "order.new" || string(d.Message.Body) != "tea" ||
			p.MessageID != "7" || !maps.Equal(p.Headers, fieldtable.Table{"customer": "ann", "balsa-redriven": round + 1}) {
			t.Errorf("%+v with %+v", d, p)
		}
		lacks(t, s, "dead")
		lacks(t, s, "audit")
	}
}

// Letters that are not chosen keep their place, and come as if nothing had happened.
func TestRedriveOfSome(t *testing.T) {
	for name, arguments := range map[string]fieldtable.Table{"plain": nil, "priorities": {"x-max-priority": int32(5)}} {
		t.Run(name, func(t *testing.T) {
			s := oneBroker(t, meta.BalsaLevel)
			if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "dead", Durable: true, Arguments: arguments}); err != nil {
				t.Fatal(err)
			}
			work := fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
			if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "work", Durable: true, Arguments: work}); err != nil {
				t.Fatal(err)
			}
			declareQueues(t, s, "other")
			numbered(t, s, "work", 0, 11, "1")
			awaitReady(t, s, "dead", 12)
			held, holder, _, err := s.Get(t.Context(), "/", "dead", "")
			if err != nil {
				t.Fatal(err)
			}
			wantText(t, redriven(t, s, Redrive{DryRun: true}), "map[work:11] [] 0")
			wantText(t, redriven(t, s, Redrive{Count: 2}), "map[work:2] [] 0")
			wantText(t, redriven(t, s, Redrive{Selection: Selection{MessageIDs: []string{"0", "1", "5", "9"}}}), "map[work:2] [] 0")
			wantText(t, redriven(t, s, Redrive{Selection: Selection{Condition: "n > 5"}, Count: 2, To: "other"}), "map[other:2] [] 0")
			holder.Settle(Done, held.Number)
			wantText(t, strings.Join(bodies(t, s, "work", 4), " "), "1 2 5 9")
			wantText(t, strings.Join(bodies(t, s, "other", 2), " "), "6 7")
			for _, body := range []string{"3", "4", "8", "10", "11"} {
				d := got(t, s, "dead", Done)
				if died(t, d, body, "work", "expired"); d.Count != 1 || d.Failed != 0 {
					t.Errorf("letter %s comes for the %d. time, with %d failures", body, d.Count, d.Failed)
				}
			}
			for _, queue := range []string{"dead", "work", "other"} {
				lacks(t, s, queue)
			}
		})
	}
}

// A letter stays if its target does not take it, and the answer says why.
func TestRedriveLeavesWhatCannotGo(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for i, queue := range []string{"gone", "secret", "full", "fine"} {
		declared(t, s, queue, fieldtable.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
		numbered(t, s, queue, i, i, "1")
		awaitReady(t, s, "dead", int64(i+1))
	}
	forged := fieldtable.Table{"x-death": []any{fieldtable.Table{"queue": "fine"}}}
	if err := send(t, s, "", "dead", "4", wire.Properties{Headers: forged}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.DeleteQueue(t.Context(), "/", "gone", "", false, false); err != nil {
		t.Fatal(err)
	}
	published(t, s, "full", "", "a")
	full := s.leadOf(meta.PartitionKey{Topic: s.node.Image().Queue("/", "full").ID})
	for !full.full() {
		published(t, s, "full", "", "b")
	}
	wantText(t, redriven(t, s, Redrive{MayWrite: func(queue string) bool { return queue != "secret" }}),
		"map[fine:1] [{gone no_queue 1} {secret access_refused 1} { no_origin 1} {full refused 1}] 0")
	wantText(t, strings.Join(bodies(t, s, "dead", 4), " "), "0 1 2 4")
	lacks(t, s, "secret")

	for _, c := range []struct {
		o     Redrive
		code  refusal.Kind
		words string
	}{
		{Redrive{Queue: "nope"}, refusal.NotFound, "no queue 'nope'"},
		{Redrive{Queue: "dead", To: "nope"}, refusal.NotFound, "no queue 'nope'"},
		{Redrive{Queue: "dead", To: "dead"}, refusal.Invalid, "already"},
		{Redrive{Queue: "dead", Selection: Selection{Condition: "n >"}}, refusal.Invalid, "at character 4"},
		{Redrive{Queue: "dead", Cursor: "AAAA"}, refusal.Invalid, "cursor"},
	} {
		c.o.VHost = "/"
		_, err := s.Redrive(t.Context(), c.o)
		refused(t, err, c.code, c.words)
	}

	// Somebody else is at it.
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "dead").ID}
	s.lookups.claim(key, 2, hangs)
	_, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead"})
	refused(t, err, refusal.Locked, "being moved already")
	s.lookups.claim(key, 2, 0)
	wantText(t, redriven(t, s, Redrive{}), "map[] [] 0")
}

// Each letter is moved once, also if it is back in the dead-letter queue before the next request of the same redrive.
func TestRedriveEndsIfLettersDieAgain(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	s.lookups.time = 0 // one step for each request
	for _, d := range []Declare{
		{Name: "dead", Arguments: fieldtable.Table{"x-partitions": int32(2)}},
		{Name: "work", Arguments: fieldtable.Table{"x-max-length": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}},
	} {
		d.VHost, d.Durable = "/", true
		if _, err := s.DeclareQueue(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
	const count = 2*scanMessages + 500
	numbered(t, s, "work", 1, count, "")
	awaitReady(t, s, "dead", count)
	wantText(t, redriven(t, s, Redrive{}), fmt.Sprintf("map[work:%d] [] 0", count))
	awaitReady(t, s, "dead", count)
	wantText(t, redriven(t, s, Redrive{DryRun: true, Selection: Selection{Condition: `"balsa-redriven" = 1`}}), fmt.Sprintf("map[work:%d] [] 0", count))
}

// No letter is lost if the broker that moves letters dies, or the leader of the dead-letter queue, while letters are on their way.
func TestRedriveLosesNothingInACrash(t *testing.T) {
	for _, victim := range []string{"mover", "leader"} {
		t.Run(victim, func(t *testing.T) {
			brokers := testCluster(t, 3)
			declared(t, brokers[0].Service, "work", fieldtable.Table{})
			const count = 3 * scanMessages
			numbered(t, brokers[0].Service, "work", 1, count, "1")
			awaitReady(t, brokers[0].Service, "dead", count)
			leader := leaderOf(t, brokers, meta.PartitionKey{Topic: brokers[0].node.Image().Queue("/", "dead").ID})
			others := slices.DeleteFunc(slices.Clone(brokers), func(b *testBroker) bool { return b == leader })
			dies := map[string]*testBroker{"mover": others[0], "leader": leader}[victim]

			others[0].lookups.time = hangs // a slow first step does not end the request
			steps, second, over := 0, make(chan struct{}), make(chan error, 1)
			go func() {
				_, err := others[0].Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead", MayWrite: func(string) bool {
					if steps++; steps == 2 {
						close(second)
					}
					return true
				}})
				over <- err
			}()
			select {
			case <-second:
			case err := <-over:
				if steps < 2 {
					t.Fatalf("the redrive ended before its second step: %v", err)
				}
				over <- err
			}
			dies.kill()
			<-over
			s := others[1].Service
			until(t, "another redrive has moved the rest", func() bool {
				leader.lookups.mu.Lock()
				clear(leader.lookups.claims) // that of a dead mover would end by itself
				leader.lookups.mu.Unlock()
				done, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead", MayWrite: func(string) bool { return true }})
				return err == nil && done.Cursor == ""
			})
			awaitReady(t, s, "dead", 0)

			c, wake := consume(t, others[1], meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}, 1000)
			seen, deliveries := map[string]bool{}, 0
			for ; len(seen) < count; deliveries++ {
				d := takeOne(t, c, wake)
				seen[string(d.Message.Body)] = true
				c.Settle(Done, d.Number)
			}
			if deliveries > count+scanMessages {
				t.Errorf("%d messages came for %d letters: more than one step was doubled", deliveries, count)
			}
		})
	}
}

package inspect_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/inspect"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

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

// A letter goes back to the queue in which it died and to no other, as the message that it was.
func TestRedriveReturnsTheMessage(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-delivery-limit": int32(1)})
	DeclareQueues(t, s, "audit")
	for _, queue := range []string{"work", "audit"} {
		b := Binding{VHost: "/", Source: "amq.topic", Target: queue, Key: "#", Arguments: fieldtable.Table{"x-record-key": "header:customer"}}
		if err := s.Bind(t.Context(), b, ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := SendOne(t, s, "amq.topic", "order.new", "tea", wire.Properties{MessageID: "7", Headers: fieldtable.Table{"customer": "ann"}}); err != nil {
		t.Fatal(err)
	}
	GetOne(t, s, "audit", Acked)
	for round := range int64(2) {
		GetOne(t, s, "work", Modified)
		GetOne(t, s, "work", Modified)
		AwaitReady(t, s, "dead", 1)
		WantText(t, redriven(t, s, Redrive{}), "map[work:1] [] 0")
		WantText(t, string(searched(t, s, Search{Queue: "work", Offset: new(round + 1)})[0].Key), "ann")
		d := GetOne(t, s, "work", Released)
		p, _ := wire.ReadProperties(d.Message.Properties)
		if d.Count != 1 || d.Failed != 0 || d.Message.Exchange != "amq.topic" || d.Message.RoutingKey != "order.new" || string(d.Message.Body) != "tea" ||
			p.MessageID != "7" || !maps.Equal(p.Headers, fieldtable.Table{"customer": "ann", "balsa-redriven": round + 1}) {
			t.Errorf("%+v with %+v", d, p)
		}
		WantEmpty(t, s, "dead")
		WantEmpty(t, s, "audit")
	}
}

// Letters that are not chosen keep their place, and come as if nothing had happened.
func TestRedriveOfSome(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]fieldtable.Table{"plain": nil, "priorities": {"x-max-priority": int32(5)}} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "dead", Durable: true, Arguments: arguments}); err != nil {
				t.Fatal(err)
			}
			work := fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
			if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "work", Durable: true, Arguments: work}); err != nil {
				t.Fatal(err)
			}
			DeclareQueues(t, s, "other")
			PublishNumbered(t, s, "work", 0, 11, "1")
			AwaitReady(t, s, "dead", 12)
			held, holder, _, err := s.Get(t.Context(), "/", "dead", "")
			if err != nil {
				t.Fatal(err)
			}
			WantText(t, redriven(t, s, Redrive{DryRun: true}), "map[work:11] [] 0")
			WantText(t, redriven(t, s, Redrive{Count: 2}), "map[work:2] [] 0")
			WantText(t, redriven(t, s, Redrive{Selection: Selection{MessageIDs: []string{"0", "1", "5", "9"}}}), "map[work:2] [] 0")
			WantText(t, redriven(t, s, Redrive{Selection: Selection{Condition: "n > 5"}, Count: 2, To: "other"}), "map[other:2] [] 0")
			holder.Settle(Acked, held.Number)
			WantText(t, strings.Join(GetBodies(t, s, "work", 4), " "), "1 2 5 9")
			WantText(t, strings.Join(GetBodies(t, s, "other", 2), " "), "6 7")
			for _, body := range []string{"3", "4", "8", "10", "11"} {
				d := GetOne(t, s, "dead", Acked)
				if WantDeadLetter(t, d, body, "work", "expired"); d.Count != 1 || d.Failed != 0 {
					t.Errorf("letter %s comes for the %d. time, with %d failures", body, d.Count, d.Failed)
				}
			}
			for _, queue := range []string{"dead", "work", "other"} {
				WantEmpty(t, s, queue)
			}
		})
	}
}

// A letter stays if its target does not take it, and the answer says why.
func TestRedrivePushesNoMessageOutOfItsTarget(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareQueues(t, s, "dead")
	DeclareDurable(t, s, "short", fieldtable.Table{"x-max-length": int32(3)})
	PublishBodies(t, s, "short", "", "new")
	PublishBodies(t, s, "dead", "", "a", "b", "c", "d", "e")
	for _, dryRun := range []bool{true, false} {
		WantText(t, redriven(t, s, Redrive{To: "short", DryRun: dryRun}), "map[short:2] [{short refused 3}] 0")
	}
	WantText(t, string(GetOne(t, s, "short", Acked).Message.Body), "new")
}

func TestRedriveLeavesWhatCannotGo(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	for i, queue := range []string{"gone", "secret", "full", "fine"} {
		DeclareWithDLQ(t, s, queue, fieldtable.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
		PublishNumbered(t, s, queue, i, i, "1")
		AwaitReady(t, s, "dead", int64(i+1))
	}
	forged := fieldtable.Table{"x-death": []any{fieldtable.Table{"queue": "fine"}}}
	if err := SendOne(t, s, "", "dead", "4", wire.Properties{Headers: forged}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.DeleteQueue(t.Context(), "/", "gone", "", false, false); err != nil {
		t.Fatal(err)
	}
	PublishBodies(t, s, "full", "", "a")
	AwaitReady(t, s, "full", 1)
	WantText(t, redriven(t, s, Redrive{MayWrite: func(queue string) bool { return queue != "secret" }}),
		"map[fine:1] [{gone no_queue 1} {secret access_refused 1} { no_origin 1} {full refused 1}] 0")
	WantText(t, strings.Join(GetBodies(t, s, "dead", 4), " "), "0 1 2 4")
	WantEmpty(t, s, "secret")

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
		WantRefusal(t, err, c.code, c.words)
	}

	// Somebody else is at it.
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "dead").ID}
	inspect.Claim(s.Inspector, key, 2, Hangs)
	_, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead"})
	WantRefusal(t, err, refusal.Locked, "being moved already")
	inspect.Claim(s.Inspector, key, 2, 0)
	WantText(t, redriven(t, s, Redrive{}), "map[] [] 0")
}

// Each letter is moved once, also if it is back in the dead-letter queue before the next request of the same redrive.
func TestRedriveEndsIfLettersDieAgain(t *testing.T) {
	testbed.Simulate(t, testRedriveEndsIfLettersDieAgain)
}

func testRedriveEndsIfLettersDieAgain(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel, Options{SearchTime: time.Nanosecond}) // one step for each request
	for _, d := range []Declare{
		{Name: "dead", Arguments: fieldtable.Table{"x-partitions": int32(2)}},
		{Name: "work", Arguments: fieldtable.Table{"x-max-length": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}},
	} {
		d.VHost, d.Durable = "/", true
		if _, err := s.DeclareQueue(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
	const count = 2*inspect.ScanMessages + 500
	PublishNumbered(t, s, "work", 1, count, "")
	AwaitReady(t, s, "dead", count)
	WantText(t, redriven(t, s, Redrive{}), fmt.Sprintf("map[work:%d] [] 0", count))
	AwaitReady(t, s, "dead", count)
	WantText(t, redriven(t, s, Redrive{DryRun: true, Selection: Selection{Condition: `"balsa-redriven" = 1`}}), fmt.Sprintf("map[work:%d] [] 0", count))
}

// No letter is lost if the broker that moves letters dies, or the leader of the dead-letter queue, while letters are on their way.
func TestRedriveLosesNothingInACrash(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"mover", "leader"} {
		testbed.SimulateCase(t, victim, func(t *testing.T) {
			brokers := Cluster(t, 3, Options{SearchTime: Hangs}) // a slow first step does not end the request
			DeclareWithDLQ(t, brokers[0].Service, "work", fieldtable.Table{})
			const count = 3 * inspect.ScanMessages
			PublishNumbered(t, brokers[0].Service, "work", 1, count, "1")
			AwaitReady(t, brokers[0].Service, "dead", count)
			leader := LeaderOf(t, brokers, meta.PartitionKey{Topic: brokers[0].Node.Image().Queue("/", "dead").ID})
			others := slices.DeleteFunc(slices.Clone(brokers), func(b *Broker) bool { return b == leader })
			dies := map[string]*Broker{"mover": others[0], "leader": leader}[victim]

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
			dies.Kill()
			<-over
			s := others[1].Service
			testkit.Until(t, "another redrive has moved the rest", func() bool {
				leader.ClearClaims() // that of a dead mover would end by itself
				done, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead", MayWrite: func(string) bool { return true }})
				return err == nil && done.Cursor == ""
			})
			AwaitReady(t, s, "dead", 0)

			c, wake := Subscribe(t, others[1], meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}, 1000)
			seen, deliveries := map[string]bool{}, 0
			for ; len(seen) < count; deliveries++ {
				d := TakeOne(t, c, wake)
				seen[string(d.Message.Body)] = true
				c.Settle(Acked, d.Number)
			}
			if deliveries > count+inspect.ScanMessages {
				t.Errorf("%d messages came for %d letters: more than one step was doubled", deliveries, count)
			}
		})
	}
}

// A delayed message for a stream has its key again when it is moved back from the dead letters.
func TestRedriveKeepsKeyOfDelayedMessage(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "audit", StreamType)
	BindAll(t, s, "amq.fanout", "audit")
	key := inspect.FormerKey(s.Node.Image(), "/", "%DELAY%audit", &message.Message{Exchange: "amq.fanout", RoutingKey: "ann"})
	if string(key) != "ann" {
		t.Errorf("the key is %q", key)
	}
}

package queue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// moment returns a time that lies between the earlier messages and the later ones.
func moment(t *testing.T, s *Service) time.Time {
	t.Helper()
	testkit.Must(t, s.Sleep(time.Second))
	defer func() { testkit.Must(t, s.Sleep(time.Second)) }()
	return time.Now()
}

func rewind(t *testing.T, s *Service, since time.Time, dryRun bool) string {
	t.Helper()
	done, err := s.RewindQueue(t.Context(), "/", "orders", "", api.RewindRequest{Since: since, DryRun: dryRun})
	testkit.Must(t, err)
	return fmt.Sprint(done.Messages, done.Truncated)
}

func TestRewindDeliversAgainInOrder(t *testing.T) {
	for name, arguments := range map[string]fieldtable.Table{
		"plain": nil, "admitted": {"x-order-by-key": true, meta.Deduplication: true, meta.CacheTTL: Never},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) { rewindDeliversAgainInOrder(t, arguments) })
		})
	}
}

func rewindDeliversAgainInOrder(t *testing.T, arguments fieldtable.Table) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "orders", arguments)
	Configure(t, s, "orders", "retention.ms", "86400000")
	storeKeyed(t, s, "x", "unfinished")
	storeKeyed(t, s, "k", "old")
	since := moment(t, s)
	storeKeyed(t, s, "k", "a", "b", "waiting")
	_, _, _, err := s.Get(t.Context(), "/", "orders", "")
	testkit.Must(t, err)
	GetBodies(t, s, "orders", 3)

	// A preview changes nothing, and neither does a time after the last message.
	WantText(t, rewind(t, s, since, true), "2 false")
	WantText(t, rewind(t, s, time.Now().Add(time.Hour), false), "0 false")
	c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: "orders", Prefetch: 1})
	held := TakeOne(t, c, wake)
	WantText(t, string(held.Message.Body), "waiting")

	// The consumer stays, and its late acknowledgement removes nothing.
	WantText(t, rewind(t, s, since, false), "2 false")
	c.Settle(Acked, held.Number)
	for _, want := range []string{"unfinished", "a", "b", "waiting"} {
		d := TakeOne(t, c, wake)
		WantText(t, fmt.Sprint(string(d.Message.Body), d.Count > 1), want+"true")
		c.Settle(Acked, d.Number)
	}
	testkit.Must(t, c.Cancel(t.Context()))

	// Purged messages stay away.
	_, err = s.PurgeQueue(t.Context(), "/", "orders", "")
	testkit.Must(t, err)
	storeKeyed(t, s, "k", "new")
	delivers(t, s, "new")
	WantText(t, rewind(t, s, since, false), "1 true")
	delivers(t, s, "new")
}

func TestRewindKeepsTheOrderOfAGrownQueue(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", fieldtable.Table{"x-order-by-key": true})
		Configure(t, s, "orders", "retention.ms", "86400000")
		since, key := moment(t, s), keyIn(1, 2, 0)
		storeKeyed(t, s, key, "a", "b")
		delivers(t, s, "a", "b")
		grow(t, s, "orders", 2)
		for _, body := range []string{"c", "d", "e"} {
			storeKeyed(t, s, key, body)
			delivers(t, s, body)
			testkit.Must(t, s.Sleep(11*time.Minute))
		}

		c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: "orders"})
		WantText(t, rewind(t, s, since, false), "5 false")
		for _, want := range []string{"a", "b", "c", "d", "e"} {
			d := TakeOne(t, c, wake)
			WantText(t, string(d.Message.Body), want)
			testkit.Must(t, s.Sleep(time.Second))
			c.Settle(Acked, d.Number)
		}
	})
}

func TestRewindThatWouldLoseMessagesIsRefused(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		since := moment(t, s)
		for name, c := range map[string]struct {
			arguments fieldtable.Table
			retention string
			words     string
		}{
			"forgetful": {nil, "0", "set retention.ms"},
			"expiring":  {fieldtable.Table{"x-message-ttl": int64(30_000)}, "86400000", "would expire"},
			"short":     {fieldtable.Table{"x-max-length": int64(1)}, "86400000", "length limit"},
		} {
			DeclareDurable(t, s, name, c.arguments)
			Configure(t, s, name, "retention.ms", c.retention)
			for range 2 {
				PublishBodies(t, s, name, "", "a")
				GetOne(t, s, name, Acked)
			}
			testkit.Must(t, s.Sleep(time.Minute))
			_, err := s.RewindQueue(t.Context(), "/", name, "", api.RewindRequest{Since: since})
			WantRefusal(t, err, refusal.Invalid, c.words)
			WantEmpty(t, s, name)
		}
	})
}

func TestRuleQ26RewindMakesNoMessageADuplicate(t *testing.T) {
	for name, window := range map[string]fieldtable.Table{"queued": {}, "window": {meta.CacheTTL: int64(500)}} {
		t.Run(name, func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) {
				s := OneBroker(t, meta.BalsaLevel)
				window[meta.Deduplication] = true
				DeclareDurable(t, s, "orders", window)
				Configure(t, s, "orders", "retention.ms", "86400000")
				since := moment(t, s)
				sendIdentified(t, s, "7", "old", "dropped")
				delivers(t, s, "old")
				testkit.Must(t, s.Sleep(time.Second))
				sendIdentified(t, s, "7", "waiting")

				WantText(t, rewind(t, s, since, false), "2 false")
				delivers(t, s, "old", "dropped", "waiting")
				sendIdentified(t, s, "8", "later", "duplicate")
				delivers(t, s, "later")
			})
		})
	}
}

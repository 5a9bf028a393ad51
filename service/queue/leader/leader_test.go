package leader

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Decided half messages take no memory, also while an older one waits.
func TestDecidedHalvesAreForgotten(t *testing.T) {
	x := &halves{byID: map[string][]*half{}}
	for i := range int64(100) {
		x.add(&half{offset: i}, strconv.FormatInt(i, 10), time.Unix(i*37%100, 0))
	}
	for i := 1; i < 100; i++ {
		x.decide(&half{offset: 100}, x.takeAll(strconv.Itoa(i)), message.Commit)
	}
	if len(x.schedule) != 1 || x.schedule[0].offset != 0 {
		t.Errorf("%d half messages are kept", len(x.schedule))
	}
}

// A leader may fail after any of its commands. The decision must still be in the ledger while one of its half messages is.
func TestRuleQ19DecisionLeavesLast(t *testing.T) {
	x := &halves{byID: map[string][]*half{}}
	x.add(&half{offset: 1}, "a", time.Time{})
	x.add(&half{offset: 2, checks: 3}, "a", time.Time{})
	var got []string
	for _, c := range x.decide(&half{offset: 5}, x.takeAll("a"), message.Commit) {
		got = append(got, fmt.Sprint(c.First, c.Until-Undecided, c.Discard))
	}
	if want := []string{"1 0 false", "2 3 false", "5 0 true"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A rate is that of the last rateTime, and changes no earlier.
func TestMeter(t *testing.T) {
	var m meter
	start := time.Now()
	for _, step := range []struct {
		after       time.Duration
		total, rate Traffic
	}{
		{0, Traffic{100, 50, 0, 0}, Traffic{}},
		{rateTime / 2, Traffic{200, 60, 10, 5}, Traffic{}},
		{2 * rateTime, Traffic{300, 60, 20, 5}, Traffic{20, 1, 2, 0.5}},
		{3 * rateTime, Traffic{300, 60, 20, 5}, Traffic{}},
	} {
		m.measure(start.Add(step.after), func() Traffic { return step.total })
		if got := m.perSecond(); got != step.rate {
			t.Errorf("after %s: %+v a second, want %+v", step.after, got, step.rate)
		}
	}
}

// Rule Q3: a leader whose process was paused confirms no delivery to a gateway from what it knew before the pause.
func TestRuleQ3PausedLeaderDistrustsItsWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Leaders{}
		w := newFeed(7, 1, 1)
		for range 20 {
			if s.predatesPause(w) {
				t.Fatal("a process that runs is taken for paused")
			}
			time.Sleep(tickEvery)
		}
		time.Sleep(pauseGap)
		if !s.predatesPause(w) {
			t.Fatal("the pause is not noticed")
		}
	})
}

func TestAnEntryWakesOnlyTheFeedsOfGatewaysWithASession(t *testing.T) {
	s := New(&rpc.Client{Host: host.New(nil, nil)}, nil, nil, nil, 0)
	with, without := s.feedOf(7, 1, 1, 1), s.feedOf(8, 1, 1, 1)
	m := NewReplica(s, &meta.Topic{Queue: &meta.Queue{Durable: true}}, 0)
	m.leadership.Store(&Leadership{Replica: m})
	session := ledger.Session{Broker: with.broker, Number: 1}
	for _, c := range []ledger.Command{
		{Kind: ledger.Open, Session: session, Seq: 1},
		{Kind: ledger.Detach, Session: session, Outcome: ledger.Released}, // the gateway must learn of this too
	} {
		frame, _ := m.ledger.AppendFrame(nil, 0, []ledger.Command{c})
		m.Apply(segment.Entry{Type: segment.Command}, frame)
		if with.next() == nil {
			t.Errorf("command %v does not wake the feed of its gateway", c.Kind)
		}
		if without.next() != nil {
			t.Errorf("command %v wakes the feed of another gateway", c.Kind)
		}
	}
}

package gossip

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

func testGossip(t *testing.T, m Member, join ...string) *Membership {
	t.Helper()
	m.ClusterAddr = "127.0.0.1:1"
	m.Run = NewRun()
	timing := timing.Settings{}.WithDefaults()
	timing.GossipProbeInterval, timing.GossipProbeTimeout, timing.GossipSuspicionMaxMult = 100*time.Millisecond, 50*time.Millisecond, 1
	g, err := Start(context.Background(), Options{
		Self: m, Listen: loopback.Any(t), Join: join, Timing: timing, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Kill)
	return g
}

func (g *Membership) sees(node int32) bool { m, ok := g.Member(node); return ok && m.Alive }

func TestGossipFindsAndLoses(t *testing.T) {
	t.Parallel()
	a := testGossip(t, Member{Node: 1, Incarnation: 1, Rack: "r1", Expect: 3})
	b := testGossip(t, Member{Node: 2, Incarnation: 2}, a.Addr)
	c := testGossip(t, Member{Node: 3, Incarnation: 3}, a.Addr)
	testkit.Until(t, "all see all", func() bool {
		return a.sees(2) && a.sees(3) && b.sees(1) && b.sees(3) && c.sees(1) && c.sees(2)
	})
	if m, _ := b.Member(1); m.Rack != "r1" || m.Expect != 3 || m.GossipAddr != a.Addr {
		t.Fatalf("%+v", m)
	}
	if err := a.setTags(map[string]string{tagClusterID: "x"}); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "tags travel", func() bool { m, _ := c.Member(1); return m.ClusterID == "x" })
	c.Kill()
	testkit.Until(t, "a silent broker is failed", func() bool { return !a.sees(3) && !b.sees(3) })
	// The same disk at another address, before or after its former self has been given up.
	b.Kill()
	b2 := testGossip(t, Member{Node: 2, Incarnation: 2}, a.Addr)
	testkit.Until(t, "restarted elsewhere", func() bool { m, ok := a.Member(2); return ok && m.Alive && m.GossipAddr == b2.Addr })
}

func TestGossipRefusesAnotherClusterAndASecondHolder(t *testing.T) {
	t.Parallel()
	a := testGossip(t, Member{Node: 1, Incarnation: 1, ClusterID: "one"})
	other := testGossip(t, Member{Node: 2, Incarnation: 2, ClusterID: "two"}, a.Addr)
	testkit.Until(t, "another cluster is refused", func() bool { return other.RefusedLately() != nil })
	err := other.RefusedLately()
	if !errors.Is(err, datadir.ErrWrongCluster) || !strings.Contains(err.Error(), "one") || !strings.Contains(err.Error(), "two") {
		t.Fatal(err)
	}
	if a.sees(2) || other.sees(1) {
		t.Fatal("members of two clusters see each other")
	}
	twin := testGossip(t, Member{Node: 1, Incarnation: 9, ClusterID: "one"}, a.Addr)
	testkit.Until(t, "a second holder of a node id is refused", func() bool { return twin.RefusedLately() != nil })
	if err := twin.RefusedLately(); !strings.Contains(err.Error(), a.Addr) || !strings.Contains(err.Error(), "node id 1 is used twice") {
		t.Fatal(err)
	}
}

// Tags that could not be sent in time are set all the same, and travel later: a broker that starts beside slow peers starts.
func TestGossipOfTagsIsSlow(t *testing.T) {
	t.Parallel()
	a := testGossip(t, Member{Node: 1, Incarnation: 1})
	m := Member{Node: 2, Incarnation: 2, ClusterAddr: "127.0.0.1:1", Run: NewRun()}
	b, err := Start(context.Background(), Options{
		Self: m, Listen: loopback.Any(t), Join: []string{a.Addr}, Timing: timing.Settings{}.WithDefaults(), Logger: slog.New(slog.DiscardHandler),
		broadcast: time.Nanosecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Kill)
	testkit.Until(t, "they see each other", func() bool { return a.sees(2) && b.sees(1) })
	if err := b.setTags(map[string]string{tagClusterID: "x"}); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "tags travel", func() bool { m, _ := a.Member(2); return m.ClusterID == "x" })
}

// A broker has joined another, and stalls before it records that. It does not bootstrap a cluster meanwhile, even if
// the other broker has since failed.
func TestAskedWaitsForWhoWasFound(t *testing.T) {
	t.Parallel()
	a := testGossip(t, Member{Node: 1, Incarnation: 1})
	still := make(chan struct{})
	timing := timing.Settings{}.WithDefaults()
	timing.GossipProbeInterval, timing.GossipProbeTimeout, timing.GossipSuspicionMaxMult = 100*time.Millisecond, 50*time.Millisecond, 1
	b, err := Start(context.Background(), Options{
		Self: Member{Node: 2, Incarnation: 2, ClusterAddr: "127.0.0.1:1", Run: NewRun(), Expect: 1}, Listen: loopback.Any(t), Join: []string{a.Addr},
		Timing: timing, Logger: slog.New(slog.DiscardHandler),
		OnChange: func(node int32) {
			if node == 2 { // its own event comes first
				<-still
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Kill)
	has := func(status serf.MemberStatus) bool {
		return slices.ContainsFunc(b.serf.Members(), func(m serf.Member) bool { return m.Tags[tagNode] == "1" && m.Status == status })
	}
	testkit.Until(t, "it has joined", func() bool { return has(serf.StatusAlive) })
	a.Kill()
	testkit.Until(t, "the other has failed", func() bool { return has(serf.StatusFailed) })
	if !b.eventsPending() {
		t.Error("a broker that may know a cluster is not waited for")
	}
	close(still)
	<-b.Asked
	if _, ok := b.Member(1); !ok {
		t.Fatal("broker 2 would found a cluster beside the one that it has joined")
	}
}

// A listener may be given as a host name. The broker advertises an address at which it can be reached.
func TestGossipListensAtAName(t *testing.T) {
	g, err := Start(t.Context(), Options{
		Self: Member{Node: 1, Incarnation: 1}, Listen: "localhost:0", Timing: timing.Settings{}.WithDefaults(), Logger: slog.New(slog.DiscardHandler), OnChange: func(int32) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Kill()
	if a := g.serf.LocalMember().Addr; !a.IsLoopback() {
		t.Errorf("it advertises %v", a)
	}
}

// A broker that was taken out of the cluster is looked for no more, by a later process neither. One that is alive stays known.
func TestForgetBrokersThatAreGone(t *testing.T) {
	t.Parallel()
	a := testGossip(t, Member{Node: 1, Incarnation: 1})
	b := testGossip(t, Member{Node: 2, Incarnation: 2}, a.Addr)
	c := testGossip(t, Member{Node: 3, Incarnation: 3}, a.Addr)
	testkit.Until(t, "all are known", func() bool { return a.sees(2) && a.sees(3) })
	c.Kill()
	testkit.Until(t, "one is gone", func() bool { return !a.sees(3) })
	if !slices.Contains(a.Targets(), c.Addr) {
		t.Errorf("nobody looks for a broker that may come back: %v", a.Targets())
	}
	var kept map[int32]Hint
	a.opt.OnHints = func(hints map[int32]Hint) { kept = hints }
	a.Forget(func(int32) bool { return true })
	if slices.Contains(a.Targets(), c.Addr) {
		t.Errorf("it is still looked for: %v", a.Targets())
	}
	if len(kept) != 1 || kept[2].Gossip != b.Addr {
		t.Errorf("kept for the next start: %v", kept)
	}
	if a.eventsPending() { // joinLoop would wait, and not look for peers meanwhile
		t.Error("a member that was forgotten counts as one that was never heard of")
	}
}

// After all addresses have changed at once, former ones are dead, and each costs a time-out. Those of --join are tried first.
func TestJoinAddressesComeBeforeFormerOnes(t *testing.T) {
	g := &Membership{
		Addr: "self:1", opt: Options{Join: []string{"z:1", "self:1", "up:1"}},
		hints:   map[int32]Hint{2: {Gossip: "b:1"}, 3: {Gossip: "a:1"}, 4: {Gossip: "z:1"}, 5: {Gossip: "former:1"}},
		members: map[string]Member{"5": {Node: 5, Alive: true, GossipAddr: "up:1"}},
	}
	if got, want := g.Targets(), []string{"z:1", "a:1", "b:1"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

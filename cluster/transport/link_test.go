package transport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestReplicasAreSpreadOverTheLanes(t *testing.T) {
	l := &link{lanes: []*conn{{}, {}, {}, {}}}
	for step := uint64(1); step <= 12; step++ {
		used := map[*conn]int{}
		for i := range uint64(100) {
			used[l.laneOf(1000+i*step)]++
		}
		for lane, c := range l.lanes {
			if used[c] < 20 {
				t.Errorf("with steps of %d, lane %d has %d of 100 replicas", step, lane, used[c])
			}
		}
	}
}

func TestLanesShareTheWindowsAndOlderBrokersGetOne(t *testing.T) {
	for oldPeer, want := range map[bool]int{false: 3, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			n := newPipes(t)
			a := n.mux(1, func(o *Options) {
				o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					nc, err := n.dial(ctx, addr)
					return &congested{Conn: nc, oldPeer: oldPeer}, err
				}
			})
			b := n.mux(2, nil)
			a.Connect(2)
			testkit.Until(t, "the link", func() bool { return a.Connected(2) })
			synctest.Wait()

			windows, counters, accepted := map[any]bool{}, map[any]bool{}, 0
			for _, c := range a.linkTo(2).lanes {
				windows[c.inFlight] = true
			}
			b.mu.RLock()
			defer b.mu.RUnlock()
			for c := range b.inbound {
				if c.class == classData {
					counters[c.received] = true
					accepted++
				}
			}
			if accepted != want || len(windows) != 1 || len(counters) != 1 {
				t.Errorf("old peer %t: %d lanes with %d windows and %d counters", oldPeer, accepted, len(windows),
					len(counters))
			}
		})
	}
}

package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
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

func TestLanesShareTheWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes(t)
		a, b := n.mux(1, nil), n.mux(2, nil)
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
		if accepted != 3 || len(windows) != 1 || len(counters) != 1 {
			t.Errorf("a link has %d lanes with %d windows and %d counters, want 3, 1 and 1",
				accepted, len(windows), len(counters))
		}
	})
}

// olderRelease removes featureLanes from the hellos that pass a connection in one direction.
type olderRelease struct {
	net.Conn
	dials bool // the older broker is the one that has dialed
}

func (c olderRelease) Write(b []byte) (int, error) {
	if h, err := parseHello(b[min(4, len(b)):]); err == nil && c.dials {
		h.features = featureElectionConn
		b = appendHello(nil, h)
	}
	return c.Conn.Write(b)
}

func (c olderRelease) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if h, notHello := parseHello(b[:n]); notHello == nil && !c.dials {
		h.features = featureElectionConn
		copy(b, appendHello(nil, h)[4:])
	}
	return n, err
}

func TestBrokerOfAnOlderReleaseIsRefusedWithTheRemedy(t *testing.T) {
	for older, dials := range map[int]bool{1: true, 2: false} {
		synctest.Test(t, func(t *testing.T) {
			n := newPipes(t)
			a := n.mux(1, func(o *Options) {
				o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					nc, err := n.dial(ctx, addr)
					return olderRelease{Conn: nc, dials: dials}, err
				}
			})
			n.mux(2, nil)

			_, err := a.Call(t.Context(), 2, 1, nil)
			want := fmt.Sprintf("broker %d runs a version older than 496b4d79", older)
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("a call returned %v, want a refusal with the text %q", err, want)
			}
			if err := a.OlderPeer(); (err == nil) != dials {
				t.Errorf("with broker %d older, broker 1 reports the older peer %v, want one: %t", older, err, !dials)
			}
		})
	}
}

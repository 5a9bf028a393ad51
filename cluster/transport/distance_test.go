package transport

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
)

func TestRoundTripIsTheShortestOfTheLastPings(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		const ping, near, far = time.Second, 2 * time.Millisecond, 30 * time.Millisecond
		const here, there = "10.0.0.1", "10.0.0.2"
		links, n := simnet.New(near/2), newPipes(t)
		start := func(node int32, ip string) *Mux {
			host := links.Host(ip)
			l, err := host.Listen(ip + ":9192")
			testkit.Must(t, err)
			m := n.mux(node, func(o *Options) { o.Listener, o.Dial, o.PingInterval = l, host.Dial, ping })
			n.addrs[node] = l.Addr().String()
			return m
		}
		a, b := start(1, here), start(2, there)
		want := func(when string, node int32, want time.Duration) {
			t.Helper()
			synctest.Wait()
			if got := a.RoundTrip(node); got != want {
				t.Errorf("%s, the round trip to broker %d is %v, want %v", when, node, got, want)
			}
		}

		// Only a connection to another broker has a round trip.
		want("before a connection", 2, 0)
		a.Connect(2)
		time.Sleep(ping + ping/2)
		want("after the first ping", 2, near)
		want("with a connection", 1, 0)
		time.Sleep(remeasureAfter)

		// A longer round trip counts only once it has lasted, but a shorter one counts at once.
		links.Delay(there, here, far-near)
		for slow := range 3 {
			want(fmt.Sprintf("after %d slow pings", slow), 2, near) // sends the next ping
			time.Sleep(far + remeasureAfter)
		}
		want("after three slow pings", 2, far)
		links.Delay(there, here, 0)
		time.Sleep(ping)
		want("after a fast ping", 2, near)

		testkit.Must(t, b.Close())
		time.Sleep(ping)
		want("after the connection has ended", 2, 0)
	})
}

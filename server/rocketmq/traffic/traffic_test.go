package traffic

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestTrafficLeavesItsWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		for range 120 {
			m.Stored(Send{Topic: "orders", Messages: 3, Bytes: 100, Began: time.Now().Add(-20 * time.Millisecond)})
			time.Sleep(time.Second)
		}
		expect := func(want string) {
			t.Helper()
			s, _ := m.Read(Key{Kind: Sends, Topic: "orders"})
			got := fmt.Sprint(s.Minute.PerSecond(s.Minute.Messages), s.Hour.Bytes, s.Day.Messages,
				m.Broker("/").Latencies[2])
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		expect("3 12000 360 60")
		time.Sleep(2 * time.Hour)
		expect("0 0 360 0")
		time.Sleep(3 * day)
		expect("0 0 0 0")
		if sends := m.Broker("/").Sends; sends.BeforeYesterday != 360 || len(m.keys) != 0 {
			t.Errorf("%+v, with %d keys", sends, len(m.keys))
		}
	})
}

func TestUncountedTrafficIsNotZero(t *testing.T) {
	m := New()
	for i := range maxKeys + 1 {
		m.Pulled("orders", strconv.Itoa(i), 1, 1, 0)
	}
	if _, counted := m.Read(Key{Pulls, "orders", strconv.Itoa(maxKeys)}); counted {
		t.Error("a key above the limit is reported as counted")
	}
}

func TestADeletedTeamLeavesNoTraffic(t *testing.T) {
	m := New()
	m.Stored(Send{Topic: "@shop@orders", Messages: 1, Began: time.Now()})
	m.Stored(Send{Topic: "@pay@orders", Messages: 2, Began: time.Now()})
	m.Sweep(func(string) bool { return false }, func(team string) bool { return team == "shop" })
	for vhost, want := range map[string]int64{"shop": 0, "pay": 2, "/": 3} {
		if got := m.Broker(vhost).Sends.Total.Messages; got != want {
			t.Errorf("after the sweep, %s has sent %d messages, want %d", vhost, got, want)
		}
	}
}

func BenchmarkSendAndPull(b *testing.B) {
	m := New()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			m.Stored(Send{Topic: "orders", Messages: 100, Bytes: 10_000, Began: time.Now()})
			m.Pulled("orders", "billing", 32, 3200, 0)
		}
	})
}

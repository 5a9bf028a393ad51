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
				m.Broker().Latencies[2])
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		expect("3 12000 360 60")
		time.Sleep(2 * time.Hour)
		expect("0 0 360 0")
		time.Sleep(3 * day)
		expect("0 0 0 0")
		if sends := m.Broker().Sends; sends.BeforeYesterday != 360 || len(m.keys) != 2 {
			t.Errorf("%+v, with %d keys", sends, len(m.keys))
		}
	})
}

func TestUncountedTrafficIsNotZero(t *testing.T) {
	m := New()
	for i := range maxKeys {
		m.Pulled("orders", strconv.Itoa(i), 1, 1, 0)
	}
	if _, counted := m.Read(Key{Pulls, "orders", strconv.Itoa(maxKeys - 1)}); counted {
		t.Error("a key above the limit is reported as counted")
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

package health

import (
	"testing"
	"time"
)

// Broker 1 watches broker 2 for 30 s. In each second, the function second returns broker 1's own report.
func TestRule24States(t *testing.T) {
	for name, c := range map[string]struct {
		second    func(m *Monitor, now uint64) Report
		own, peer State
	}{
		"no pings": {func(*Monitor, uint64) Report { return Report{} }, Working, Unreachable},
		"no connection": {func(m *Monitor, _ uint64) Report {
			m.Linked(2, false)
			m.Pinged(2, &Report{})
			return Report{}
		}, Working, Unreachable},
		"an older broker": {func(m *Monitor, now uint64) Report {
			m.Pinged(2, ParseReport(nil))
			return Report{Version: now}
		}, Working, Working},
		"a hung disk": {func(m *Monitor, _ uint64) Report {
			m.Pinged(2, ParseReport(Report{Hung: true}.Append(nil)))
			return Report{}
		}, Working, Hung},
		"always a little behind": {func(m *Monitor, now uint64) Report {
			m.Pinged(2, ParseReport(Report{Version: now}.Append(nil)))
			return Report{Version: now + 5}
		}, Working, Working},
		"the peer applies nothing": {func(m *Monitor, _ uint64) Report {
			m.Pinged(2, &Report{Version: 1})
			return Report{Version: 2}
		}, Working, Lagging},
		"this broker applies nothing": {func(m *Monitor, _ uint64) Report {
			m.Pinged(2, &Report{Version: 2})
			return Report{Version: 1}
		}, Lagging, Working},
		"the newest version is lost": {func(m *Monitor, now uint64) Report {
			if now == 0 {
				m.Pinged(2, &Report{Version: 2})
			}
			return Report{Version: 1}
		}, Working, Unreachable},
	} {
		m := NewMonitor(Options{
			Self: 1, Unheard: 8 * time.Second, Stall: 10 * time.Second, OnChange: func(int32, State, State) {},
		})
		m.Linked(2, true)
		if s := m.State(2); s != Unknown {
			t.Errorf("%s: before the first ping: %v", name, s)
		}
		for now := range uint64(30) {
			m.Tick(time.Second, []int32{2}, c.second(m, now))
		}
		if own, peer := m.State(1), m.State(2); own != c.own || peer != c.peer {
			t.Errorf("%s: this broker: %v; the peer: %v", name, own, peer)
		}
		m.Linked(2, true)
		m.Pinged(2, &Report{Version: 100})
		if s := m.State(2); s != Working {
			t.Errorf("%s: after the fault: %v", name, s)
		}
	}
}

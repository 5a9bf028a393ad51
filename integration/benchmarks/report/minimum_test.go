package report

import "testing"

func TestPageShowsEachLatencyBesideItsMinimum(t *testing.T) {
	delays := Emulation{
		BrokerRoundTrip: Delay{MeasuredMillis: 2.5}, ClientRoundTrip: Delay{MeasuredMillis: 0.1},
		Syncs: []Delay{{MeasuredMillis: 2}, {MeasuredMillis: 1.5}, {MeasuredMillis: 3}},
	}
	bind := Figure{Name: "Bind", Unit: "ms", Value: 9.9, Minimum: new(delays.Minimum(2, 1))}
	sections := map[string]*Result{"minimum": {Figures: []Figure{bind}, Problem: Failed}}
	wantRows(t, write(t, sections, "docs/benchmarks.md"),
		"| Bind | 2 | 1 | 6.6 ms | 9.9 ms | 1.50 |", "Some measurements are missing: failed.")
}

package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Minimum is the least that an operation can take: the client's round trip, and then round trips between brokers and
// syncs in a row.
type Minimum struct {
	RoundTrips int     `json:"round_trips"`
	Syncs      int     `json:"syncs"`
	Millis     float64 `json:"ms"`
}

// Minimum prices round trips and syncs at their measured durations. A sync is that of the fastest disk.
func (e *Emulation) Minimum(roundTrips, syncs int) Minimum {
	fastest := slices.MinFunc(e.Syncs, func(a, b Delay) int { return cmp.Compare(a.MeasuredMillis, b.MeasuredMillis) })
	betweenBrokers := float64(roundTrips)*e.BrokerRoundTrip.MeasuredMillis + float64(syncs)*fastest.MeasuredMillis
	return Minimum{RoundTrips: roundTrips, Syncs: syncs, Millis: e.ClientRoundTrip.MeasuredMillis + betweenBrokers}
}

// timesMinimum returns the ratio of a latency to its minimum, which must be set.
func (f Figure) timesMinimum() string { return fmt.Sprintf("%.2f", f.Value/f.Minimum.Millis) }

// minimumTable returns the table of a section whose figures have a minimum.
func (r *Results) minimumTable(name string) string {
	result := r.section(name)
	if len(result.Figures) == 0 {
		return r.sectionTable(name)
	}

	var b strings.Builder
	b.WriteString(header("Operation", "Round trips", "Syncs", "Minimum", "Median latency", "Ratio"))
	for _, f := range result.Figures {
		m := f.Minimum
		b.WriteString(row(f.Name, fmt.Sprint(m.RoundTrips), fmt.Sprint(m.Syncs), Quantity(m.Millis, "ms"),
			Quantity(f.Value, f.Unit), f.timesMinimum()))
	}
	if result.Problem != "" {
		b.WriteString("\nSome measurements are missing: " + string(result.Problem) + ".\n")
	}
	return b.String()
}

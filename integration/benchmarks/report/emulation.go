package report

import (
	"fmt"
	"strings"
)

// Emulation describes the cloud profile under which the comparisons were run.
type Emulation struct {
	BrokerRoundTrip Delay   `json:"broker_round_trip"`
	ClientRoundTrip Delay   `json:"client_round_trip"`
	Syncs           []Delay `json:"syncs"` // a synced write of 4 KiB on each broker's disk
}

// Delay is the time that the emulation adds to an operation, and the operation's mean duration with it.
type Delay struct {
	AddedMillis    float64 `json:"added_ms"`
	MeasuredMillis float64 `json:"measured_ms"`
}

func (d Delay) added() string    { return Quantity(d.AddedMillis, "ms") }
func (d Delay) measured() string { return Quantity(d.MeasuredMillis, "ms") }

// Summary lists the added delays, as the object of a sentence.
func (e *Emulation) Summary() string {
	return fmt.Sprintf("%s to a round trip between brokers, and %s to a sync on the three brokers",
		e.BrokerRoundTrip.added(), e.syncList(Delay.added))
}

// Evidence lists the measured durations in one line.
func (e *Emulation) Evidence() string {
	return fmt.Sprintf("a round trip takes %s between brokers and %s from a client; synced writes take %s",
		e.BrokerRoundTrip.measured(), e.ClientRoundTrip.measured(), e.syncList(Delay.measured))
}

// syncList returns a text such as "1 ms, 2 ms and 3 ms".
func (e *Emulation) syncList(text func(Delay) string) string {
	var b strings.Builder
	for i, d := range e.Syncs {
		switch {
		case i == 0:
		case i == len(e.Syncs)-1:
			b.WriteString(" and ")
		default:
			b.WriteString(", ")
		}
		b.WriteString(text(d))
	}
	return b.String()
}

// Table has a row for each operation, with the added and the measured time.
func (e *Emulation) Table() string {
	var b strings.Builder
	add := func(operation string, d Delay) { b.WriteString(row(operation, d.added(), d.measured())) }

	b.WriteString(header("Operation", "Added delay", "Mean duration, measured without load"))
	add("Round trip between brokers", e.BrokerRoundTrip)
	add("Round trip between a client and a broker", e.ClientRoundTrip)
	for i, d := range e.Syncs {
		add(fmt.Sprint("Synced write of 4 KiB on broker ", i+1), d)
	}
	return b.String()
}

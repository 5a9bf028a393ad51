//go:build linux

package simulation

import (
	"testing"
	"time"
)

// Rule Q9: bindings, policies and ACLs change while each broker in turn is paused, isolated, or cut off from one other broker. No broker
// may serve a request by metadata that lacks a completed change.
func TestRuleQ9NoBrokerRoutesByStaleMetadata(t *testing.T) {
	wholeOnly(t)
	var schedule []Fault
	for _, kind := range []Kind{Pause, Isolate, CutLink} {
		for broker := range 3 {
			at := time.Duration(1+len(schedule)) * 20 * time.Second
			schedule = append(schedule, Fault{At: at, For: 12 * time.Second, Kind: kind, A: broker, B: (broker + 1) % 3})
		}
	}
	r := sound(t, Plan{
		Seed: 9, Brokers: 3, Policy: "fsync", Latency: time.Millisecond,
		Length: 200 * time.Second, Partitions: 1, Pace: 2 * time.Second, Schedule: schedule,
	})
	if r.Changes < 200 {
		t.Errorf("only %d changes were checked", r.Changes)
	}
}

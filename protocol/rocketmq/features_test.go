package rocketmq

import "testing"

// FuzzRecallHandle checks that a handle that is accepted survives a round trip.
func FuzzRecallHandle(f *testing.F) {
	want := RecallHandle{Topic: "orders", Broker: "balsa", Due: 1_800_000_000_000, ID: "an ID", Offset: 7}
	if got, err := ParseRecallHandle(want.String()); got != want {
		f.Fatalf("%+v: %v", got, err)
	}
	f.Add(want.String())
	f.Fuzz(func(t *testing.T, text string) {
		first, err := ParseRecallHandle(text)
		if err != nil {
			return
		}
		if second, err := ParseRecallHandle(first.String()); second != first || first.Offset < 0 {
			t.Fatalf("%+v became %+v: %v", first, second, err)
		}
	})
}

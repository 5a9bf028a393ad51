package sleep

import (
	"testing"
	"time"
)

func TestElectionWindow(t *testing.T) {
	t.Parallel()
	w, now := electionWindow{size: 64, limit: 64}, time.Now()
	round := func(took time.Duration) {
		began := now.Add(time.Millisecond)
		now = began.Add(took)
		for range int(w.size) {
			w.ended(began, now)
		}
	}
	for _, want := range []float64{32, 16, 8, minElections, minElections} {
		if round(2 * slowElection); w.size != want {
			t.Fatalf("the window is %v after slow elections, want %v", w.size, want)
		}
	}
	for range 15 {
		round(slowElection / 10)
	}
	if w.size != w.limit {
		t.Fatalf("the window is %v after fast elections", w.size)
	}
}

package partition

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/invariants"
)

// mustViolate checks that f breaks an invariant.
func mustViolate(t *testing.T, what string, f func()) {
	t.Helper()
	if !invariants.Enabled {
		return
	}
	defer func() {
		t.Helper()
		if _, isMessage := recover().(string); !isMessage {
			t.Errorf("%s: no check has failed, want a violated invariant", what)
		}
	}()
	f()
}

// A leadership follows this diagram, from every phase of which it can end. It accepts proposals only while serving:
//
//	follows -> elected -> serving -> transfers -> failed -> serving
//	follows -> serving, as a stand-in
func TestLeadershipAcceptsOnlyWhileServing(t *testing.T) {
	for seed := range uint64(100) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		var l leadership
		phase, term := "follows", uint64(0)
		for range 50 {
			switch event := rnd.IntN(6); {
			case event == 0:
				l.end()
				phase = "follows"
			case phase == "follows":
				term++
				l.begin(term, time.Unix(1, 0))
				phase = "elected"
				if event == 1 {
					l.skipBarrier()
					phase = "serving"
				}
			case event <= 2: // a fence may be applied at any time, but does not end a transfer that is in progress
				if resumed := l.fenceApplied(); resumed != (phase == "failed") {
					t.Fatalf("seed %d: a fence in phase %s has resumed the appends: %t", seed, phase, resumed)
				}
				if phase != "transfers" {
					phase = "serving"
				}
			case phase == "serving" && event == 3:
				term++
				l.continueIn(term)
			case phase == "serving":
				l.pause()
				phase = "transfers"
			case phase == "transfers":
				l.transferFailed()
				phase = "failed"
			}

			if phase == "serving" {
				l.checkAccepts()
			} else {
				mustViolate(t, "a proposal in phase "+phase, l.checkAccepts)
			}
			if want := phase == "elected" || phase == "failed"; l.leads() && l.needsFence() != want {
				t.Fatalf("seed %d: in phase %s, needsFence returns %t, want %t", seed, phase, !want, want)
			}
		}
	}
}

func TestLeadershipRetriesItsBarrierLessAndLessOften(t *testing.T) {
	began := time.Unix(1000, 0)
	var l leadership
	l.begin(1, began)
	for led, want := range map[time.Duration]time.Duration{
		0: fenceEvery, 4 * time.Second: 2 * time.Second, time.Hour: reconcileEvery,
	} {
		now := began.Add(led)
		l.sentFence(now)
		if got := l.nextFence(func() time.Time { return now }).Sub(now); got != want {
			t.Errorf("after %v without a barrier, the next fence is due in %v, want %v", led, got, want)
		}
	}
}

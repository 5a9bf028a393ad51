package gossip

import (
	"testing"
	"testing/synctest"
	"time"
)

// A broker that is lost is known to be down since then, until it is alive again; of one that was never alive here nothing is known.
func TestDownSince(t *testing.T) {
	known := map[int32]Member{2: {Alive: true}, 3: {}}
	l := NewLiveness(1, time.Minute, func() map[int32]Member { return known }, func(int32, bool) {})
	l.Update()
	before := time.Now()
	l.SetRefused(2, true)
	if at := l.Presence(2).DownSince; at.Before(before) || time.Since(at) < 0 || l.IsAlive(2) {
		t.Errorf("%v, alive %v", at, l.IsAlive(2))
	}
	for _, id := range []int32{1, 3, 4} {
		if !l.Presence(id).DownSince.IsZero() {
			t.Errorf("broker %d was never lost", id)
		}
	}
	l.SetRefused(2, false)
	if !l.Presence(2).DownSince.IsZero() || !l.IsAlive(2) {
		t.Error("it is alive again")
	}
}

// A broker that stood still itself, on a busy machine or a stopped one, does not hold that for the silence of others: gossip, which
// counts it, does not suffice.
func TestStandingStillIsNotSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLiveness(1, time.Second, func() map[int32]Member { return map[int32]Member{2: {}} }, func(int32, bool) {})
		l.RecordContact(2)
		time.Sleep(10 * time.Second)
		if l.Tick(time.Second); !l.IsAlive(2) {
			t.Error("it was given up")
		}
		if l.Tick(time.Second); l.IsAlive(2) {
			t.Error("it is silent")
		}
	})
}

// A broker that falls silent is suspected until gossip must have decided. If it is alive then, only this broker cannot
// reach it.
func TestSilent(t *testing.T) {
	l := NewLiveness(1, 3*time.Second, func() map[int32]Member { return map[int32]Member{2: {Alive: true}} }, func(int32, bool) {})
	l.RecordContact(2)
	for second := range 12 {
		// A client that waits as long as the silence takes finds it doubted when it asks.
		if got, want := l.Presence(2).Silent, second >= 2 && second <= 9; got != want {
			t.Errorf("after %d s: silent %v", second, got)
		}
		l.Tick(time.Second)
	}
	if l.RecordContact(2); l.Presence(2).Silent || l.Presence(1).Silent || l.Presence(3).Silent {
		t.Error("heard again, or never")
	}
	for range 2 {
		l.Tick(time.Second)
	}
	if !l.Presence(2).Silent || !l.IsAlive(2) {
		t.Error("it is silent again, and not given up")
	}
}

// Two updates at once: the one that saw less of gossip must not have the last word.
func TestLivenessKeepsTheNewestPicture(t *testing.T) {
	pictures := make(chan map[int32]Member, 2)
	pictures <- map[int32]Member{}
	pictures <- map[int32]Member{2: {Alive: true}}
	late := make(chan struct{})
	l := NewLiveness(1, time.Minute, func() map[int32]Member {
		picture := <-pictures
		if len(picture) == 0 {
			select {
			case <-late:
			case <-time.After(100 * time.Millisecond): // the other one waits for this one
			}
		}
		return picture
	}, func(int32, bool) {})
	old := make(chan struct{})
	go func() { l.Update(); close(old) }()
	for len(pictures) == 2 {
		time.Sleep(time.Millisecond)
	}
	l.Update()
	close(late)
	<-old
	if !l.IsAlive(2) {
		t.Error("an old picture of gossip has replaced the newest")
	}
}

package kafka

import (
	"testing"
	"time"
	"unsafe"
)

// setBack returns t as it would be read after the wall clock was set back, with its monotonic reading intact. Package
// time cannot create such a value.
func setBack(t time.Time, hours uint64) time.Time {
	wall := (*uint64)(unsafe.Pointer(&t)) // the first field: a flag, 33 bits of seconds, 30 bits of nanoseconds
	*wall -= hours * 3600 << 30
	return t
}

// A throttle's duration does not depend on the wall clock.
func TestThrottleIsNotOfTheWallClock(t *testing.T) {
	began := time.Now() // a bubble's clock has no monotonic part
	if later := setBack(began, 1); later.Sub(began) != 0 || later.Unix() != began.Unix()-3600 {
		t.Skip("time.Time has another layout")
	}
	held, hours := time.Duration(0), uint64(0)
	s := &Server{began: began, now: func() time.Time { return setBack(began.Add(held), hours) }}
	s.after = func(d time.Duration) <-chan time.Time {
		held += d
		over := make(chan time.Time)
		close(over)
		return over
	}
	k := &conn{s: s, ctx: t.Context()}
	k.mute(time.Second)
	hours = 1
	k.awaitUnmuted()
	if held != time.Second {
		t.Errorf("a connection that was throttled for a second was held for %v", held)
	}
}

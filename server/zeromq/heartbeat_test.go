package zeromq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/protocol/zmtp"
)

func TestPingIsAnsweredUnlessThePeerHasABacklog(t *testing.T) {
	for _, c := range []struct {
		peer       string
		wait, work time.Duration // for each read
		answered   bool
	}{
		{"idle", quietTime, 0, true},
		{"steady", 30 * time.Millisecond, time.Millisecond, true},
		{"fast", time.Millisecond, 100 * time.Microsecond, true},
		{"ahead of the broker", 10 * time.Microsecond, time.Millisecond, false},
		{"over its quota", 10 * time.Microsecond, 200 * time.Millisecond, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var h heartbeat
			h.pinged(zmtp.NewPing(nil))
			answered := false
			for began := time.Now(); !answered && time.Since(began) < time.Second; {
				time.Sleep(c.work + c.wait)
				answered = h.duePong(c.wait) != nil
			}
			if answered != c.answered {
				t.Errorf("a peer that is %s sent a PING: answered is %t, want %t", c.peer, answered, c.answered)
			}
		})
	}
}

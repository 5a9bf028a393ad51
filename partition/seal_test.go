package partition

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSealKeepsTheFirstRecordOutForItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		defer c.stopAll()
		l := c.leader()
		if !l.p.SealIfEmpty(time.Minute) {
			t.Fatal("an empty partition was not sealed")
		}
		err := l.p.Append(batch(1, -1, 0, 0, "x"), -1, 0).Result().Err
		if !errors.Is(err, ErrLeaderNotReady) || !NotStored(err) {
			t.Fatalf("an append to a sealed partition returned %v, want %v", err, ErrLeaderNotReady)
		}

		time.Sleep(time.Minute)
		pending := l.p.Append(batch(1, -1, 0, 0, "x"), -1, 0)
		if l.p.SealIfEmpty(time.Minute) {
			t.Error("a partition with a record in flight was sealed")
		}
		if err := pending.Result().Err; err != nil || l.p.SealIfEmpty(time.Minute) {
			t.Errorf("after the seal, an append returned %v; want it stored, and no further seal", err)
		}
	})
}

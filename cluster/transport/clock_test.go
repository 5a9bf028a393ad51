package transport

import (
	"testing"
	"time"
	"unsafe"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// nowAfterStep returns what time.Now would return if the wall clock had been set forward by an hour. Package time has
// no call that changes only one of a value's two readings.
func nowAfterStep(t *testing.T) time.Time {
	now := time.Now()
	stepped := now
	*(*uint64)(unsafe.Pointer(&stepped)) += 3600 << 30
	if stepped.Sub(now) != 0 || stepped.Unix() != now.Unix()+3600 {
		t.Skip("the layout of time.Time has changed")
	}
	return stepped
}

func TestStepOfTheWallClockEndsNothing(t *testing.T) {
	c := &conn{m: &Mux{}, opened: time.Now(), pending: map[uint64]*request{}}
	answer := make(waiter, 1)
	_, err := c.register(&request{timeout: time.Hour / 2, done: answer.done})
	testkit.Must(t, err)
	c.expire(nowAfterStep(t))
	if len(answer) > 0 {
		t.Error("a request has timed out")
	}
	c.markReceived()
	if d := c.silence(nowAfterStep(t)); d > time.Hour/2 {
		t.Errorf("the connection has been silent for %v", d)
	}
}

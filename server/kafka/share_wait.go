package kafka

import (
	"context"
	"reflect"
	"time"
)

// waiter lets a share fetch wait for one of several channels, without starting goroutines. It uses a select statement
// for a few channels and reflect.Select for many.
type waiter struct {
	deadline time.Time
	timer    *time.Timer
	chans    []<-chan struct{}
}

const fewChans = 8

func (w *waiter) reset() { w.chans = w.chans[:0] }

func (w *waiter) add(ch <-chan struct{}) { w.chans = append(w.chans, ch) }

func (w *waiter) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// wait returns when a partition changes, the deadline passes, ctx ends or stop is closed.
func (w *waiter) wait(ctx context.Context, stop <-chan struct{}) {
	if w.timer == nil {
		w.timer = time.NewTimer(time.Until(w.deadline))
	}
	if len(w.chans) <= fewChans {
		var c [fewChans]<-chan struct{} // nil channels are never ready
		copy(c[:], w.chans)
		select {
		case <-c[0]:
		case <-c[1]:
		case <-c[2]:
		case <-c[3]:
		case <-c[4]:
		case <-c[5]:
		case <-c[6]:
		case <-c[7]:
		case <-w.timer.C:
		case <-ctx.Done():
		case <-stop:
		}
		return
	}
	cases := make([]reflect.SelectCase, 0, len(w.chans)+3)
	for _, c := range w.chans {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)})
	}
	cases = append(cases,
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(w.timer.C)},
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ctx.Done())},
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(stop)})
	reflect.Select(cases)
}

// shorten moves the deadline to now plus d, unless the deadline is already earlier.
func (w *waiter) shorten(d time.Duration) {
	if time.Until(w.deadline) > d {
		w.stop()
		w.deadline, w.timer = time.Now().Add(d), nil
	}
}

package zeromq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/service/queue"
)

// passiveConsumer accepts the calls that a receipt causes.
type passiveConsumer struct{ queue.Consumer }

func (passiveConsumer) Settle(queue.Outcome, ...uint64) {}
func (passiveConsumer) Limit(int)                       {}

// pullTest drives a puller in simulated time.
type pullTest struct{ *puller }

func newPullTest() pullTest {
	p := &puller{receipts: true, period: time.Now()}
	p.c, p.consumer, p.prefetch = &conn{}, passiveConsumer{}, 1
	return pullTest{p}
}

func (p pullTest) wait(d time.Duration) {
	for ; d > 0; d -= time.Millisecond {
		time.Sleep(time.Millisecond)
		p.checkPeriod()
	}
}

// exchange sends a whole prefetch after the broker's delay. The worker then takes the messages one by one.
func (p pullTest) exchange(delay, perMessage time.Duration) (messages int) {
	p.wait(delay)
	messages = p.prefetch
	p.held, p.since = make([]uint64, messages), time.Now()
	p.sent += uint64(messages)
	for left := messages - 1; left >= 0; left-- {
		p.wait(perMessage)
		p.acknowledge(p.sent - uint64(left))
	}
	return messages
}

func TestSlowBrokerDoesNotMakeAWorkerLookSlow(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond, 600 * time.Millisecond, 1500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p, messages := newPullTest(), 0
			for range 12 {
				messages += p.exchange(delay, 0)
			}
			if messages < 200 {
				t.Errorf("with a delay of %v, a fast worker got %d messages in 12 round trips", delay, messages)
			}
		})
	}
}

func TestSlowWorkerHoldsAboutASecondOfWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPullTest()
		for range 10 {
			p.exchange(time.Millisecond, 0)
		}
		for range 10 {
			p.exchange(time.Millisecond, 100*time.Millisecond)
		}
		if p.prefetch < 5 || p.prefetch > 20 {
			t.Errorf("a worker that takes 10 messages per second has a prefetch of %d", p.prefetch)
		}
	})
}

func TestIdleWorkerStartsAgainWithOneMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPullTest()
		for range 10 {
			p.exchange(time.Millisecond, 0)
		}
		p.wait(20 * time.Second)
		if p.prefetch != 1 {
			t.Errorf("an idle worker has a prefetch of %d, want 1", p.prefetch)
		}
	})
}

func TestFillingABufferReservesLittleBeyondIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPullTest()
		for _, room := range []int{1000, 500, 500} { // libzmq continues when half of its buffer is free.
			for room > 0 {
				room -= p.exchange(time.Millisecond, 0)
			}
			if p.prefetch > 100 {
				t.Errorf("a worker that has only filled its buffer has a prefetch of %d, want at most 100", p.prefetch)
			}
			p.held = make([]uint64, 1)
			p.wait(3 * time.Second)
		}
	})
}

package amqp

import (
	"net"
	"testing"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// poll sends up to n gets without a pause. It returns whether one of them found a message, and how long they took.
func (r *raw) poll(name string, n int) (found bool, took time.Duration) {
	r.t.Helper()
	began := time.Now()
	for ; n > 0 && !found; n-- {
		r.method(1, &wire.BasicGet{Queue: name})
		f, err := r.next()
		if err != nil {
			r.t.Fatal(err)
		}
		reply, _ := wire.ReadMethod(f.Payload)
		_, found = reply.(*wire.BasicGetOk)
	}
	if found {
		for range 2 { // the message's header and body
			if _, err := r.next(); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	return found, time.Since(began)
}

func job() memoryMessage { return memoryMessage{message: message.Message{Body: []byte("job")}} }

// withPolledQueue runs a test with the empty queues "polled" and "other", and the queue "work", which has one message.
func withPolledQueue(t *testing.T, test func(t *testing.T, r *raw, m *memoryQueues)) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		m.queues["polled"], m.queues["other"] = &memoryQueue{}, &memoryQueue{}
		m.queues["work"] = &memoryQueue{ready: []memoryMessage{job()}}
		test(t, connect(t, nc, 0), m)
	})
}

// A client that polls a few times for the result of its publish or rejection gets that result as soon as it exists.
func TestPollingFindsTheResultOfAnEarlierMethod(t *testing.T) {
	for name, cause := range map[string]func(*raw){
		"basic.publish": func(r *raw) { r.publish(1, "work", "job") },
		"basic.reject": func(r *raw) {
			r.poll("work", 1)
			r.method(1, &wire.BasicReject{DeliveryTag: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPolledQueue(t, func(t *testing.T, r *raw, m *memoryQueues) {
				const delay = 30 * time.Millisecond
				cause(r)
				time.AfterFunc(delay, func() {
					m.mu.Lock()
					defer m.mu.Unlock()
					m.queues["polled"].ready = []memoryMessage{job()}
				})
				if found, took := r.poll("polled", 10); !found || took > delay+lingerStep {
					t.Errorf("found is %v after %v", found, took)
				}
			})
		})
	}
}

func TestOtherPollingIsNotDelayed(t *testing.T) {
	withPolledQueue(t, func(t *testing.T, r *raw, _ *memoryQueues) {
		expect := func(what string, want time.Duration, do func()) {
			began := time.Now()
			if do(); time.Since(began) != want {
				t.Errorf("%s took %v, want %v", what, time.Since(began), want)
			}
		}
		expect("polling without a publish", 0, func() { r.poll("polled", 50) })
		expect("publishing and polling in turn", 0, func() {
			for range 50 {
				r.publish(1, "work", "job")
				r.poll("polled", lingerAfter)
			}
		})
		expect("polling several queues in turn", 0, func() {
			for range 50 {
				r.poll("other", 1)
				r.poll("polled", 1)
			}
		})
		expect("polling for a result that never comes", lingerTime, func() { r.poll("polled", 50) })
	})
}

// A get that waits does not hold back the channel's next method, which may be what produces the message.
func TestWaitingGetYieldsToTheNextMethod(t *testing.T) {
	withPolledQueue(t, func(t *testing.T, r *raw, _ *memoryQueues) {
		r.publish(1, "work", "job")
		r.poll("polled", lingerAfter)
		r.method(1, &wire.BasicGet{Queue: "polled"})
		time.Sleep(lingerTime / 10)
		began := time.Now()
		r.publish(1, "polled", "job")
		expectRaw[wire.BasicGetEmpty](r)
		if found, _ := r.poll("polled", 1); !found || time.Since(began) > lingerStep {
			t.Errorf("found is %v after %v", found, time.Since(began))
		}
	})
}

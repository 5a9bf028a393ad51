package link

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// A link that stops has drainTime to finish its messages, and closeTime to close each connection.
	drainTime = 3 * time.Second
	closeTime = time.Second
	stopTime  = drainTime + 2*closeTime

	// maxPause bounds the growing pause between attempts to connect, unless the definition asks for a longer one.
	maxPause = 10 * time.Second
)

// run is one link on one broker, from its start until its definition or its broker changes.
type run struct {
	s        *Service
	spec     *spec
	log      *slog.Logger
	since    time.Time
	window   *window
	from, to *endpoint

	// alive ends all work at once. wanted ends first, and lets the link finish its messages.
	alive, wanted context.Context
	abort, stop   context.CancelFunc
	ended         chan struct{}
	// unsubscribes is set before stop unless a later run is known to need the link's queue at the source. successor is
	// set before that, and is nil after a deletion.
	unsubscribes atomic.Bool
	successor    *spec

	tenure   uint64    // the result of the last claim; after the first, only the sending goroutine uses it
	limit    countdown // for a shovel that is deleted after some messages
	position position  // for the copy of a stream

	mu       sync.Mutex // guards observed
	observed observed
}

func newRun(s *Service, link *spec) *run {
	r := &run{
		s: s, spec: link, since: time.Now(), ended: make(chan struct{}),
		log:    s.o.Logger.With("vhost", link.id.VHost, link.id.Kind, link.id.Name),
		window: newWindow(s.node.Memory().Copies.NewOwner()),
		from:   &endpoint{s: s, link: link, uris: link.from.URIs},
		to:     &endpoint{s: s, link: link, uris: link.to.URIs},
	}
	if link.id.Upstream != "" {
		r.log = r.log.With("upstream", link.id.Upstream)
	}
	r.alive, r.abort = context.WithCancel(s.alive)
	r.wanted, r.stop = context.WithCancel(s.wanted)
	return r
}

// serve runs the link until it is stopped.
func (r *run) serve() {
	defer r.abort()
	if r.spec.idle == "" && r.claim(r.wanted) == nil {
		r.move()
	}

	<-r.wanted.Done()
	if r.unsubscribes.Load() {
		r.unsubscribe()
	}
}

// move moves messages until the link is stopped, or has moved all that it should.
func (r *run) move() {
	defer r.window.clear()
	ctx, cancel := context.WithCancel(r.alive)
	var sender sync.WaitGroup
	sender.Go(func() { r.send(ctx) })

	r.receive()
	cancel()
	sender.Wait()
}

// claim waits until this broker is the only one that runs the link.
func (r *run) claim(ctx context.Context) error {
	pause := retry.Backoff{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}
	for ctx.Err() == nil {
		tenure, err := r.s.claim(ctx, r.spec.id)
		r.note(func(o *observed) { o.unclaimed = err })
		if err == nil {
			r.tenure = tenure
			return nil
		}
		_ = pause.Wait(ctx) // The loop checks ctx.
	}
	return ctx.Err()
}

// reconnectPause returns the pauses between the attempts to connect to one end.
func (r *run) reconnectPause() retry.Backoff {
	return retry.Backoff{Min: r.spec.reconnectDelay, Max: max(r.spec.reconnectDelay, maxPause)}
}

// logFailure logs an error unless it repeats the previous one, whose text is in last.
func (r *run) logFailure(last *string, err error) {
	if err.Error() != *last {
		*last = err.Error()
		r.log.Warn("A link has failed", "err", err)
	}
}

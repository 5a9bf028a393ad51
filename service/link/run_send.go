package link

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// send publishes the messages of the window, and connects again after each failure, until ctx ends.
func (r *run) send(ctx context.Context) {
	pause, logged := r.reconnectPause(), ""
	for {
		began := time.Now()
		err := r.sendOnConnection(ctx)
		if ctx.Err() != nil {
			return
		}

		err = fmt.Errorf("the destination %s: %w", r.to.uri().Shown, err)
		r.window.disconnect(err)
		r.to.tryNext()
		if time.Since(began) > maxPause {
			pause.Reset()
			logged = ""
		}
		r.logFailure(&logged, err)
		if pause.Wait(ctx) != nil {
			return
		}
	}
}

// sendOnConnection connects to the destination, and publishes until the connection or ctx ends.
func (r *run) sendOnConnection(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	open := r.openSink091
	if r.spec.to.Protocol == definition.AMQP10 {
		open = r.openSink10
	}
	to, err := open(ctx, fail)
	if err != nil {
		return err
	}
	defer to.close()
	defer context.AfterFunc(ctx, to.close)() // This ends a blocked send.
	r.window.connect(to)

	pause := retry.Backoff{Min: 50 * time.Millisecond, Max: r.spec.reconnectDelay}
	var batch []*message
	for {
		clear(batch)
		if batch, err = r.window.take(ctx, batch[:0]); err != nil {
			return err
		}

		// A refusal, such as that of a full queue, leaves the connection usable.
		if len(batch) == 0 {
			if seen, _, _ := r.window.observe(); time.Since(seen.lastMoved) < pause.Min {
				pause.Reset()
			}
			if pause.Wait(ctx) != nil {
				return context.Cause(ctx)
			}
			r.window.rewind()
		}

		for _, m := range batch {
			if err := r.ensureClaim(ctx); err != nil {
				return err
			}
			if err := to.send(m); err != nil {
				return cmp.Or(context.Cause(ctx), err)
			}
		}
	}
}

// ensureClaim claims the link again if this broker has been without its lease, because another may have taken over.
func (r *run) ensureClaim(ctx context.Context) error {
	if r.s.tenure() == r.tenure {
		return nil
	}
	return r.claim(ctx)
}

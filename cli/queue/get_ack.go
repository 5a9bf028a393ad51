package queue

import (
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/amqpclient"
)

const (
	// pipeAckDelay is how long the acknowledgements of messages in a pipe are gathered, because each must wait for
	// the pipe's reader.
	pipeAckDelay = 100 * time.Millisecond
	// pipePrefetch is the default prefetch for a pipe. It limits the messages that share one such wait.
	pipePrefetch = 1000
)

// acknowledger acknowledges the messages that balsa get has written. If they went into a pipe, it waits until the
// reader has taken them. It is safe for concurrent use.
type acknowledger struct {
	c      *cli.Context
	client *amqpclient.Client
	piped  bool
	window uint64 // the most messages that are gathered

	mu             sync.Mutex // guards the fields below
	written, acked uint64     // delivery tags
	timer          *time.Timer
	err            error // why nothing more is acknowledged
}

func newAcknowledger(c *cli.Context, cl *amqpclient.Client, window int) *acknowledger {
	return &acknowledger{c: c, client: cl, piped: base.OutputPipe(c) != nil, window: uint64(window)}
}

// wrote notes that the messages up to a tag were written. It returns an error once the reader has exited.
func (a *acknowledger) wrote(tag uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.written = tag
	switch {
	case !a.piped || a.written-a.acked >= a.window:
		a.settleLocked()
	case a.timer == nil:
		a.timer = time.AfterFunc(pipeAckDelay, func() { _, _ = a.settle() }) // The error is kept.
	}
	return a.err
}

// acknowledged returns the last tag that is acknowledged.
func (a *acknowledger) acknowledged() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.acked
}

// settle acknowledges what was written, if it may. It returns the last tag that is acknowledged.
func (a *acknowledger) settle() (acked uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settleLocked()
	return a.acked, a.err
}

func (a *acknowledger) settleLocked() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
	if a.written == a.acked || a.err != nil {
		return
	}
	if a.piped {
		a.err = base.AwaitReader(a.c)
	}
	if a.err == nil {
		a.client.Ack(a.written, true)
		a.acked = a.written
	}
}

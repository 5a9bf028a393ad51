package amqpclient

import (
	"io"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// The server closes the socket right behind close-ok. A caller that looks only after both has its answer.
func TestAnswerCountsBeforeTheEnd(t *testing.T) {
	c := &Client{replies: make(chan any, 1), ended: make(chan struct{}), err: io.EOF}
	close(c.ended)
	for range 100 {
		c.replies <- &wire.ConnectionCloseOk{}
		if _, err := reply[*wire.ConnectionCloseOk](t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
}

package amqpconn

import (
	"bytes"
	"testing"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/listener"
)

// Other connections have all memory for reading ahead, and this one has read the beginning of its next message.
func TestReadBufferShrinksBetweenMessages(t *testing.T) {
	for _, test := range []struct {
		unhandled int
		inBody    bool
		want      int
	}{
		{unhandled: 100, want: idleBuffer},
		{unhandled: 10 << 10, want: 16 << 10},
		{unhandled: 100, inBody: true, want: readBuffer},
	} {
		c := &Conn{s: &Server{}, Net: &listener.Conn{Memory: &listener.Account{}}, Budget: memory.NewBudget(192 << 20)}
		c.s.readingAhead.Store(c.Budget.ReadAhead())
		rest := bytes.Repeat([]byte{'x'}, test.unhandled)
		c.in, c.inCharged, c.InBody = make([]byte, readBuffer), readBuffer-idleBuffer, test.inBody
		c.start = readBuffer / 2
		c.end = c.start + copy(c.in[c.start:], rest)

		testkit.Must(t, c.TrimInput())
		if len(c.in) != test.want || c.inCharged != test.want-idleBuffer || !bytes.Equal(c.Input(), rest) {
			t.Errorf("%+v: the buffer has %d bytes, of which %d are charged and %d unhandled",
				test, len(c.in), c.inCharged, len(c.Input()))
		}
	}
}

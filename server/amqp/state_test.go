package amqp

import (
	"math/rand/v2"
	"slices"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Whatever the order of the answers: the client hears of each message once, and no ack with multiple covers a nack or a message without an
// answer.
func TestConfirmsProperty(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := newConfirms(nil, true)
		var waiting []uint64         // without an answer
		refused := map[uint64]bool{} // answered with a nack
		heard := map[uint64]bool{}   // tag -> ack
		for range 300 {
			switch n := r.IntN(10); {
			case n < 5:
				waiting = append(waiting, c.add())
			case n < 8 && len(waiting) > 0:
				i := r.IntN(len(waiting))
				tag := waiting[i]
				waiting = slices.Delete(waiting, i, i+1)
				refused[tag] = r.IntN(4) == 0
				c.answered(tag, !refused[tag])
			default:
				read(t, c.appendTo(nil, 1), heard)
				if r.IntN(2) == 0 {
					c.compact()
				}
				for tag := uint64(1); tag <= c.last; tag++ {
					ack, told := heard[tag]
					if told == slices.Contains(waiting, tag) || told && ack == refused[tag] {
						t.Fatalf("seed %d: message %d: told %v, ack %v, refused %v", seed, tag, told, ack, refused[tag])
					}
				}
			}
			if c.unanswered() != (len(waiting) > 0) {
				t.Fatalf("seed %d: unanswered is %v, with %d", seed, c.unanswered(), len(waiting))
			}
		}
	}
}

// A message whose queue does not answer makes no list grow, whatever becomes of the messages after it, and whether the client wants confirms.
func TestConfirmsStaySmall(t *testing.T) {
	for _, on := range []bool{true, false} {
		c := newConfirms(nil, on)
		c.add()
		for range 1_000_000 {
			tag := c.add()
			c.answered(tag, tag%3 > 0)
			c.appendTo(nil, 1)
		}
		if c.window.Cap() > 10_000 {
			t.Errorf("confirms %v: room for %d messages", on, c.window.Cap())
		}
	}
}

// read notes what a client hears, as amqp091-go does: multiple means all messages from the first of which it has not heard.
func read(t *testing.T, b []byte, heard map[uint64]bool) {
	for len(b) > 0 {
		f, size, err := wire.ReadFrame(b, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		b = b[size:]
		id, arguments, _ := wire.ReadMethodID(f.Payload)
		last, multiple, _, _ := wire.ReadAck(arguments)
		if _, told := heard[last]; told {
			t.Fatalf("message %d was answered twice", last)
		}
		first, told := last, true
		if multiple {
			for first = 1; told; first++ {
				_, told = heard[first]
			}
			first--
		}
		for tag := first; tag <= last; tag++ {
			heard[tag] = id == wire.IDAck
		}
	}
}

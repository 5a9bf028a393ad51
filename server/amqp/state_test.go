package amqp

import (
	"fmt"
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
				waiting = append(waiting, c.add(int(c.last+1)))
			case n < 8 && len(waiting) > 0:
				i := r.IntN(len(waiting))
				tag := waiting[i]
				waiting = slices.Delete(waiting, i, i+1)
				refused[tag] = r.IntN(4) == 0
				if size := c.answered(tag, !refused[tag]); size != int(tag) {
					t.Fatalf("seed %d: message %d has %d bytes", seed, tag, size)
				}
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
		c.add(1)
		for range 1_000_000 {
			tag := c.add(1)
			c.answered(tag, tag%3 > 0)
			c.appendTo(nil, 1)
		}
		if cap(c.window.buf) > 10_000 {
			t.Errorf("confirms %v: room for %d messages", on, cap(c.window.buf))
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

// The unacked deliveries are the same as in a plain map.
func TestUnackedProperty(t *testing.T) {
	k := &consumer{}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var u unacked
		model := map[uint64]bool{}
		var tag uint64
		var undone []delivery
		for range 500 {
			switch n := r.IntN(10); {
			case n < 6:
				tag++
				u.push(delivery{tag: tag, number: tag + 1000, consumer: k})
				model[tag] = true
			case n == 6:
				u.putBack(undone)
				for _, d := range undone {
					model[d.tag] = true
				}
				undone = nil
			default:
				multiple := n == 7 && r.IntN(5) == 0
				at := uint64(r.IntN(int(tag) + 2))
				if n == 8 && u.len() > 0 {
					at = u.list()[0].tag // the usual case
				}
				var want []uint64
				for m := range model {
					if m == at || multiple && (m < at || at == 0) {
						want = append(want, m)
					}
				}
				slices.Sort(want)
				ok := model[at] || multiple && at == 0
				got, found := u.take(nil, at, multiple)
				if found != ok {
					t.Fatalf("seed %d: take(%d, %v) found %v, want %v", seed, at, multiple, found, ok)
				}
				if !ok {
					continue
				}
				if len(got) != len(want) || !slices.EqualFunc(got, want, func(d delivery, tag uint64) bool { return d.tag == tag && d.number == tag+1000 && d.consumer == k }) {
					t.Fatalf("seed %d: take(%d, %v) is %v, want %v", seed, at, multiple, got, want)
				}
				for _, m := range want {
					delete(model, m)
				}
				if r.IntN(2) == 0 {
					undone = append(undone, got...)
				}
			}
			if u.count() != len(model) || u.dead > 16+u.len() {
				t.Fatalf("seed %d: %d unacked and %d settled, want %d", seed, u.count(), u.dead, len(model))
			}
		}
	}
}

// A client that keeps one message and settles millions makes no list grow.
func TestUnackedStaysSmall(t *testing.T) {
	var u unacked
	k := &consumer{}
	for tag := uint64(1); tag < 1_000_000; tag++ {
		u.push(delivery{tag: tag, number: tag, consumer: k})
		if tag > 100 {
			if _, ok := u.take(nil, tag-50, false); !ok {
				t.Fatal(fmt.Sprint(tag))
			}
		}
	}
	if cap(u.buf) > 1000 {
		t.Errorf("room for %d deliveries", cap(u.buf))
	}
}

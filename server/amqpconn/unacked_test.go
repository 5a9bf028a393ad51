package amqpconn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// The unacked deliveries are the same as in a plain map.
func TestUnackedProperty(t *testing.T) {
	k := new(int)
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var u Unacked[int]
		model := map[uint64]bool{}
		var tag uint64
		var undone []Delivery[int]
		for range 500 {
			switch n := r.IntN(10); {
			case n < 6:
				tag++
				u.Push(Delivery[int]{Tag: tag, Number: tag + 1000, Consumer: k})
				model[tag] = true
			case n == 6:
				u.PutBack(undone)
				for _, d := range undone {
					model[d.Tag] = true
				}
				undone = nil
			default:
				multiple := n == 7 && r.IntN(5) == 0
				at := uint64(r.IntN(int(tag) + 2))
				if n == 8 && u.Len() > 0 {
					at = u.List()[0].Tag // the usual case
				}
				var want []uint64
				for m := range model {
					if m == at || multiple && (m < at || at == 0) {
						want = append(want, m)
					}
				}
				slices.Sort(want)
				ok := model[at] || multiple && at == 0
				got, found := u.Take(nil, at, multiple)
				if found != ok {
					t.Fatalf("seed %d: take(%d, %v) found %v, want %v", seed, at, multiple, found, ok)
				}
				if !ok {
					continue
				}
				if len(got) != len(want) || !slices.EqualFunc(got, want, func(d Delivery[int], tag uint64) bool { return d.Tag == tag && d.Number == tag+1000 && d.Consumer == k }) {
					t.Fatalf("seed %d: take(%d, %v) is %v, want %v", seed, at, multiple, got, want)
				}
				for _, m := range want {
					delete(model, m)
				}
				if r.IntN(2) == 0 {
					undone = append(undone, got...)
				}
			}
			if u.Count() != len(model) || u.dead > 16+u.Len() {
				t.Fatalf("seed %d: %d unacked and %d settled, want %d", seed, u.Count(), u.dead, len(model))
			}
		}
	}
}

// A client that keeps one message and settles millions makes no list grow.
func TestUnackedStaysSmall(t *testing.T) {
	var u Unacked[int]
	k := new(int)
	for tag := uint64(1); tag < 1_000_000; tag++ {
		u.Push(Delivery[int]{Tag: tag, Number: tag, Consumer: k})
		if tag > 100 {
			if _, ok := u.Take(nil, tag-50, false); !ok {
				t.Fatal(fmt.Sprint(tag))
			}
		}
	}
	if cap(u.buf) > 1000 {
		t.Errorf("room for %d deliveries", cap(u.buf))
	}
}

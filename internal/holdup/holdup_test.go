package holdup

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, b *Board, when string, want ...Holdup) {
	t.Helper()
	var got []Holdup
	for _, e := range b.List() {
		got = append(got, e.Holdup)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s, the board lists %v, want %v", when, got, want)
	}
}

func TestWaitIsListedOnceWhileItIsNotable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Board
		client, queue := Holdup{Client: "a", Reason: NotReading}, Holdup{Queue: "q", Reason: NoLeader}
		endFirst, endSecond := b.Begin(client), b.Begin(client)
		time.Sleep(Notable / 2)
		since := time.Now()
		b.AddSource(func() []Entry { return []Entry{{Holdup: queue, Since: since}} })
		expect(t, &b, "after a short wait")

		time.Sleep(Notable)
		expect(t, &b, "after a long wait", client, queue)
		endFirst()
		expect(t, &b, "after one of a client's two waits", client, queue)
		endSecond()
		expect(t, &b, "after both", queue)
	})
}

func TestRefusalIsListedWhileItRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Board
		h, began := Holdup{Queue: "q", Reason: NotInSync}, time.Now()
		for range 5 {
			b.Note(h)
			time.Sleep(noteTime / 2)
			expect(t, &b, "during the refusals", h)
		}
		if since := b.List()[0].Since; !since.Equal(began) {
			t.Errorf("the refusals are listed since %v, want %v", since, began)
		}

		time.Sleep(2 * noteTime)
		expect(t, &b, "afterwards")
	})
}

func TestRefusalsAreBoundedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Board
		for i := range 2 * maxNotes {
			b.Note(Holdup{Client: fmt.Sprint(i), Reason: Refused})
		}
		if n := len(b.List()); n != maxNotes {
			t.Errorf("the board lists %d refusals, want %d", n, maxNotes)
		}

		time.Sleep(2 * noteTime)
		synctest.Wait()
		if b.notes != nil {
			t.Errorf("the board remembers %d old refusals, want none", len(b.notes))
		}
	})
}

package queue

import (
	"bytes"
	"slices"
	"testing"
)

// Many clients read nothing. Their broker keeps little for them, another client goes on, and they get everything when they read again.
func TestClientsThatReadNothing(t *testing.T) {
	const (
		clients, prefetch, size = 20, 50, 16 << 10
		limit                   = 1 << 20
	)
	brokers := testCluster(t, 3)
	busy, other := testQueue(t, brokers[0], "busy"), testQueue(t, brokers[0], "other")
	gateway := brokers[leaderOf(t, brokers, busy).id%3]
	gateway.bufferLimit.Store(limit)
	silent, wakes := make([]*member, clients), make([]<-chan struct{}, clients)
	for i := range silent {
		silent[i], wakes[i] = consume(t, gateway, busy, prefetch)
	}
	body := bytes.Repeat([]byte("x"), size)
	publishAll(t, brokers[0], busy, slices.Repeat([][]byte{body}, clients*prefetch)...)
	publishAll(t, brokers[0], other, slices.Repeat([][]byte{body}, prefetch)...)
	until(t, "the silent clients hold all", func() bool {
		st, err := gateway.status(t.Context(), busy)
		return err == nil && st.held == clients*prefetch
	})
	c, wake := consume(t, gateway, other, 1)
	for range prefetch {
		d := takeOne(t, c, wake)
		c.Settle(Done, d.Number)
	}
	if n, most := gateway.buffered.Load(), int64(limit+clients*size+3*(answerBytes+size)); n == 0 || n > most {
		t.Errorf("%d bytes wait for clients, and %d may", n, most)
	}
	for i, c := range silent {
		for range prefetch {
			d := takeOne(t, c, wakes[i])
			c.Settle(Done, d.Number)
		}
	}
	until(t, "all is settled", isEmpty(t, gateway, busy))
	if n := gateway.buffered.Load(); n != 0 {
		t.Errorf("%d bytes wait for clients that have read everything", n)
	}
}

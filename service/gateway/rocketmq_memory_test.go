package gateway

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// waitingInput is the Input of a connection without a budget for partial input.
type waitingInput struct{}

func (waitingInput) Pause(bool) {}

func (waitingInput) Acquire(ctx context.Context, pool *memory.Pool, bytes int64) error {
	return pool.Acquire(ctx, bytes)
}

// writerWithFullPool returns the writer of a RocketMQ client, which can only reserve memory.
func writerWithFullPool() (*Writer, *memory.Pool) {
	g := &Gateway{o: Options{Memory: memory.NewBudget(256 << 20)}}
	pool := &g.o.Memory.Publishes
	pool.Add(pool.Limit())
	return g.Open(Client{FrontEnd: RocketMQ, Input: waitingInput{}}).Writer("SendMessage"), pool
}

func TestOnlySmallMessagesOfIdleConnectionsPassAFullPool(t *testing.T) {
	w, pool := writerWithFullPool()
	expect := func(what string, size int, want bool) {
		t.Helper()
		if err := w.AwaitRoom(expired, size); (err == nil) != want {
			t.Errorf("reserving %s in a full pool: %v, want passed = %v", what, err, want)
		}
	}
	expect("a small message", 100, true)
	expect("a large message", 1<<20, false)

	tag := w.s.ForGroup("other").unstored.add(0, 100)
	expect("a small message behind an unstored one", 100, false)
	w.s.unstored.remove(bytesOf(tag))

	// Clients that reconnect must not take unlimited memory.
	pool.Add(pool.Limit())
	expect("a small message at twice the limit", 100, false)
}

func TestRocketMQReaderGivesUpOnMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := writerWithFullPool()
		for i, want := range []time.Duration{20 * time.Second, 0} {
			began := time.Now()
			err := w.AwaitRoom(t.Context(), 1<<20)
			if waited := time.Since(began); !errors.Is(err, errPublishesFull) || waited != want {
				t.Errorf("send %d to a full pool: %v after %v, want a refusal after %v", i, err, waited, want)
			}
		}
	})
}

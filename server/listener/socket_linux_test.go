package listener

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestSmallBrokerLimitsTheBuffersOfRealSockets(t *testing.T) {
	for heap, wantUnsent := range map[int64]int{192 * mib: 192 << 10, memory.Unlimited: 0} {
		s := New(Options{Guard: auth.Open(), Memory: memory.NewBudget(heap)})
		served := make(chan *Conn)
		dial(t, open(t, s, "PLAINTEXT", Protocol{Serve: func(c *Conn) { served <- c }}))
		c := <-served
		t.Cleanup(func() { _ = c.Close() })

		kernel := kernelSocketOf(c.Socket).(*linuxSocket)
		if got := max(kernel.get(unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT), 0); got != wantUnsent {
			t.Errorf("with a heap of %d bytes, a socket may have %d unsent bytes, want %d", heap, got, wantUnsent)
		}
		kernel.fixReceiveBuffer(100_000)
		if got := kernel.receiveBuffer(); got != 100_000 {
			t.Errorf("a receive buffer has %d bytes after it was fixed, want 100000", got)
		}
	}
}

package listener

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/service/auth"
)

// pausedClient has a message on its way, and reads it only when the test says so.
type pausedClient struct {
	socket net.Conn
	want   []byte
	buffer weak.Pointer[byte] // the broker's
}

func deliverToPaused(s *Server, writes *sync.WaitGroup, size int) *pausedClient {
	ours, theirs := net.Pipe()
	client := &pausedClient{socket: theirs, want: make([]byte, size)}
	rand.Read(client.want)

	const head = 10
	writes.Go(func() {
		body := bytes.Clone(client.want[head:])
		client.buffer = weak.Make(&body[0])
		s.Adopt(ours, "AMQP", auth.Identity{}).Deliver(client.want[:head], body, nil)
	})
	synctest.Wait()
	return client
}

func (c *pausedClient) read(t *testing.T, n int) {
	t.Helper()
	got := make([]byte, n)
	_, err := io.ReadFull(c.socket, got)
	testkit.Must(t, err)
	if !bytes.Equal(got, c.want[:n]) {
		t.Errorf("the client has read %d bytes that differ from its message", n)
	}
	c.want = c.want[n:]
}

func TestAnyNumberOfClientsMayPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Guard: auth.Open()})
		budget, pool := s.Memory(), &s.Memory().Deliveries
		pool.SetCeiling(8 * mib)
		budget.Spill.Use(vfs.OS(), t.TempDir())

		// The clients pause in the middle of their messages.
		var writes sync.WaitGroup
		var clients []*pausedClient
		for range 30 {
			client := deliverToPaused(s, &writes, mib)
			client.read(t, 100_000)
			clients = append(clients, client)
		}
		time.Sleep(time.Minute)

		// The pool is right: the buffers that it no longer counts are garbage.
		runtime.GC()
		kept := 0
		for _, c := range clients {
			if c.buffer.Value() != nil {
				kept++
			}
		}
		if pool.Crowded() || int64(kept)*mib != pool.Used() {
			t.Errorf("the pool counts %d bytes, and %d buffers are kept, want less than 4 MiB in both",
				pool.Used(), kept)
		}
		if list := budget.Holdups.List(); len(list) != 1 || list[0].Reason != holdup.NotReading {
			t.Errorf("the board has %v, want the clients, which have the same name, as not reading", list)
		}

		for _, c := range clients {
			c.read(t, len(c.want))
		}
		writes.Wait()
		synctest.Wait()
		if pool.Used() != 0 || budget.Spill.Bytes() != 0 {
			t.Errorf("%d bytes are left in memory and %d in files, want none", pool.Used(), budget.Spill.Bytes())
		}
	})
}

func TestPausedClientIsClosedOnlyWithoutMemoryAndDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Guard: auth.Open()}) // It has no directory for files.
		pool := &s.Memory().Deliveries
		pool.SetCeiling(8 * mib)
		pool.Add(6 * mib)

		var writes sync.WaitGroup
		deliverToPaused(s, &writes, mib)
		time.Sleep(time.Hour)
		if n := s.budget.evictions.Load(); n != 0 {
			t.Fatalf("%d clients were closed although the pool has room, want none", n)
		}

		pool.Add(mib)
		testkit.Must(t, pool.Await(t.Context()))
		writes.Wait()
	})
}

func TestBufferIsRecycledOnce(t *testing.T) {
	for _, used := range []int64{0, 4 * mib} {
		s := New(Options{Guard: auth.Open()})
		s.Memory().Deliveries.SetCeiling(8 * mib)
		s.Memory().Deliveries.Add(used)
		ours, theirs := net.Pipe()
		go io.Copy(io.Discard, theirs)

		var recycled atomic.Int32
		size := 3*memory.Small + 1
		link := s.Adopt(ours, "AMQP", auth.Identity{})
		n, err := link.Deliver(nil, make([]byte, size), func([]byte) { recycled.Add(1) })
		ours.Close()
		if n != size || err != nil || recycled.Load() != 1 {
			t.Errorf("with %d bytes used: wrote %d bytes (%v) and recycled %d times, want %d bytes and once",
				used, n, err, recycled.Load(), size)
		}
	}
}

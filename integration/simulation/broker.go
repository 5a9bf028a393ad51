//go:build linux

package simulation

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Broker is one simulated machine with its disk. The broker process on it can be started and stopped many times.
type Broker struct {
	ID     int32
	c      *Cluster
	disk   *Disk
	boots  int
	skew   atomic.Int64 // the offset of its wall clock, in nanoseconds
	paused gate
	busy   atomic.Bool // a fault has claimed the broker and is keeping it down
	fuse   atomic.Pointer[fuse]

	process atomic.Pointer[Process] // nil while the broker is down

	// These fields belong to the goroutine that starts the broker.
	overrides     map[string]string // settings that only this broker has
	latest        *cluster.Node     // the process that was started last, even if it has ended
	sleeps, wakes uint64            // of the replicas of all earlier processes

	ownSync  atomic.Int64 // the duration that varyDisks adds to a sync, including those of bbolt, in nanoseconds
	slow     atomic.Int64 // the maximum extra duration of a sync, in nanoseconds
	delay    atomic.Int64 // the fixed extra duration of a sync, including those of bbolt, in nanoseconds
	hung     gate         // closed while syncs do not return
	failSync atomic.Int64 // the number of upcoming syncs that will fail
}

func (b *Broker) ip() string { return fmt.Sprintf("10.0.%d.%d", b.c.o.Subnet, b.ID) }

// Process returns the running process, or nil.
func (b *Broker) Process() *Process { return b.process.Load() }

// Node returns the running process's node, or nil. down is closed when the process ends.
func (b *Broker) Node() (n *cluster.Node, down <-chan struct{}) {
	if p := b.Process(); p != nil {
		return p.Node, p.down
	}
	return nil, nil
}

// Groups returns the running process's group coordinator, or nil.
func (b *Broker) Groups() (g *group.Coordinator, down <-chan struct{}) {
	if p := b.Process(); p != nil {
		return p.Groups, p.down
	}
	return nil, nil
}

// Queues is the queue service of one process, with the gateway through which clients publish.
type Queues struct {
	*queue.Service
	gateway *gateway.Gateway
}

// Publish publishes one message as an anonymous AMQP client.
func (q *Queues) Publish(vhost string, m *message.Message, c queue.Confirmer, tag uint64) (routed bool, err error) {
	anonymous := auth.Identity{Principal: auth.Anonymous}
	session := q.gateway.Open(gateway.Client{FrontEnd: gateway.AMQP, Identity: anonymous})
	defer session.Close()
	return session.Writer("simulation").Publish(q.Ctx, vhost, m, c, tag)
}

// Queues returns the running process's queue service, or nil.
func (b *Broker) Queues() (s *Queues, down <-chan struct{}) {
	if p := b.Process(); p != nil {
		return &Queues{p.Queues, p.Gateway}, p.down
	}
	return nil, nil
}

// Start starts the process with the data on the disk.
func (b *Broker) Start() error {
	p, err := b.startProcess()
	if err != nil {
		return fmt.Errorf("start broker %d: %w", b.ID, err)
	}
	b.countSleeps(p.Node)
	b.process.Store(p)
	return nil
}

// end detaches the running process from the broker, so that clients no longer find it. It returns the process or nil,
// and an error if the process had failed by itself.
func (b *Broker) end() (*Process, error) {
	p := b.process.Swap(nil)
	if p == nil {
		return nil, nil
	}
	close(p.down)
	return p, p.failure()
}

// die immediately cuts the running process off from its files and connections. It returns the process's server, or nil
// if no process is running. The server's goroutines continue until the caller calls Server.Kill.
func (b *Broker) die(power bool) (*server.Server, error) {
	p, failure := b.end()
	if p == nil {
		return nil, nil
	}
	p.host.Kill(power)
	if power {
		b.boots++
	}
	err := b.disk.Kill(power)
	b.paused.open()
	b.hung.open()
	return p.server, errors.Join(failure, err)
}

// Kill simulates kill -9, or a power loss if power is true. When it returns, the old process's services have ended.
func (b *Broker) Kill(power bool) error {
	s, err := b.die(power)
	if s != nil {
		s.Kill()
	}
	return err
}

// fuse schedules a crash after a given number of file modifications, so that the broker dies in the middle of its work.
type fuse struct {
	ops    atomic.Int64
	power  bool
	gone   chan error     // receives one value when the broker has died
	server *server.Server // valid after a value was received from fuse.gone
}

// dieAt crashes the broker after the given number of file modifications, or when the time limit has passed. It returns
// the server of the crashed process.
func (b *Broker) dieAt(ops int64, power bool, limit time.Duration) (*server.Server, error) {
	f := &fuse{power: power, gone: make(chan error, 1)}
	f.ops.Store(ops)
	b.fuse.Store(f)
	select {
	case err := <-f.gone:
		return f.server, err
	case <-time.After(limit):
	}
	if b.fuse.CompareAndSwap(f, nil) {
		return b.die(power)
	}
	err := <-f.gone
	return f.server, err
}

// burn counts one file modification against b.fuse, and crashes the broker when the count reaches zero.
func (b *Broker) burn() {
	f := b.fuse.Load()
	if f == nil || f.ops.Add(-1) != 0 || !b.fuse.CompareAndSwap(f, nil) {
		return
	}
	var err error
	f.server, err = b.die(f.power)
	f.gone <- err
}

// Stop shuts the broker down gracefully.
func (b *Broker) Stop() error {
	p, failure := b.end()
	if p == nil {
		return nil
	}
	// The broker stops even if a failing disk or a cut link makes Stop fail, so the error is only logged.
	err := p.server.Stop()
	b.c.logger.Info("broker stopped", "node", b.ID, "err", err)
	p.host.Kill(false)
	return errors.Join(failure, b.disk.Next())
}

// disturb is the file system hook that injects pauses, crashes, and slow or failing syncs.
func (b *Broker) disturb(op crashfs.Op, name string) error {
	b.paused.wait()
	if op != crashfs.OpRead {
		b.burn()
	}
	if op != crashfs.OpSync && op != crashfs.OpSyncDir {
		return nil
	}
	b.awaitSyncs(1)
	if d := b.c.o.SyncTime + time.Duration(b.slow.Load()); d > 0 {
		time.Sleep(b.c.between(0, d))
	}
	if op == crashfs.OpSync && b.failSync.Load() > 0 && strings.Contains(name, "/topics/") {
		b.failSync.Add(-1)
		return syscall.EIO
	}
	return nil
}

// gate is a barrier. Its method wait blocks while the gate is closed.
type gate struct {
	mu   sync.Mutex
	shut chan struct{}
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		g.shut = make(chan struct{})
	}
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut != nil {
		close(g.shut)
		g.shut = nil
	}
}

func (g *gate) wait() {
	g.mu.Lock()
	c := g.shut
	g.mu.Unlock()
	if c != nil {
		<-c
	}
}

//go:build linux

package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/coordinator"
	"github.com/balsa-broker/balsa/coordinator/group"
	"github.com/balsa-broker/balsa/internal/simnet"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue"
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

	mu      sync.Mutex
	node    *cluster.Node // nil while the broker is down
	groups  *group.Coordinator
	queues  *queue.Service
	host    *simnet.Host
	process *Process
	down    chan struct{} // closed when the process ends

	// These fields belong to the goroutine that starts the broker.
	latest        *cluster.Node // the process that was started last, even if it has ended
	sleeps, wakes uint64        // of the replicas of all earlier processes

	slow     atomic.Int64 // the maximum extra duration of a sync, in nanoseconds
	failSync atomic.Int64 // the number of upcoming syncs that will fail
}

func (b *Broker) ip() string { return fmt.Sprintf("10.0.%d.%d", b.c.o.Subnet, b.ID) }

// Node returns the running process's node, or nil. down is closed when the process ends.
func (b *Broker) Node() (n *cluster.Node, down <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node, b.down
}

// Groups returns the running process's group coordinator, or nil.
func (b *Broker) Groups() (g *group.Coordinator, down <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.groups, b.down
}

// Queues returns the running process's queue service, or nil.
func (b *Broker) Queues() (s *queue.Service, down <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queues, b.down
}

// Start starts the process with the data on the disk.
func (b *Broker) Start() error {
	host := b.c.net.Host(b.ip())
	gossip, err := host.Gossip(b.ip() + ":7946")
	if err != nil {
		return err
	}
	b.disk.FS().SetHook(b.disturb)
	fs := vfs.FS(b.disk.FS())
	if b.c.o.Disk != nil {
		fs = b.c.o.Disk(fs)
	}
	var join []string
	for _, o := range b.c.Brokers {
		if o != b {
			join = append(join, o.ip()+":7946")
		}
	}
	now := func() time.Time { return time.Now().Add(time.Duration(b.skew.Load())) }
	process := b.newProcess(host, now)
	groups := process.Groups
	queues := queue.New(queue.Options{Logger: slog.New(b.c.watchSilence(b.c.logger.With("on", b.ID).Handler()))})
	process.queues = queues
	machines := coordinator.Machines(process.tenants...)
	n, err := cluster.Start(context.Background(), cluster.Options{
		NodeID: b.ID, DataDir: b.disk.Dir(), FS: fs, ClusterListen: b.ip() + ":9300", GossipListen: b.ip() + ":7946",
		Join: join, BootstrapExpect: b.c.expect, Version: "simulated", Timing: b.c.o.Timing, Config: b.c.o.config,
		Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: b.ip(), Port: 9092}},
		Logger:    b.c.logger.With("on", b.ID),
		Now:       now, Machine: func(t *meta.Topic, p int32) partition.StateMachine {
			if t.HasLedger() {
				return queues.Machine(t, p)
			}
			return machines(t, p)
		},
		Listen: host.Listen, Dial: host.Dial, GossipTransport: gossip, BootID: fmt.Sprintf("%d-%d", b.ID, b.boots),
		Remote:       process.openBucket(),
		ReserveBytes: 1 << 20, JournalFrom: 1, ControllerStore: func() { time.Sleep(b.c.o.ControllerTime) },
	})
	if err != nil {
		host.Kill(false)
		_ = gossip.Shutdown()
		return fmt.Errorf("start broker %d: %w", b.ID, err)
	}
	b.countSleeps(n)
	queues.Start(n)
	stop, err := process.start(n)
	if err != nil {
		queues.Close()
		host.Kill(false)
		n.Kill()
		return fmt.Errorf("start broker %d: %w", b.ID, err)
	}
	down := make(chan struct{})
	b.mu.Lock()
	b.node, b.groups, b.queues, b.host, b.down = n, groups, queues, host, down
	b.process = process
	b.mu.Unlock()
	go func() {
		<-down
		queues.Close()
		stop()
	}()
	return nil
}

// end detaches the running process from the broker, so that clients no longer find it.
func (b *Broker) end() (*cluster.Node, *simnet.Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, h := b.node, b.host
	if n != nil {
		close(b.down)
	}
	b.node, b.groups, b.queues, b.host = nil, nil, nil, nil
	b.process = nil
	return n, h
}

// die immediately cuts the running process off from its files and connections. It returns the process's node, or nil if
// no process is running. The node's goroutines continue until the caller calls Node.Kill.
func (b *Broker) die(power bool) (*cluster.Node, error) {
	n, h := b.end()
	if n == nil {
		return nil, nil
	}
	h.Kill(power)
	if power {
		b.boots++
	}
	err := b.disk.Kill(power)
	b.paused.open()
	return n, err
}

// Kill simulates kill -9, or a power loss if power is true. When it returns, no goroutine of the old process is
// running.
func (b *Broker) Kill(power bool) error {
	n, err := b.die(power)
	if n != nil {
		n.Kill()
	}
	return err
}

// fuse schedules a crash after a given number of file modifications, so that the broker dies in the middle of its work.
type fuse struct {
	ops   atomic.Int64
	power bool
	gone  chan error    // receives one value when the broker has died
	node  *cluster.Node // valid after a value was received from fuse.gone
}

// dieAt crashes the broker after the given number of file modifications, or when the time limit has passed. It returns
// the node of the crashed process.
func (b *Broker) dieAt(ops int64, power bool, limit time.Duration) (*cluster.Node, error) {
	f := &fuse{power: power, gone: make(chan error, 1)}
	f.ops.Store(ops)
	b.fuse.Store(f)
	select {
	case err := <-f.gone:
		return f.node, err
	case <-time.After(limit):
	}
	if b.fuse.CompareAndSwap(f, nil) {
		return b.die(power)
	}
	return f.node, <-f.gone
}

// burn counts one file modification against b.fuse, and crashes the broker when the count reaches zero.
func (b *Broker) burn() {
	f := b.fuse.Load()
	if f == nil || f.ops.Add(-1) != 0 || !b.fuse.CompareAndSwap(f, nil) {
		return
	}
	var err error
	f.node, err = b.die(f.power)
	f.gone <- err
}

// Stop shuts the broker down gracefully.
func (b *Broker) Stop(ctx context.Context) error {
	n, h := b.end()
	if n == nil {
		return nil
	}
	// The broker stops even if a failing disk or a cut link makes Close fail, so the error is only logged.
	err := n.Close(ctx)
	b.c.logger.Info("broker stopped", "node", b.ID, "err", err)
	h.Kill(false)
	return b.disk.Next()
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

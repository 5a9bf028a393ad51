// Package memory divides a broker's memory among the buffers that clients and other brokers can fill.
//
// Each stage of a message's path has its own Pool, and waits only for later stages. A single pool would deadlock once
// an early stage had taken all of it. docs/design/memory.md explains the design.
package memory

import (
	"iter"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/spill"
)

const (
	// Unlimited is the size of a heap whose limit is not known. Only the ceilings of the pools then apply.
	Unlimited = 1 << 44
	// Small is the size up to which a request may pass a full pool, if something else bounds the number of such
	// requests. Acknowledgements, heartbeats and votes are smaller.
	Small = 16 << 10
	// ReadEstimate is reserved for a read of the log, whose size is not known in advance: a batch and its encoding.
	ReadEstimate = 2 << 20
)

// The costs of a broker's state, rounded up from the section on sizing in docs/benchmarks.md.
const (
	emptyBrokerBytes      = 32 << 20
	awakeReplicaBytes     = 72 << 10
	sleepingReplicaBytes  = 13 << 10
	connectionBytes       = 32 << 10
	callBytes             = 24 << 10 // of gRPC, while it waits
	unwrittenReplicaBytes = 4 << 10  // while it is loaded
)

// Budget is the memory of one broker. All methods are safe for concurrent use.
type Budget struct {
	// The path of a write, in order.
	Input      Pool // what clients have partly sent
	Produce    Pool // complete Kafka Produce requests
	Publishes  Pool // messages of all other protocols, in the batches of their gateway
	Forwarding Pool // the requests that carry those batches to their leaders, until they are sent
	Forwarded  Pool // such requests on the leader
	Appends    Pool // uncommitted entries
	Sending    Pool // entries that are encoded for followers
	Receiving  Pool // entries on a follower that are not stored yet

	// The path of a read, in order. A Kafka Fetch needs none of them, because it is sent from the files.
	Deliveries Pool // messages that a client has not read yet
	Answers    Pool // responses to other brokers
	Reads      Pool // batches that are being read or decompressed

	Requests  Pool // Kafka requests other than Produce
	Responses Pool // HTTP responses with messages
	Caches    Pool // batches that consumers are likely to read next
	Temporary Pool // the logs of temporary queues
	Copies    Pool // what mirrors, restores and links have downloaded

	// Holdups has the queues and clients that are held back, for memory or for another reason.
	Holdups holdup.Board
	// Spill has the files for what waits too long in a crowded pool.
	Spill spill.Dir

	heap, buffers    atomic.Int64
	stored, promised atomic.Int64
	admission        admission
	pressure         pressure
}

// share is a pool's part of the memory for buffers. The ceiling is the size above which the pool gains nothing.
type share struct {
	name             string
	pool             *Pool
	percent, ceiling int64
}

func (b *Budget) shares() []share {
	return []share{
		{"input", &b.Input, 8, Unlimited},      // balsa.partial.input.max.bytes
		{"produce", &b.Produce, 11, Unlimited}, // queued.max.request.bytes
		{"publishes", &b.Publishes, 8, 512 << 20},
		{"forwarding", &b.Forwarding, 3, Unlimited},
		{"forwarded", &b.Forwarded, 8, Unlimited},
		// An entry is part of its request, which is counted above. It takes extra memory only after a stall.
		{"appends", &b.Appends, 16, Unlimited},
		{"sending", &b.Sending, 5, Unlimited},
		{"receiving", &b.Receiving, 11, 256 << 20},
		{"deliveries", &b.Deliveries, 15, 2 << 30},
		{"answers", &b.Answers, 3, Unlimited},
		{"reads", &b.Reads, 2, Unlimited},
		{"requests", &b.Requests, 3, Unlimited}, // queued.max.request.bytes
		{"responses", &b.Responses, 2, Unlimited},
		{"caches", &b.Caches, 4, 512 << 20},
		{"temporary", &b.Temporary, 3, 256 << 20},
		{"copies", &b.Copies, 4, 128 << 20},
	}
}

// NewBudget returns the budget of a broker for which the Go runtime may use heap bytes.
func NewBudget(heap int64) *Budget {
	b := &Budget{Produce: Pool{writes: true}, Forwarded: Pool{writes: true}}
	for _, s := range b.shares() {
		s.pool.SetCeiling(s.ceiling)
	}
	b.Resize(heap, State{})
	return b
}

// State counts the objects that take memory even without traffic.
type State struct{ AwakeReplicas, SleepingReplicas, Connections, WaitingCalls int }

// ReplicaBytes returns the estimate for the replicas, as if all had been written.
func (s State) ReplicaBytes() int64 {
	return int64(s.AwakeReplicas)*awakeReplicaBytes + int64(s.SleepingReplicas)*sleepingReplicaBytes
}

// ConnectionBytes returns the estimate for the connections and their waiting calls.
func (s State) ConnectionBytes() int64 {
	return int64(s.Connections)*connectionBytes + int64(s.WaitingCalls)*callBytes
}

// Resize divides the memory that the state leaves among the pools. A quarter always remains for them, so that a broker
// with too many replicas still works. Measured memory that nothing explains can reduce that to an eighth.
func (b *Budget) Resize(heap int64, s State) {
	b.heap.Store(heap)
	state := s.ReplicaBytes() + s.ConnectionBytes() + b.stored.Load()

	// Only some of the awake replicas are left out of the stored state. New queues that are written at once would
	// otherwise be accepted until admission is about to close.
	awake := min(int64(s.AwakeReplicas)*(awakeReplicaBytes-sleepingReplicaBytes), b.total()/8)
	b.pressure.limited.Store(awake + s.ConnectionBytes() + b.stored.Load())
	b.pressure.replicas.Store(int64(s.AwakeReplicas + s.SleepingReplicas))

	a := &b.admission
	a.unexplained.Store(max(a.unpooled.Load()-emptyBrokerBytes-state, 0) + a.outside.Load())

	estimated := max(b.total()-state, b.total()/4)
	b.buffers.Store(max(estimated-b.Unexplained(), b.total()/8))
	for _, s := range b.shares() {
		s.pool.setBound(&s.pool.share, b.percent(s.percent))
	}
}

// total returns the memory for state and buffers together.
func (b *Budget) total() int64 { return max(b.Heap()-emptyBrokerBytes, b.Heap()/4) }

// Buffers returns the memory that the pools share.
func (b *Budget) Buffers() int64 { return b.buffers.Load() }

func (b *Budget) percent(n int64) int64 { return b.buffers.Load() * n / 100 }

// Heap returns the memory that the Go runtime may use for this broker.
func (b *Budget) Heap() int64 { return b.heap.Load() }

// Pools returns the pools with their names.
func (b *Budget) Pools() iter.Seq2[string, *Pool] {
	return func(yield func(string, *Pool) bool) {
		for _, s := range b.shares() {
			if !yield(s.name, s.pool) {
				return
			}
		}
	}
}

// AwakeReplicas returns how many replicas may run Raft.
func (b *Budget) AwakeReplicas() int { return int(b.total() / 2 / awakeReplicaBytes) }

// Connections returns how many clients may be connected.
func (b *Budget) Connections() int { return int(b.total() * 3 / 4 / connectionBytes) }

// FitsConnections reports whether the connections and the waiting calls of a state fit into the memory for connections.
func (b *Budget) FitsConnections(s State) bool {
	return s.ConnectionBytes() <= int64(b.Connections())*connectionBytes
}

// LargestInput returns the size of the largest request or transaction. Only one of this size is in memory at a time.
func (b *Budget) LargestInput() int64 { return b.Heap() * 9 / 16 }

// LargestMessage returns the size of the largest message for a queue. Each stage of its path may hold a copy.
func (b *Budget) LargestMessage() int64 { return b.Heap() / 24 }

// LargestBatch returns the uncompressed size of the largest batch for a queue.
func (b *Budget) LargestBatch() int64 { return b.Heap() / 12 }

// BatchPart returns how much of a batch a queue holds at once. Several queues then fit into the pool Caches.
func (b *Budget) BatchPart() int64 { return max(b.LargestBatch()/16, ReadEstimate) }

// The following buffers have a size instead of a pool, because their owners never wait for them.

// ReadAhead returns the size of the read buffers of all AMQP connections.
func (b *Budget) ReadAhead() int64 { return min(b.percent(2), 32<<20) }

// StreamCursors returns the size of the state of all stream consumers, without their messages.
func (b *Budget) StreamCursors() int64 { return b.total() / 8 }

// SocketBuffer returns the size of the kernel's receive buffer for a near client.
func (b *Budget) SocketBuffer() int64 { return b.Heap() / 512 }

// ReceiveBuffers returns the total size at which the kernel's receive buffers for other clients stop growing.
func (b *Budget) ReceiveBuffers() int64 { return b.Heap() / 16 }

// KeyMaps returns the size of compaction's key maps.
func (b *Budget) KeyMaps() int64 { return max(b.percent(3), 1<<20) }

// RemoteCache returns the size of the cache for tiered topics.
func (b *Budget) RemoteCache() int64 { return max(b.percent(4), 4<<20) }

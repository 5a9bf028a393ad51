// Package reader reads partitions for RocketMQ clients, whichever broker leads them. It serves both ends: the gateway,
// to which the client is connected, and the leader.
//
// A read never waits for new records. If it finds none, its result has a channel that is closed when there may be some.
package reader

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

// attemptTime limits one request to a leader. The next attempt may go to another leader.
const attemptTime = 3 * time.Second

var (
	// ErrNoPartition means that the partition does not exist, usually because its topic was deleted.
	ErrNoPartition = errors.New("the queue does not exist")
	// ErrNoMessage means that an offset is out of range, or holds no message that clients may see.
	ErrNoMessage = errors.New("there is no message at this offset")

	errNoLeader = errors.New("the queue has no leader at the moment")
)

// Reader reads partitions. Its methods may be called concurrently.
type Reader struct {
	node    *cluster.Node
	cursors cursors
	filters filters
	waker   *wake.Waker
}

// New returns a Reader, and makes the node serve the Readers of other brokers.
func New(node *cluster.Node, waker *wake.Waker) *Reader {
	r := &Reader{node: node, cursors: cursors{memory: &node.Memory().Caches}, waker: waker}
	node.OnCall(clusterwire.KindRocketMQRead, r.serve)
	return r
}

// Close frees the Reader's cache.
func (r *Reader) Close() { r.cursors.close() }

// Request asks for the messages of a partition from an offset on.
type Request struct {
	Key    meta.PartitionKey
	Topic  string         // the name that the messages carry
	Host   netip.AddrPort // see records.Decoder
	Offset int64
	Filter Filter
	// OnlyDue ends the read before a message whose delay is not over. Only queues store such messages.
	OnlyDue bool
	// MaxMessages is at least 1. The first message is returned even if it exceeds MaxBytes.
	MaxMessages, MaxBytes int
	// Wait is how long the caller will wait for Result.Changed. With 0, that channel may be nil.
	Wait time.Duration
}

// Status is the outcome of a read. Brokers send these values to each other.
type Status byte

const (
	Found      Status = iota
	NoNews            // the offset is the end of the partition
	NoMatch           // there were records, but no message passed the filter
	OutOfRange        // Result.Next is the nearest valid offset
	TooLarge          // the record at Result.Next does not fit in a frame
	NotDue            // the record at Result.Next is delayed; only with Request.OnlyDue
)

// Result is the response to a Request.
type Result struct {
	Status     Status
	Next       int64 // the offset of the next read
	Start, End int64 // the range of readable offsets; End may be out of date
	Count      int
	Body       []byte // the encoded messages

	// Changed is set with NoNews. It is closed when another read may have another result.
	Changed <-chan struct{}
}

// Read returns committed messages. It follows the leader until ctx ends. The body may use the memory of buf.
func (r *Reader) Read(ctx context.Context, q *Request, buf []byte) (res Result, err error) {
	err = r.retry(ctx, q.Key, func() (err error) {
		res, err = r.TryRead(ctx, q, buf)
		return err
	})
	return res, err
}

// TryRead is like Read, but makes only one attempt. After an error, a later attempt may succeed.
func (r *Reader) TryRead(ctx context.Context, q *Request, buf []byte) (Result, error) {
	buf = buf[:0]
	if res, ok := r.readUnwritten(q); ok {
		return res, nil
	}
	if p, ok := r.node.Written(q.Key.Topic, q.Key.Partition); ok {
		if _, leads := p.Leading(); leads {
			return r.readAsLeader(ctx, p, q, buf)
		}
		if res, ok := r.readAsFollower(p, q, buf); ok {
			return res, nil
		}
	}
	leader, ok := r.node.Leader(q.Key.Topic, q.Key.Partition)
	if !ok {
		return Result{}, errNoLeader
	}
	var changed <-chan struct{}
	if q.Wait > 0 {
		changed = r.waker.Watch(q.Key, leader, q.Wait).Done()
	}
	answer, err := r.call(ctx, leader.Node, q.encode())
	if err != nil {
		return Result{}, err
	}
	res, err := decodeResult(answer)
	res.Changed = changed
	return res, err
}

// Scan is TryRead for a replica that the caller knows to be the leader, and an offset that is within its log. It sets
// no Result.Changed, and appends the messages to buf.
func (r *Reader) Scan(p *partition.Partition, q *Request, buf []byte) (Result, error) {
	return r.scan(p, q, p.LastStableOffset(), false, buf)
}

// readUnwritten answers for a partition that this broker leads and that was never written, without loading its replica.
// Any other offset than 0 is out of range, which only the replica can confirm.
func (r *Reader) readUnwritten(q *Request) (res Result, ok bool) {
	if q.Offset != 0 {
		return Result{}, false
	}
	changed, leads := r.node.WatchUnwritten(q.Key)
	return Result{Status: NoNews, Changed: changed}, leads
}

// leader returns the local replica for a request that only a leader answers. A follower that was never written is not
// loaded for it.
func (r *Reader) leader(key meta.PartitionKey) (*partition.Partition, error) {
	find := r.node.Written
	if r.node.LeadsUnwritten(key.Topic, key.Partition, -1) {
		find = r.node.Partition
	}
	if p, ok := find(key.Topic, key.Partition); ok {
		return p, nil
	}
	return nil, partition.ErrNotLeader
}

// readAsLeader reads on the leader of the partition.
func (r *Reader) readAsLeader(ctx context.Context, p *partition.Partition, q *Request, buf []byte) (Result, error) {
	var changed <-chan struct{}
	if q.Wait > 0 && q.Offset >= p.LastStableOffset() {
		changed = p.Changed()
	}
	if _, leads := p.Leading(); !leads {
		return Result{}, partition.ErrNotLeader
	}
	if q.Offset < p.LogStart() || q.Offset > p.HighWatermark() {
		if res, err := checkRange(ctx, p, q.Offset); err != nil || res.Status == OutOfRange {
			return res, err
		}
	}
	res, err := r.scan(p, q, p.LastStableOffset(), false, buf)
	res.Changed = changed
	return res, err
}

// checkRange returns OutOfRange only after a majority has confirmed the leader, because the client then commits the
// offset that it is given (rule R4). An offset slightly above the high watermark is valid if a follower has applied it.
func checkRange(ctx context.Context, p *partition.Partition, offset int64) (Result, error) {
	if offset < p.LogStart() {
		start := p.LogStart()
		return Result{Status: OutOfRange, Next: start, Start: start, End: p.LastStableOffset()}, p.VerifyLeader(ctx)
	}
	read, err := p.Read(partition.ReadRequest{Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1}) // verifies
	read.Release()
	if !errors.Is(err, partition.ErrOffsetOutOfRange) {
		return Result{}, err
	}
	start, end := read.LogStartOffset, read.LastStableOffset
	return Result{Status: OutOfRange, Next: min(max(offset, start), end), Start: start, End: end}, nil
}

// readAsFollower reads records that this broker's replica knows to be committed, which saves a request to the leader.
// It returns false if the leader must be asked.
func (r *Reader) readAsFollower(p *partition.Partition, q *Request, buf []byte) (Result, bool) {
	end := min(p.LastStableOffset(), p.HighWatermark())
	if q.Offset < p.LocalStart() || q.Offset >= end || p.Err() != nil {
		return Result{}, false
	}
	res, err := r.scan(p, q, end, true, buf)
	return res, err == nil && res.Next > q.Offset
}

// Message returns the message at an offset, or ErrNoMessage. The gateway is the Host of records.Decoder.
func (r *Reader) Message(
	ctx context.Context, t *meta.Topic, part int32, offset int64, gateway netip.AddrPort,
) (wire.Message, error) {
	name := topology.Name(t)
	res, err := r.Read(ctx, &Request{
		Key: meta.PartitionKey{Topic: t.ID, Partition: part}, Topic: name[:min(len(name), wire.MaxTopic)],
		Host:   gateway,
		Offset: offset, MaxMessages: 1,
	}, nil)
	if err != nil {
		return wire.Message{}, err
	}
	if res.Status != Found {
		return wire.Message{}, ErrNoMessage
	}
	m, _, err := wire.ReadMessage(res.Body)
	if err == nil && m.Offset != offset {
		return wire.Message{}, ErrNoMessage
	}
	return m, err
}

// retry repeats an attempt until it succeeds, the partition does not exist or ctx ends.
func (r *Reader) retry(ctx context.Context, key meta.PartitionKey, attempt func() error) error {
	for pause := host.Backoff(); ; {
		err := attempt()
		if err == nil {
			return nil
		}
		if _, _, exists := r.node.Image().Lookup(key.Topic, key.Partition); !exists {
			return ErrNoPartition
		}
		if pause.Wait(ctx) != nil {
			return err
		}
	}
}

func (r *Reader) call(ctx context.Context, node int32, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	return r.node.Call(ctx, node, clusterwire.KindRocketMQRead, request)
}

// Package inspect lets operators find messages, trace what happened to them, and redrive dead-lettered messages.
//
// Any broker accepts such a request and runs it as a series of short steps, each on the leader of a partition. The
// methods of localPartition implement the steps. Such requests are rare, so steps are simply encoded as JSON:
//
//	request:  topic (16), partition (4), stepRequest
//	response: stepResponse
package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/keyindex"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Inspector searches, traces and redrives messages. Its methods may be called concurrently.
type Inspector struct {
	*host.Host
	Totals Totals
	Keys   *keyindex.Indexer // the key indexes of this broker's replicas

	rpc       *rpc.Client
	producers *producer.Producers
	consumers *consumer.Consumers
	leaders   *leader.Leaders
	time      time.Duration // how long a request runs before it returns a cursor
	slots     chan struct{} // a semaphore for the steps that read logs

	mu     sync.Mutex                  // guards claims
	claims map[meta.PartitionKey]claim // the redrives in progress on partitions that this broker leads
}

// Totals are the metrics of an Inspector.
type Totals struct {
	Redriven atomic.Int64 // messages
	Scanned  atomic.Int64 // messages
	Replayed atomic.Int64 // log entries
}

// New returns an Inspector. searchTime is how long a request runs before it returns a cursor; 0 selects the default.
func New(
	c *rpc.Client, p *producer.Producers, k *consumer.Consumers, l *leader.Leaders, searchTime time.Duration,
) *Inspector {
	return &Inspector{
		Host: c.Host, rpc: c, producers: p, consumers: k, leaders: l, time: cmp.Or(searchTime, lookupTime),
		slots: make(chan struct{}, maxLookups), claims: map[meta.PartitionKey]claim{}, Keys: keyindex.New(c.Log),
	}
}

// Start begins to serve the steps of other brokers' requests, and to maintain the key indexes.
func (s *Inspector) Start() {
	s.Node.OnCall(clusterwire.KindLookup, s.serveLookup)
	s.Go(func() { s.Keys.Run(s.Ctx, s.Node) })
}

// stepRequest asks for one step. Exactly one of the first five fields is set.
type stepRequest struct {
	End   bool                `json:"end,omitempty"` // return the last stable offset
	Scan  *scanRequest        `json:"scan,omitempty"`
	Drop  *dropRequest        `json:"drop,omitempty"`
	Trace *int64              `json:"trace,omitempty"` // return the history of this offset
	Names []api.TraceConsumer `json:"names,omitempty"` // return these consumers' client details; sent to their gateway

	Uncommitted bool `json:"uncommitted,omitempty"` // with End: return the high watermark instead
}

// stepResponse holds either Refused or the field that answers the request.
type stepResponse struct {
	Refused *refusal.Error     `json:"refused,omitempty"` // a final error, which is not retried
	End     int64              `json:"end,omitempty"`
	Scan    scanResponse       `json:"scan,omitzero"`
	Dropped int64              `json:"dropped,omitempty"`
	History *History           `json:"history,omitempty"`
	Names   []api.ConsumerInfo `json:"names,omitempty"`
}

const (
	// maxLookups bounds the steps that read logs on one broker at the same time. Other steps wait.
	maxLookups = 2
	// lookupTime is how long a request runs by default. It then returns a cursor, from which the next request
	// continues.
	lookupTime = 10 * time.Second
	// lookupTimeout bounds a whole request, including the wait for leaders.
	lookupTimeout = 30 * time.Second
)

// acquireSlot waits for one of the slots that limit concurrent reads of logs. If it returns nil, the caller must call
// releaseSlot.
func (s *Inspector) acquireSlot(ctx context.Context) error {
	select {
	case s.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Inspector) releaseSlot() { <-s.slots }

// runStep runs one step on the leader of a partition.
func (s *Inspector) runStep(ctx context.Context, key meta.PartitionKey, q stepRequest) (a stepResponse, err error) {
	request, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	answer, err := s.rpc.Ask(ctx, clusterwire.KindLookup, rpc.Request(key, request...), rpc.Retry)
	if err != nil {
		return a, err
	}
	if err := json.Unmarshal(answer, &a); err != nil {
		return a, err
	}
	if a.Refused != nil {
		return a, a.Refused
	}
	return a, nil
}

// serveLookup runs one step for any broker. The calling broker retries if the call fails, so errors that must not be
// retried are returned in stepResponse.Refused.
func (s *Inspector) serveLookup(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	key, rest, err := rpc.ReadKey(payload)
	if err != nil {
		return nil, err
	}
	var q stepRequest
	if json.Unmarshal(rest, &q) != nil {
		return nil, clusterwire.ErrMalformed
	}
	if q.Names != nil {
		return json.Marshal(stepResponse{Names: s.consumers.ClientsOf(key, q.Names)})
	}
	at, err := s.localPartition(key)
	if err != nil {
		return nil, err
	}
	a, err := at.answer(ctx, &q)
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		a = stepResponse{Refused: refused}
	} else if errors.Is(err, partition.ErrStorage) {
		a = stepResponse{Refused: refusal.Errorf(refusal.Unavailable, "the log of '%s' cannot be read: %v",
			topology.Name(at.topic), err)}
	} else if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// localPartition is a partition that this broker leads, during one step.
type localPartition struct {
	s          *Inspector
	key        meta.PartitionKey
	topic      *meta.Topic
	log        *partition.Partition
	leadership *leader.Leadership // nil for a stream
}

func (s *Inspector) localPartition(key meta.PartitionKey) (*localPartition, error) {
	t := s.Node.Image().TopicByID(key.Topic)
	p, ok := s.Node.Partition(key.Topic, key.Partition)
	if t == nil || !ok {
		return nil, rpc.ErrNotLeader
	}
	at := &localPartition{s: s, key: key, topic: t, log: p}
	_, leads := p.Leading()
	if t.HasLedger() {
		at.leadership = s.leaders.LeadershipOf(key)
		leads = at.leadership != nil && at.leadership.Active()
	}
	if !leads {
		return nil, rpc.ErrNotLeader
	}
	return at, nil
}

// end returns the offset below which a search reads.
func (at *localPartition) end(uncommitted bool) int64 {
	if uncommitted {
		return at.log.HighWatermark()
	}
	return at.log.LastStableOffset()
}

func (at *localPartition) answer(ctx context.Context, q *stepRequest) (a stepResponse, err error) {
	switch {
	case q.End:
		err = at.log.VerifyLeader(ctx)
		a.End = at.end(q.Uncommitted)
	case q.Scan != nil:
		a.Scan, err = at.scan(ctx, q.Scan)
	case q.Drop != nil && at.leadership != nil:
		a.Dropped, err = at.drop(ctx, q.Drop)
	case q.Trace != nil && at.leadership != nil:
		a.History, err = at.trace(ctx, *q.Trace)
	default:
		err = refusal.Errorf(refusal.Unsupported, "the leader of '%s' does not know this request",
			topology.Name(at.topic))
	}
	return a, err
}

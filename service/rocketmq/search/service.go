package search

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/keyindex"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// scansAtOnce limits the logs that a broker reads for queries at the same time, and the partitions that one query
// searches at the same time.
const scansAtOnce = 4

var method = calls.Method[searchCall, Result]{
	Kind: clusterwire.KindRocketMQ, Name: "search", Envelope: calls.Prefixed,
}

// Service searches partitions, whichever broker leads them. Its methods may be called concurrently.
type Service struct {
	node   *cluster.Node
	index  *keyindex.Indexer
	memory *memory.Budget
	slots  chan struct{}
}

// New returns the Service of a broker.
func New(node *cluster.Node, index *keyindex.Indexer, budget *memory.Budget) *Service {
	return &Service{node: node, index: index, memory: budget, slots: make(chan struct{}, scansAtOnce)}
}

// Handler serves other brokers. It must be registered together with the other calls of its kind.
func (s *Service) Handler() calls.Handler { return method.Handler(s.serveSearch) }

// searchCall asks the leader of a partition for its part of a query.
type searchCall struct {
	Topic     meta.TopicID `json:"topic_id"`
	Partition int32        `json:"partition"`
	// Millis is how long the search may run.
	Millis int64 `json:"millis"`
	Query
}

// serveSearch runs a search for another broker.
func (s *Service) serveSearch(ctx context.Context, q searchCall) (Result, error) {
	mem := queryMemory{budget: s.memory}
	defer mem.release()
	reserve, done := mem.forSearch()
	defer done()
	return s.searchLocally(ctx, q, Room{Free: freeResults, Reserve: reserve})
}

func (s *Service) searchLocally(ctx context.Context, q searchCall, room Room) (Result, error) {
	if s.node.Unwritten(q.Topic, q.Partition) {
		return Result{}, nil
	}
	t := s.node.Image().TopicByID(q.Topic)
	log, ok := s.node.Partition(q.Topic, q.Partition)
	if t == nil || !ok {
		return Result{}, reader.ErrNoPartition
	}
	return Partition{Topic: t, Number: q.Partition, Log: log, Index: s.index, Slots: s.slots}.
		Search(ctx, q.Query, room, time.Now().Add(time.Duration(q.Millis)*time.Millisecond))
}

// searchPartition runs a search on the leader of a partition. It follows the leader until the deadline.
func (s *Service) searchPartition(ctx context.Context, q searchCall, room Room, deadline time.Time) Result {
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(time.Second))
	defer cancel()
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}); time.Now().Before(deadline); {
		if leader, ok := s.node.Leader(q.Topic, q.Partition); ok {
			q.Millis = time.Until(deadline).Milliseconds()
			var found Result
			var err error
			if leader.Node == s.node.Self() {
				found, err = s.searchLocally(ctx, q, room)
			} else {
				found, err = method.Call(ctx, s.node, leader.Node, q)
			}
			if err == nil {
				return found
			}
		}
		if pause.Wait(ctx) != nil {
			break
		}
	}
	return Result{Incomplete: true}
}

// Search searches several partitions, and merges their results. The caller calls release when it has copied them.
func (s *Service) Search(
	ctx context.Context, t *meta.Topic, partitions []int32, q Query, deadline time.Time,
) (all Result, release func()) {
	mem := &queryMemory{budget: s.memory}

	var mu sync.Mutex // guards all
	var searches errgroup.Group
	searches.SetLimit(scansAtOnce)
	for _, partition := range partitions {
		searches.Go(func() error {
			reserve, done := mem.forSearch()
			defer done()
			mu.Lock()
			room := Room{Free: freeResults - all.Size(), Reserve: reserve}
			mu.Unlock()
			found := s.searchPartition(ctx, searchCall{Topic: t.ID, Partition: partition, Query: q}, room, deadline)
			mu.Lock()
			defer mu.Unlock()
			all.Messages = append(all.Messages, found.Messages...)
			all.Incomplete = all.Incomplete || found.Incomplete
			slices.SortStableFunc(all.Messages, func(a, b Message) int { return cmp.Compare(b.Time, a.Time) })
			all.Truncate(q.Limit)
			return nil
		})
	}
	_ = searches.Wait() // the searches report failures as incomplete results
	return all, mem.release
}

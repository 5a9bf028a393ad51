package share

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// Two calls between brokers share one request format. Numbers are varints; those marked with ± are signed.
//
//	request:     length and name of the group, then for each partition: topic (16 bytes), number (4 bytes)
//	KindGrant:   leader to coordinator, for one partition -> ID (8 bytes), start ±
//	KindShares:  coordinator to leader -> for each partition: start ±, lag ±, leader epoch ± (-1: unknown)

const (
	// maxAsked limits the partitions in one request. atOnce limits the partitions that a leader handles concurrently.
	maxAsked = 1000
	atOnce   = 32
	// callTimeout limits one call from a coordinator to a leader.
	callTimeout = 2 * askTimeout
)

// ErrNoLeader is the value of GroupOffsets.Err if no leader has answered in time.
var ErrNoLeader = errors.New("the leader of the partition does not answer")

func appendRequest(group string, keys ...meta.PartitionKey) []byte {
	b := appendString(nil, group)
	for _, k := range keys {
		b = binary.BigEndian.AppendUint32(append(b, k.Topic[:]...), uint32(k.Partition))
	}
	return b
}

func readRequest(b []byte) (group string, keys []meta.PartitionKey, err error) {
	r := &binfields.Reader{Rest: b}
	group = readString(r)
	for len(r.Rest) > 0 && len(keys) < maxAsked {
		var k meta.PartitionKey
		copy(k.Topic[:], r.Bytes(len(k.Topic)))
		k.Partition = int32(r.Uint32())
		keys = append(keys, k)
	}
	if r.Bad || len(r.Rest) > 0 || len(keys) == 0 {
		return "", nil, wire.ErrMalformed
	}
	return group, keys, nil
}

// askGrant asks the group's coordinator for the group's Grant for a partition. The error wraps only ErrNoCoordinator,
// so that callers do not mistake the underlying cause for an error of this partition.
func (s *Service) askGrant(ctx context.Context, group string, key meta.PartitionKey) (Grant, error) {
	grant, err := s.callCoordinator(ctx, group, key)
	if err != nil {
		return Grant{}, fmt.Errorf("%w: %s", ErrNoCoordinator, err.Error())
	}
	return grant, nil
}

func (s *Service) callCoordinator(ctx context.Context, group string, key meta.PartitionKey) (Grant, error) {
	node, err := s.coordinator.Find(ctx, group)
	if err != nil {
		return Grant{}, err
	}
	answer, err := s.node.Call(ctx, node, wire.KindGrant, appendRequest(group, key))
	if err != nil {
		return Grant{}, err
	}
	r := binfields.Reader{Rest: answer}
	grant := Grant{ID: r.Uint64(), Start: r.Varint()}
	if r.Bad {
		return Grant{}, wire.ErrMalformed
	}
	return grant, nil
}

func (s *Service) serveGrant(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	group, keys, err := readRequest(payload)
	if err != nil {
		return nil, err
	}
	grant, err := s.coordinator.ShareGrant(ctx, group, keys[0])
	if err != nil {
		return nil, err
	}
	return binary.AppendVarint(binary.BigEndian.AppendUint64(nil, grant.ID), grant.Start), nil
}

// GroupOffsets makes the leaders of the partitions apply the group's current grants, and returns the group's offsets.
// It retries until all leaders have answered or ctx ends.
func (s *Service) GroupOffsets(ctx context.Context, group string, keys []meta.PartitionKey) map[meta.PartitionKey]GroupOffsets {
	all := make(map[meta.PartitionKey]GroupOffsets, len(keys))
	for _, k := range keys {
		all[k] = failedOffsets(ErrNoLeader)
	}
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: retryPause}
	for {
		wait := backoff.Next()
		byLeader, missing := map[int32][]meta.PartitionKey{}, false
		for k, st := range all {
			if st.Err == nil || s.node.Image().TopicByID(k.Topic) == nil {
				continue
			}
			missing = true
			if l, ok := s.node.Leader(k.Topic, k.Partition); ok {
				byLeader[l.Node] = append(byLeader[l.Node], k)
			}
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		answered := 0
		for node, keys := range byLeader {
			wg.Go(func() {
				for some := range slices.Chunk(keys, maxAsked) {
					told := s.askOffsets(ctx, node, group, some)
					mu.Lock()
					for k, st := range told {
						all[k] = st
						answered++
					}
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		if !missing || (answered == 0 && retry.Sleep(ctx, wait) != nil) {
			return all
		}
	}
}

// askOffsets asks one broker for the group's offsets. The result omits the partitions that the broker could not answer
// for.
func (s *Service) askOffsets(ctx context.Context, node int32, group string, keys []meta.PartitionKey) map[meta.PartitionKey]GroupOffsets {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := s.node.Call(ctx, node, wire.KindShares, appendRequest(group, keys...))
	if err != nil {
		return nil
	}
	told := map[meta.PartitionKey]GroupOffsets{}
	r := binfields.Reader{Rest: answer}
	for _, k := range keys {
		if st := (GroupOffsets{Start: r.Varint(), Lag: r.Varint(), Epoch: int32(r.Varint())}); !r.Bad && st.Epoch >= 0 {
			told[k] = st
		}
	}
	return told
}

func (s *Service) serveOffsets(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	group, keys, err := readRequest(payload)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout) // one stalled partition must not fail the others
	defer cancel()
	offsets := make([]GroupOffsets, len(keys))
	var g errgroup.Group
	g.SetLimit(atOnce)
	mayRead := map[meta.TopicID]func() bool{}
	for i, k := range keys {
		// A group without a grant for one partition, such as a deleted group, has none for the whole topic.
		if mayRead[k.Topic] == nil {
			mayRead[k.Topic] = sync.OnceValue(func() bool {
				grant, err := s.askGrant(ctx, group, k)
				return err != nil || grant.ID != 0
			})
		}
		mayRead := mayRead[k.Topic]
		g.Go(func() error {
			if st, ok := s.unwrittenOffsets(ctx, group, k, mayRead); ok {
				offsets[i] = st
			} else if l, err := s.lead(k); err != nil {
				offsets[i] = failedOffsets(err)
			} else {
				offsets[i] = l.offsets(ctx, group)
			}
			return nil
		})
	}
	var answer []byte
	err = g.Wait()
	for _, st := range offsets {
		answer = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(answer, st.Start), st.Lag), int64(st.Epoch))
	}
	return answer, err
}

// unwrittenOffsets answers for a replica that was never written, and so has no ledger, without loading it. It returns
// false if the replica must answer, as it must to store an explicit start offset.
func (s *Service) unwrittenOffsets(
	ctx context.Context, group string, key meta.PartitionKey, mayRead func() bool,
) (GroupOffsets, bool) {
	if t := s.node.Image().TopicByID(key.Topic); t == nil || t.HasLedger() {
		return GroupOffsets{}, false
	}
	if !s.node.LeadsUnwritten(key.Topic, key.Partition, -1) {
		return failedOffsets(ErrNotLeader), s.node.Unwritten(key.Topic, key.Partition)
	}

	if mayRead() {
		grant, err := s.askGrant(ctx, group, key)
		if err != nil {
			return failedOffsets(err), true
		}
		if grant.ID != 0 && grant.Start >= 0 {
			return GroupOffsets{}, false
		}
	}

	st := GroupOffsets{Start: -1, Lag: -1, Epoch: partition.UnwrittenEpoch}
	if s.node.ConfirmUnwritten(ctx, []meta.PartitionKey{key})[0] != nil {
		st = failedOffsets(ErrNotLeader)
	}
	return st, s.node.Unwritten(key.Topic, key.Partition)
}

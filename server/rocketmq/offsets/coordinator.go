package offsets

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
)

// attemptTime limits one request. The next attempt may go to another coordinator.
const attemptTime = 5 * time.Second

var (
	errKafkaGroup = errors.New("a group of Kafka clients has the same name, and has members")
	// errNoRoom is the reason of POLICY_VIOLATION, which a coordinator sends without one.
	errNoRoom   = fmt.Errorf("the group's coordinator has its maximum of groups, or %w", memory.ErrShort)
	errNoAnswer = errors.New("the coordinator's response lacks the partition")
)

// commit sends offsets to the group's coordinator.
func (s *Store) commit(name string, offsets map[meta.PartitionKey]int64) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Version = 10 // names topics by their IDs, so an offset never reaches a new topic of the same name
	request.Group, request.Generation = name, -1
	index := map[meta.TopicID]int{}
	for key, offset := range offsets {
		i, known := index[key.Topic]
		if !known {
			i = len(request.Topics)
			index[key.Topic] = i
			request.Topics = append(request.Topics, kmsg.OffsetCommitRequestTopic{TopicID: key.Topic})
		}
		request.Topics[i].Partitions = append(request.Topics[i].Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: key.Partition, Offset: offset, LeaderEpoch: -1})
	}
	ctx, cancel := context.WithTimeout(s.ctx, commitTime)
	defer cancel()
	err := s.repeat(ctx, name, request, func(response kmsg.Response) error {
		for _, t := range response.(*kmsg.OffsetCommitResponse).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 && p.ErrorCode != kerr.UnknownTopicID.Code { // a deleted topic needs no offset
					return kerr.ErrorForCode(p.ErrorCode)
				}
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, kerr.UnknownMemberID):
		return errKafkaGroup
	case errors.Is(err, kerr.PolicyViolation):
		return errNoRoom
	}
	return err
}

// fetch returns a committed offset, or -1.
func (s *Store) fetch(ctx context.Context, name string, t *meta.Topic, partition int32) (offset int64, err error) {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Version, request.Group = 7, name
	request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.Name, Partitions: []int32{partition}}}
	err = s.repeat(ctx, name, request, func(response kmsg.Response) error {
		fetched := response.(*kmsg.OffsetFetchResponse)
		if fetched.ErrorCode != 0 {
			return kerr.ErrorForCode(fetched.ErrorCode)
		}
		if len(fetched.Topics) != 1 || len(fetched.Topics[0].Partitions) != 1 {
			return errNoAnswer
		}
		p := &fetched.Topics[0].Partitions[0]
		offset = p.Offset
		return kerr.ErrorForCode(p.ErrorCode)
	})
	return offset, err
}

// repeat sends a request until read accepts the response, the coordinator refuses it for good, or ctx ends.
func (s *Store) repeat(ctx context.Context, name string, request kmsg.Request, read func(kmsg.Response) error) error {
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}); ; {
		attempt, cancel := context.WithTimeout(ctx, attemptTime)
		response, err := s.Ask(attempt, name, request)
		cancel()
		if err == nil {
			err = read(response)
		}
		refused, isKafka := errors.AsType[*kerr.Error](err)
		if err == nil || (isKafka && !refused.Retriable) || pause.Wait(ctx) != nil {
			return err
		}
	}
}

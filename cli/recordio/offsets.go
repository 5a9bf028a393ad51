package recordio

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// The timestamps that stand for the ends of a partition in a ListOffsets request.
const (
	logEnd   = -1
	logStart = -2
)

// StartOffsets lists the first offset of each given partition. After an error, the result is partial.
func StartOffsets(ctx context.Context, cl *kgo.Client, parts kadm.TopicsSet) (kadm.ListedOffsets, error) {
	return listOffsets(ctx, cl, parts, logStart, false)
}

// listOffsets asks only for the given partitions. kadm asks for whole topics, and so depends on the leaders of
// partitions that are not read. The offset is -1 if a partition has no record at or after the time.
func listOffsets(
	ctx context.Context, cl *kgo.Client, parts kadm.TopicsSet, millis int64, committed bool,
) (kadm.ListedOffsets, error) {
	req, listed := kmsg.NewPtrListOffsetsRequest(), kadm.ListedOffsets{}
	if len(parts) == 0 {
		return listed, nil
	}
	if committed {
		req.IsolationLevel = 1
	}
	for topic, ids := range parts {
		rt := kmsg.NewListOffsetsRequestTopic()
		rt.Topic, listed[topic] = topic, map[int32]kadm.ListedOffset{}
		for id := range ids {
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Partition, rp.Timestamp = id, millis
			rt.Partitions = append(rt.Partitions, rp)
			listed[topic][id] = kadm.ListedOffset{Topic: topic, Partition: id, Offset: -1, Err: kerr.LeaderNotAvailable}
		}
		req.Topics = append(req.Topics, rt)
	}
	failed := &kadm.ShardErrors{Name: "ListOffsets"}
	for _, shard := range cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failed.Errs = append(failed.Errs, kadm.ShardError{Req: shard.Req, Err: shard.Err, Broker: shard.Meta})
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if o, asked := listed.Lookup(t.Topic, p.Partition); asked {
					o.Offset, o.Err = p.Offset, kerr.ErrorForCode(p.ErrorCode)
					listed[t.Topic][p.Partition] = o
				}
			}
		}
	}
	if len(failed.Errs) > 0 {
		return listed, failed
	}
	return listed, nil
}

// CheckOffsets returns the listed offsets, or an error if the listing failed for any partition.
func CheckOffsets(offsets kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	if parts, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		for _, p := range parts.Errs {
			if errors.Is(p.Err, kerr.LeaderNotAvailable) {
				return nil, operations.Reworded("a partition has no leader; see balsa partition list --unhealthy "+
					"(LEADER_NOT_AVAILABLE)", p.Err)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	for topic, parts := range offsets {
		for p, o := range parts {
			if o.Err == nil {
				continue
			}
			name := topic
			if p >= 0 {
				name = base.TopicPartition{Topic: topic, Partition: p}.String()
			}
			return nil, operations.BrokerError(name, o.Err, "")
		}
	}
	return offsets, nil
}

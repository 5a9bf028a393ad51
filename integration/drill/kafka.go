package drill

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// kafkaClient sends one request at a time. It belongs to one goroutine.
type kafkaClient struct {
	cluster Cluster
	rng     *rand.Rand
	conns   map[int32]net.Conn
	routes  map[route]int32 // the brokers that have last served each route
}

// route identifies the broker for a request: the leader of a partition, a coordinator, or any broker.
type route struct {
	kind      routeKind
	name      string
	partition int32
}

type routeKind int8

// The first two values are the key types of FindCoordinator.
const (
	toGroup routeKind = iota
	toTransaction
	toLeader
	toAny
)

func (d *Drill) kafka(c Cluster, client int) *kafkaClient {
	return &kafkaClient{cluster: c, rng: d.random(client), conns: map[int32]net.Conn{}, routes: map[route]int32{}}
}

func (k *kafkaClient) close() {
	for _, conn := range k.conns {
		_ = conn.Close()
	}
}

// call sends a request along a route. It repeats the request after a network error or a retriable error code, which
// the function code extracts from the response.
func call[R kmsg.Response](
	ctx context.Context, k *kafkaClient, to route, req kmsg.Request, code func(R) int16,
) (R, error) {
	var resp R
	var refused error
	err := until(ctx, func() error {
		broker, err := k.find(ctx, to)
		if err != nil {
			return err
		}
		delete(k.routes, to)
		answer, err := k.send(ctx, broker, req)
		if err != nil {
			return err
		}
		resp = answer.(R)
		err = kerr.ErrorForCode(code(resp))
		if kerr.IsRetriable(err) || errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
		k.routes[to], refused = broker, err
		return nil
	})
	if err := errors.Join(err, refused); err != nil {
		return resp, fmt.Errorf("%s for %s: %w", kmsg.NameForKey(req.Key()), to.name, err)
	}
	return resp, nil
}

// find returns the broker for a route. It asks a random broker unless it knows the route.
func (k *kafkaClient) find(ctx context.Context, to route) (int32, error) {
	if broker, known := k.routes[to]; known {
		return broker, nil
	}
	asked := 1 + k.rng.Int32N(int32(k.cluster.Brokers))
	switch to.kind {
	case toAny:
		return asked, nil
	case toLeader:
		req := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &to.name}}}
		resp, err := k.send(ctx, asked, req)
		if err != nil {
			return 0, err
		}
		for _, p := range resp.(*kmsg.MetadataResponse).Topics[0].Partitions {
			if p.Partition == to.partition && p.Leader > 0 {
				return p.Leader, nil
			}
		}
		return 0, fmt.Errorf("broker %d knows no leader of partition %d", asked, to.partition)
	default:
		req := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: to.name, CoordinatorType: int8(to.kind)}
		resp, err := k.send(ctx, asked, req)
		if err != nil {
			return 0, err
		}
		found := resp.(*kmsg.FindCoordinatorResponse)
		return found.NodeID, kerr.ErrorForCode(found.ErrorCode)
	}
}

// send sends a request to a broker once, and returns the response. The request's version must be a flexible one.
func (k *kafkaClient) send(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	conn := k.conns[broker]
	delete(k.conns, broker)
	if conn == nil {
		var err error
		if conn, err = k.cluster.Dial(ctx, broker); err != nil {
			return nil, err
		}
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	resp, err := exchange(conn, req)
	if stop() && err == nil {
		k.conns[broker] = conn
	} else {
		_ = conn.Close()
	}
	return resp, err
}

func exchange(conn net.Conn, req kmsg.Request) (kmsg.Response, error) {
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var header [9]byte // the length, the correlation ID, and no tagged fields
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-5)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(body)
}

func (k *kafkaClient) createTopic(ctx context.Context, name string, count int32, configs map[string]string) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: count, ReplicationFactor: 3}
	for key, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 15_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	_, err := call(ctx, k, route{kind: toAny, name: name}, req, func(r *kmsg.CreateTopicsResponse) int16 {
		switch code := r.Topics[0].ErrorCode; code {
		case kerr.TopicAlreadyExists.Code: // An earlier attempt has succeeded.
			return 0
		case kerr.InvalidReplicationFactor.Code: // A broker is not yet known to be alive.
			return kerr.RequestTimedOut.Code
		default:
			return code
		}
	})
	return err
}

// produce appends one record, and returns its offset. The batch has the producer's identity, if there is one.
func (k *kafkaClient) produce(
	ctx context.Context, to route, req kmsg.ProduceRequest, b record.Builder, value string,
) (int64, error) {
	b.Add(time.Now().UnixMilli(), nil, []byte(value))
	req.Acks, req.TimeoutMillis = -1, 10_000
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: to.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.partition, Records: b.Build()}},
	}}
	resp, err := call(ctx, k, to, &req,
		func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return 0, err
	}
	return resp.Topics[0].Partitions[0].BaseOffset, nil
}

// readCommitted returns the committed records of a partition from offset 0, and the partition's end offset. It waits
// until every transaction in the partition has ended.
func (k *kafkaClient) readCommitted(
	ctx context.Context, topic string, partition int32,
) (values []string, next int64, err error) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.PartitionMaxBytes = partition, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = 12, -1, 1, 1, 500
	stuck := errors.New("no response")
	for {
		wanted.FetchOffset = next
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		resp, err := call(ctx, k, route{toLeader, topic, partition}, req, func(r *kmsg.FetchResponse) int16 {
			if r.ErrorCode != 0 {
				return r.ErrorCode
			}
			return r.Topics[0].Partitions[0].ErrorCode
		})
		if err != nil {
			return nil, 0, fmt.Errorf("read %s/%d at offset %d: %w: %w", topic, partition, next, stuck, err)
		}
		got := &resp.Topics[0].Partitions[0]
		options := kgo.ProcessFetchPartitionOpts{Offset: next, IsolationLevel: kgo.ReadCommitted()}
		var fetched kgo.FetchPartition
		if fetched, next = kgo.ProcessFetchPartition(options, got, kgo.DefaultDecompressor(), nil); fetched.Err != nil {
			return nil, 0, fmt.Errorf("read %s/%d: %w", topic, partition, fetched.Err)
		}
		for _, r := range fetched.Records {
			values = append(values, string(r.Value))
		}
		if next >= got.HighWatermark {
			return values, next, nil
		}
		stuck = fmt.Errorf("the last stable offset is %d, and the log ends at %d",
			got.LastStableOffset, got.HighWatermark)
	}
}

// committedOffset returns a group's offset for partition 0 of a topic, or 0 if it has none. It waits for transactions
// that have a pending offset.
func (k *kafkaClient) committedOffset(ctx context.Context, group, topic string) (int64, error) {
	req := &kmsg.OffsetFetchRequest{
		Version: 7, Group: group, RequireStable: true,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}},
	}
	resp, err := call(ctx, k, route{kind: toGroup, name: group}, req, func(r *kmsg.OffsetFetchResponse) int16 {
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	})
	if err != nil {
		return 0, err
	}
	return max(resp.Topics[0].Partitions[0].Offset, 0), nil
}

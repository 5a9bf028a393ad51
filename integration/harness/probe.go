package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// ProbeWrite returns when a partition has acknowledged a record. It measures the cluster without a client's timeouts:
// it asks the broker via for the leader ten times a second, and writes to a new leader without waiting for the response
// of the old one. It may store several records.
func (c *Cluster) ProbeWrite(ctx context.Context, via *Node, topic string, partition int32) error {
	cl, err := c.Client(kgo.SeedBrokers(via.KafkaAddr))
	if err != nil {
		return err
	}
	defer cl.Close()
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, finish := context.WithCancelCause(ctx)
	defer finish(nil)
	errWritten := errors.New("written")
	var waiting, lastErrors sync.Map // by broker
	err = Until(ctx, 100*time.Millisecond, fmt.Sprintf("write to %s/%d", topic, partition), func() error {
		leader, id, err := askLeader(ctx, cl.SeedBrokers()[0], topic, partition)
		if err != nil {
			return err
		}
		if _, busy := waiting.LoadOrStore(leader, true); !busy {
			writers.Go(func() {
				defer waiting.Delete(leader)
				if err := c.writeOnce(ctx, leader, topic, id, partition); err != nil {
					lastErrors.Store(leader, err)
				} else {
					finish(errWritten)
				}
			})
		}
		last, _ := lastErrors.Load(leader)
		return fmt.Errorf("broker %d names the leader %d, whose last error is %v", via.ID, leader, last)
	})
	if errors.Is(context.Cause(ctx), errWritten) {
		return nil
	}
	return err
}

func askLeader(ctx context.Context, b *kgo.Broker, topic string, partition int32) (leader int32, id [16]byte, _ error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &topic}}, false
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return -1, id, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.Partition == partition && p.Leader >= 0 {
				return p.Leader, t.TopicID, nil
			}
		}
	}
	return -1, id, errors.New("there is no leader")
}

// writeOnce sends one record to one broker, on a connection of its own.
func (c *Cluster) writeOnce(ctx context.Context, broker int32, topic string, id [16]byte, partition int32) error {
	cl, err := c.Client(kgo.SeedBrokers(c.Node(broker).KafkaAddr), kgo.ProduceRequestTimeout(time.Minute))
	if err != nil {
		return err
	}
	defer cl.Close()
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte("probe"))
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(time.Minute.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: id,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: b.Build()}},
	}}
	resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("unexpected response %+v", resp)
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

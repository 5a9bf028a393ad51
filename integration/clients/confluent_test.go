//go:build cgo

package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func init() { txnLibraries["confluent"] = newConfluentTxn }

type confluentTxn struct {
	p   *kafka.Producer
	ctx context.Context
}

func newConfluentTxn(t *testing.T, id string) (txnProducer, error) {
	p, err := kafka.NewProducer(&kafka.ConfigMap{
		"bootstrap.servers": strings.Join(brokers(t), ","), "transactional.id": id, "transaction.timeout.ms": 30_000, "linger.ms": 0,
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := p.InitTransactions(ctx); err != nil {
		p.Close()
		return nil, err
	}
	return &confluentTxn{p, t.Context()}, nil
}

func (c *confluentTxn) begin() error { return c.p.BeginTransaction() }

func (c *confluentTxn) produce(topic string, partition int32, value string) error {
	done := make(chan kafka.Event, 1)
	err := c.p.Produce(&kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &topic, Partition: partition}, Value: []byte(value)}, done)
	if err != nil {
		return err
	}
	return (<-done).(*kafka.Message).TopicPartition.Error
}

func (c *confluentTxn) offsets(topic string, partition int32, next int64, group string) error {
	ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
	defer cancel()
	meta, err := kafka.NewTestConsumerGroupMetadata(group)
	if err != nil {
		return err
	}
	return c.p.SendOffsetsToTransaction(ctx, []kafka.TopicPartition{{Topic: &topic, Partition: partition, Offset: kafka.Offset(next)}}, meta)
}

func (c *confluentTxn) end(commit bool) error {
	ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
	defer cancel()
	if commit {
		return c.p.CommitTransaction(ctx)
	}
	return c.p.AbortTransaction(ctx)
}

func (c *confluentTxn) close() { c.p.Close() }

// TestProducerOfARecreatedTopic has librdkafka's idempotent producer go on, with many requests in flight, when its topic was
// deleted and made again. It takes OUT_OF_ORDER_SEQUENCE_NUMBER for the first of them as its end.
func TestProducerOfARecreatedTopic(t *testing.T) {
	t.Parallel()
	name := topic(t, 1)
	p, err := kafka.NewProducer(&kafka.ConfigMap{
		"bootstrap.servers": strings.Join(brokers(t), ","), "enable.idempotence": true, "linger.ms": 0, "batch.num.messages": 10,
	})
	testkit.Must(t, err)
	defer p.Close()
	for _, prefix := range []string{"a", "b", "c"} {
		if prefix != "a" {
			recreate(t, name, 1)
		}
		const n = 500
		var want []string
		stored := make(chan kafka.Event, n)
		for i := range n {
			want = append(want, fmt.Sprint(prefix, i))
			testkit.Must(t, p.Produce(&kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &name, Partition: 0}, Value: []byte(want[i])}, stored))
		}
		for range n {
			testkit.Must(t, (<-stored).(*kafka.Message).TopicPartition.Error)
		}
		if got := values(t, name, kgo.ReadUncommitted()); !slices.Equal(got, want) {
			t.Fatalf("%d records, wanted %d in order: %q", len(got), n, got)
		}
	}
}

// TestAdminConfluent runs the group calls of librdkafka's admin client.
func TestAdminConfluent(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"range", "consumer-uniform"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			name, group := topic(t, 4), unique(t)
			a, err := kafka.NewAdminClient(&kafka.ConfigMap{"bootstrap.servers": strings.Join(brokers(t), ",")})
			testkit.Must(t, err)
			defer a.Close()
			m := (&ledger{}).join(t, "member", memberOptions{Library: "confluent", Brokers: brokers(t), Group: group, Topic: name, Protocol: protocol})
			fill(t, name, 4, 0, 40)
			eventually(t, "all is committed", func() (bool, string) {
				sum := int64(0)
				for _, at := range committed(t, group, name) {
					sum += at
				}
				return sum == 40, ""
			})
			ctx := deadline(t, 60*time.Second)
			eventually(t, "the group is stable", func() (bool, string) {
				groups, err := admin(t).ListGroups(ctx)
				testkit.Must(t, err)
				return groups[group].State == "Stable", groups[group].State
			})

			list, err := a.ListConsumerGroups(ctx)
			testkit.Must(t, err)
			if len(list.Errors) > 0 {
				t.Error(list.Errors)
			}
			found := false
			for _, g := range list.Valid {
				if g.GroupID == group {
					found = true
					if g.State != kafka.ConsumerGroupStateStable || g.IsSimpleConsumerGroup {
						t.Errorf("listed as %+v", g)
					}
					wantType := kafka.ConsumerGroupTypeClassic
					if protocol == "consumer-uniform" {
						wantType = kafka.ConsumerGroupTypeConsumer
					}
					if g.Type != wantType {
						t.Errorf("type %v, want %v", g.Type, wantType)
					}
				}
			}
			if !found {
				t.Error("the group is not listed")
			}

			desc, err := a.DescribeConsumerGroups(ctx, []string{group})
			testkit.Must(t, err)
			d := desc.ConsumerGroupDescriptions[0]
			if d.Error.Code() != kafka.ErrNoError || d.State != kafka.ConsumerGroupStateStable || len(d.Members) != 1 || len(d.Members[0].Assignment.TopicPartitions) != 4 {
				t.Errorf("described as %+v", d)
			}

			// A live group is not deleted, nor are its offsets altered.
			del, err := a.DeleteConsumerGroups(ctx, []string{group})
			testkit.Must(t, err)
			if got := del.ConsumerGroupResults[0].Error.Code(); got != kafka.ErrNonEmptyGroup {
				t.Errorf("delete of a live group: %v", got)
			}
			alter := func() kafka.ErrorCode {
				res, err := a.AlterConsumerGroupOffsets(ctx, []kafka.ConsumerGroupTopicPartitions{
					{Group: group, Partitions: []kafka.TopicPartition{{Topic: &name, Partition: 0, Offset: 3}}},
				})
				testkit.Must(t, err)
				if e := res.ConsumerGroupsTopicPartitions[0].Partitions[0].Error; e != nil {
					return e.(kafka.Error).Code() //nolint:errorlint // it is one
				}
				return kafka.ErrNoError
			}
			if got := alter(); got != kafka.ErrUnknownMemberID {
				t.Errorf("alter offsets of a live group: %v", got)
			}
			m.leave(t)
			eventually(t, "offsets of an empty group are altered", func() (bool, string) {
				got := alter()
				return got == kafka.ErrNoError, got.String()
			})
			offsets, err := a.ListConsumerGroupOffsets(ctx, []kafka.ConsumerGroupTopicPartitions{
				{Group: group, Partitions: []kafka.TopicPartition{{Topic: &name, Partition: 0}, {Topic: &name, Partition: 1}}},
			})
			testkit.Must(t, err)
			if p := offsets.ConsumerGroupsTopicPartitions[0].Partitions; p[0].Offset != 3 || p[1].Offset != 10 {
				t.Errorf("offsets %v", p)
			}
			del, err = a.DeleteConsumerGroups(ctx, []string{group, group + "-none"})
			testkit.Must(t, err)
			for _, r := range del.ConsumerGroupResults {
				want := kafka.ErrNoError
				if r.Group != group {
					want = kafka.ErrGroupIDNotFound
				}
				if r.Error.Code() != want {
					t.Errorf("delete %s: %v, want %v", r.Group, r.Error, want)
				}
			}
			if got := committed(t, group, name); len(got) != 0 {
				t.Errorf("a deleted group has offsets %v", got)
			}
		})
	}
}

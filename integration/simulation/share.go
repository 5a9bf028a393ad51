//go:build linux

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/protocol/record"
)

// The types of acknowledgements in a share group.
const (
	shareAccept  int8 = 1
	shareRelease int8 = 2
)

// NewShareLoad returns a load of Kafka producers and share groups. Two members compete for each partition.
func (c *Cluster) NewShareLoad(ctx context.Context) (*GroupLoad, error) {
	l, err := c.newGroupLoad(ctx)
	if err != nil {
		return nil, err
	}
	partitions := int32(len(l.topic.Partitions))
	for part := range partitions {
		l.producers = append(l.producers, &kafkaProducer{clientConn: l.toLeader(part), l: l, part: part})
	}
	// A record is dropped at the delivery limit, which the faults alone must not reach.
	settings := map[string]*string{"share.auto.offset.reset": new("earliest"), "share.delivery.count.limit": new("10")}
	for _, group := range []string{workers, auditors} {
		if err := c.any().Admin.AlterConfigs(ctx, admin.ResourceGroup, group, settings, false); err != nil {
			return nil, err
		}
		for i := range 2 * partitions {
			l.consumers[group] = append(l.consumers[group], &shareMember{
				l: l, group: group, id: fmt.Sprint("member-", i), part: i / 2,
				leader: l.toLeader(i / 2), coordinator: l.toCoordinator(group),
			})
		}
	}
	return l, nil
}

func (l *GroupLoad) toLeader(part int32) *clientConn {
	return &clientConn{host: l.host, find: func() (string, error) {
		leader, _, _, _ := l.c.leader(l.topic.ID, part)
		if leader == nil {
			return "", errors.New("no leader is known")
		}
		return leader.kafkaAddress(), nil
	}}
}

func (l *GroupLoad) toCoordinator(group string) *clientConn {
	return &clientConn{host: l.host, find: func() (string, error) {
		id, err := request(l.c, func(ctx context.Context, p *Process) (int32, error) {
			ctx, cancel := context.WithTimeout(ctx, findLimit)
			defer cancel()
			return p.Groups.Find(ctx, group)
		})
		if err != nil {
			return "", err
		}
		return l.c.Brokers[id-1].kafkaAddress(), nil
	}}
}

// kafkaProducer writes single records to one partition with acks=all.
type kafkaProducer struct {
	*clientConn
	l    *GroupLoad
	part int32
}

func (p *kafkaProducer) step() error {
	return p.l.history.send(func(body []byte) error {
		var batch record.Builder
		batch.Add(time.Now().UnixMilli(), nil, body)
		response, err := askKafka[*kmsg.ProduceResponse](p.clientConn, &kmsg.ProduceRequest{
			Version: 9, Acks: -1, TimeoutMillis: int32(appendLimit.Milliseconds()),
			Topics: []kmsg.ProduceRequestTopic{{
				Topic:      p.l.topic.Name,
				Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.part, Records: batch.Build()}},
			}},
		})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	})
}

// shareMember is a member of a share group that fetches from one partition. A fetch must not acquire a record whose
// acceptance was confirmed before the fetch was sent.
type shareMember struct {
	l                   *GroupLoad
	group, id           string
	part                int32
	leader, coordinator *clientConn

	memberEpoch, sessionEpoch int32
	nextHeartbeat             time.Time
}

// shareDelivery is a record that a member has acquired.
type shareDelivery struct {
	receipt
	offset int64
	count  int16
}

func (m *shareMember) close() {
	m.leader.close()
	m.coordinator.close()
	m.sessionEpoch = 0
}

func (m *shareMember) step() error {
	m.heartbeat()
	asked := time.Now()
	deliveries, err := m.fetch()
	if err != nil || len(deliveries) == 0 {
		return err
	}
	var accepted []receipt
	acks := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: m.part}
	for _, d := range deliveries {
		if m.l.history.settledBefore(d.receipt, asked) {
			m.l.violation("undone: the %s have accepted %q (partition %d, offset %d), and receive it again",
				m.group, d.body, m.part, d.offset)
		}
		outcome := shareRelease
		if d.count > 1 || !m.l.failsToProcess(m.group) {
			outcome, accepted = shareAccept, append(accepted, d.receipt)
			m.l.history.process(d.receipt, d.count > 1)
		}
		acks.AcknowledgementBatches = append(acks.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: d.offset, LastOffset: d.offset, AcknowledgeTypes: []int8{outcome},
			})
	}
	time.Sleep(m.l.c.between(0, groupPace)) // Most faults should begin while some records are locked.
	if err := m.acknowledge(acks); err != nil {
		return err
	}
	m.l.history.settle(accepted)
	return nil
}

// heartbeat sends a heartbeat if one is due. After a failure the member joins again, but keeps its share session.
func (m *shareMember) heartbeat() {
	if time.Now().Before(m.nextHeartbeat) {
		return
	}
	response, err := askKafka[*kmsg.ShareGroupHeartbeatResponse](m.coordinator, &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: m.group, MemberID: m.id, MemberEpoch: m.memberEpoch,
		SubscribedTopicNames: []string{m.l.topic.Name},
	})
	m.memberEpoch, m.nextHeartbeat = response.MemberEpoch, time.Now().Add(5*time.Second)
	if err != nil || response.ErrorCode != 0 {
		m.coordinator.close()
		m.memberEpoch = 0
	}
}

func (m *shareMember) fetch() ([]shareDelivery, error) {
	response, err := askKafka[*kmsg.ShareFetchResponse](m.leader, &kmsg.ShareFetchRequest{
		Version: 1, GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessionEpoch,
		MaxWaitMillis: int32(pollWait.Milliseconds()), MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 32, BatchSize: 32,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID: m.l.topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: m.part}},
		}},
	})
	m.sessionEpoch++
	if err := cmp.Or(err, kerr.ErrorForCode(response.ErrorCode)); err != nil || len(response.Topics) == 0 {
		return nil, err
	}
	p := response.Topics[0].Partitions[0]
	bodies, err := valuesByOffset(p.Records)
	if err != nil {
		m.l.violation("corrupt: a response for partition %d: %v", m.part, err)
		return nil, err
	}
	var deliveries []shareDelivery
	for _, acquired := range p.AcquiredRecords {
		for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
			r := receipt{m.group, bodies[offset]}
			deliveries = append(deliveries, shareDelivery{r, offset, acquired.DeliveryCount})
		}
	}
	return deliveries, kerr.ErrorForCode(p.ErrorCode)
}

func (m *shareMember) acknowledge(acks kmsg.ShareAcknowledgeRequestTopicPartition) error {
	response, err := askKafka[*kmsg.ShareAcknowledgeResponse](m.leader, &kmsg.ShareAcknowledgeRequest{
		Version: 1, GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessionEpoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: m.l.topic.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{acks},
		}},
	})
	m.sessionEpoch++
	if err := cmp.Or(err, kerr.ErrorForCode(response.ErrorCode)); err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

func valuesByOffset(batches []byte) (map[int64]string, error) {
	values := map[int64]string{}
	for len(batches) > 0 {
		batch, err := record.Check(batches)
		if err != nil {
			return nil, err
		}
		err = record.ForEach(batch, record.Limits{}, func(r *record.Record) bool {
			values[r.Offset] = string(r.Value)
			return true
		})
		if err != nil {
			return nil, err
		}
		batches = batches[len(batch):]
	}
	return values, nil
}

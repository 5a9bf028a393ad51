//go:build linux

package simulation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/protocol/record"
)

var anyErrorCode = regexp.MustCompile(`ErrorCode":[^0]`)

// askAll sends a request to the brokers in turn, until one responds without any error code.
func (u *tenant) askAll(request kmsg.Request) (response kmsg.Response) {
	u.t.Helper()
	u.must(u.wait(time.Minute, func() (err error) {
		var refusals []byte
		for _, conn := range u.kafka {
			response, err = askKafka[kmsg.Response](conn, request)
			u.must(err)
			text, err := json.Marshal(response)
			if !anyErrorCode.Match(text) {
				return err
			}
			refusals = append(refusals, text...)
		}
		return fmt.Errorf("%T: %s", request, refusals)
	}))
	return response
}

func (u *tenant) newTopic(name string) [16]byte {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: int16(len(u.Brokers))}
	request := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	return u.askAll(request).(*kmsg.CreateTopicsResponse).Topics[0].TopicID
}

func (u *tenant) deleteTopic(name string) {
	u.askAll(&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 5000, TopicNames: []string{name}})
}

func produceRequest(topic string, transactionalID *string, batch record.Builder) kmsg.Request {
	batch.Add(time.Now().UnixMilli(), nil, []byte("value"))
	return &kmsg.ProduceRequest{
		Version: 12, Acks: -1, TimeoutMillis: 5000, TransactionID: transactionalID,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}},
		}},
	}
}

func (u *tenant) produce(topic string) { u.askAll(produceRequest(topic, nil, record.Builder{})) }

func (u *tenant) findCoordinator(key string, kind int8) {
	u.askAll(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: key, CoordinatorType: kind})
}

func (u *tenant) commit(group, topic string) {
	u.askAll(&kmsg.OffsetCommitRequest{
		Version: 8, Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}},
		}},
	})
}

func (u *tenant) deleteGroup(name string) {
	u.askAll(&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{name}})
}

// topic deletes a topic that a fetch session, a consumer group and a share group have read. The groups remain.
func (u *tenant) topic(name string) {
	id := u.newTopic(name)
	u.produce(name)
	from := kmsg.NewFetchRequestTopicPartition()
	from.PartitionMaxBytes = 1024
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.SessionEpoch = 12, 0
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	for _, b := range u.Brokers { // The session outlives its connection.
		conn := u.connect(b.kafkaAddress())
		_, err := askKafka[kmsg.Response](conn, fetch)
		conn.close()
		u.must(err)
	}
	u.askAll(fetch)
	u.commit(u.ownTopic, name)
	u.share("sharing-"+u.ownTopic, name, name, id)
	u.maybeIdle()
	u.deleteTopic(name)
}

// tieredTopic deletes a tiered topic with a closed segment.
func (u *tenant) tieredTopic(name string) {
	u.newTopic(name)
	settings := map[string]*string{
		"remote.storage.enable": new("true"), "local.retention.bytes": new("1"), "segment.ms": new("100"),
	}
	u.must(nodeOf(u.broker).Admin.AlterConfigs(u.t.Context(), admin.ResourceTopic, name, settings, false))
	u.produce(name)
	time.Sleep(time.Second)
	u.produce(name)
	u.maybeIdle()
	u.deleteTopic(name)
}

func (u *tenant) classicGroup(name string) {
	u.findCoordinator(name, 0)
	subscription := (&kmsg.ConsumerMemberMetadata{Topics: []string{u.ownTopic}}).AppendTo(nil)
	joined := u.askAll(&kmsg.JoinGroupRequest{
		Version: 7, Group: name, InstanceID: &name, SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: 1_800_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription}},
	}).(*kmsg.JoinGroupResponse)
	u.askAll(&kmsg.SyncGroupRequest{Version: 4, Group: name, Generation: joined.Generation, MemberID: joined.MemberID})
	members := []kmsg.LeaveGroupRequestMember{{InstanceID: &name}}
	u.askAll(&kmsg.LeaveGroupRequest{Version: 4, Group: name, Members: members})
	u.commit(name, u.ownTopic)
	u.maybeIdle()
	u.deleteGroup(name)
}

func (u *tenant) consumerGroup(name string) {
	heartbeat := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: name, MemberID: name, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicRegex: new(u.ownTopic + "|" + name), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	u.askAll(heartbeat)
	heartbeat.MemberEpoch = -1
	u.askAll(heartbeat)
	u.commit(name, u.ownTopic)
	u.deleteGroup(name)
}

// share joins a share group, fetches once, and leaves.
func (u *tenant) share(group, member, topic string, id [16]byte) {
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: group, MemberID: member, SubscribedTopicNames: []string{topic},
	}
	u.askAll(heartbeat)
	u.askAll(&kmsg.ShareFetchRequest{
		Version: 1, GroupID: &group, MemberID: &member, MaxWaitMillis: 100, MinBytes: 1, MaxBytes: 1024, MaxRecords: 1,
		BatchSize: 1,
		Topics:    []kmsg.ShareFetchRequestTopic{{TopicID: id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	})
	for _, conn := range u.kafka {
		end := &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: &group, MemberID: &member, ShareSessionEpoch: -1}
		_, err := askKafka[kmsg.Response](conn, end)
		u.must(err)
	}
	heartbeat.MemberEpoch = -1
	u.askAll(heartbeat)
}

func (u *tenant) shareGroup(name string) {
	setStart := func(value *string) {
		change := map[string]*string{"share.auto.offset.reset": value}
		u.must(nodeOf(u.broker).Admin.AlterConfigs(u.t.Context(), admin.ResourceGroup, name, change, false))
	}
	setStart(new("earliest"))
	u.share(name, name, u.ownTopic, u.ownTopicID)
	u.deleteGroup(name)
	setStart(nil)
}

// transactionalID commits one transaction. The ID and its producer are deleted when they expire.
func (u *tenant) transactionalID(name string) {
	u.findCoordinator(name, 1)
	p := u.askAll(&kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &name, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
	}).(*kmsg.InitProducerIDResponse)
	u.askAll(produceRequest(u.ownTopic, &name, record.Builder{
		Transactional: true, HasProducer: true, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
	}))
	u.askAll(&kmsg.EndTxnRequest{
		Version: 5, TransactionalID: name, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true,
	})
}

// quota limits a client ID, which then produces on a connection of its own.
func (u *tenant) quota(name string) {
	alter := func(remove bool) {
		u.askAll(&kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &name}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6, Remove: remove}},
		}}})
	}
	alter(false)
	conn, format := u.connect(u.broker.kafkaAddress()), kmsg.NewRequestFormatter(kmsg.FormatterClientID(name))
	defer conn.close()
	hello := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: name, ClientSoftwareVersion: "1"}
	_, greeted := conn.exchange(format.AppendRequest(nil, hello, 1))
	_, produced := conn.exchange(format.AppendRequest(nil, produceRequest(u.ownTopic, nil, record.Builder{}), 2))
	u.must(cmp.Or(greeted, produced))
	alter(true)
}

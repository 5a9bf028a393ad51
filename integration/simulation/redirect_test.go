//go:build linux

package simulation

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

// patientClient is a connection of a Kafka client whose timeout is longer than any pause that the manual allows.
type patientClient struct {
	t    *testing.T
	conn net.Conn
}

func (w *ward) connect(b *Broker) patientClient {
	conn, err := w.net.Host("10.0.9.1").Dial(context.Background(), b.kafkaAddress())
	w.must(err)
	w.t.Cleanup(func() { conn.Close() })
	return patientClient{w.t, conn}
}

func (c patientClient) send(request kmsg.Request) {
	c.conn.SetDeadline(time.Now().Add(2 * time.Minute))
	c.conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1))
}

// ask sends a request, which must not have a flexible version. After a failure, the response is empty.
func (c patientClient) ask(request kmsg.Request) kmsg.Response {
	c.send(request)
	response := request.ResponseKind()
	var header struct{ Size, CorrelationID int32 }
	err := binary.Read(c.conn, binary.BigEndian, &header)
	if err == nil {
		body := make([]byte, header.Size-4)
		_, err = io.ReadFull(c.conn, body)
		err = errors.Join(err, response.ReadFrom(body))
	}
	if err != nil {
		c.t.Errorf("%T: %v", request, err)
	}
	return response
}

// expect sends a request, and checks the error code of its response.
func (c patientClient) expect(want int16, request kmsg.Request) {
	var got int16
	switch r := c.ask(request).(type) {
	case *kmsg.InitProducerIDResponse:
		got = r.ErrorCode
	case *kmsg.FindCoordinatorResponse:
		got = r.ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		got = r.ErrorCode
	case *kmsg.SyncGroupResponse:
		got = r.ErrorCode
	case *kmsg.CreateTopicsResponse:
		for _, topic := range r.Topics {
			got = topic.ErrorCode
		}
	case *kmsg.ProduceResponse:
		for _, topic := range r.Topics {
			got = topic.Partitions[0].ErrorCode
		}
	}
	if got != want {
		c.t.Errorf("%T: %s, want %s", request, protocol.ErrorName(got), protocol.ErrorName(want))
	}
}

func (c patientClient) expectClosed() {
	if _, err := c.conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		c.t.Errorf("the connection is not closed: %v", err)
	}
}

// coordinator returns the coordinator of the group (kind 0) or the transactional id (kind 1) "x".
func (w *ward) coordinator(kind int8) *Broker {
	c := w.connect(w.asked)
	request := &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: "x", CoordinatorType: kind}
	var found *kmsg.FindCoordinatorResponse
	w.must(w.wait(time.Minute, func() error {
		found = c.ask(request).(*kmsg.FindCoordinatorResponse)
		return kerr.ErrorForCode(found.ErrorCode)
	}))
	time.Sleep(time.Second) // The coordinator loads its state.
	return w.Brokers[found.NodeID-1]
}

// expectReleased hangs a broker's disk, and checks that a request, and a second one that waits for it, get an error.
func (w *ward) expectReleased(b *Broker, code int16, request kmsg.Request) {
	defer w.sicken(HungDisk, b)()
	w.within(sickPause, "the responses", func() {
		var wg sync.WaitGroup
		for range 2 {
			c := w.connect(b)
			wg.Go(func() { c.expect(code, request) })
		}
		wg.Wait()
	})
}

func TestRule24HungLeaderHoldsNoRequest(t *testing.T) {
	inWard(t, "transaction", 3, func(w *ward) {
		b := w.coordinator(1)
		start := &kmsg.InitProducerIDRequest{TransactionalID: new("x"), TransactionTimeoutMillis: 60_000}
		id := w.connect(b).ask(start).(*kmsg.InitProducerIDResponse)
		w.coordinator(0)
		w.expectReleased(b, protocol.NotCoordinator, &kmsg.AddOffsetsToTxnRequest{
			TransactionalID: "x", ProducerID: id.ProducerID, ProducerEpoch: id.ProducerEpoch, Group: "x",
		})
	})
	inWard(t, "group", 3, func(w *ward) {
		b := w.coordinator(0)
		member := w.connect(b).ask(&kmsg.JoinGroupRequest{
			Group: "x", SessionTimeoutMillis: 60_000, ProtocolType: "test",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}).(*kmsg.JoinGroupResponse)
		w.expectReleased(b, protocol.NotCoordinator, &kmsg.SyncGroupRequest{
			Group: "x", Generation: member.Generation, MemberID: member.MemberID,
		})
	})
	for _, name := range []string{"awake", "asleep"} {
		inWard(t, name, 3, func(w *ward) {
			n := nodeOf(w.asked)
			leader, _ := n.Leader(n.Image().Topic(name).ID, 0)
			var batch record.Builder
			batch.Add(time.Now().UnixMilli(), nil, []byte("x"))
			parts := []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}}
			request := &kmsg.ProduceRequest{
				Version: 7, Acks: -1, TimeoutMillis: 60_000,
				Topics: []kmsg.ProduceRequestTopic{{Topic: name, Partitions: parts}},
			}
			b := w.Brokers[leader.Node-1]
			defer w.sicken(HungDisk, b)()
			w.within(sickPause, "the responses", func() {
				c := w.connect(b)
				c.expect(protocol.RequestTimedOut, request) // the batch may still be stored
				c.expect(protocol.NotLeaderOrFollower, request)
			})
		})
	}
	inWard(t, "leader check", 3, func(w *ward) {
		leader, _ := nodeOf(w.asked).Leader(w.awake.ID, 0)
		p, err := w.replica(leader.Node, w.awake.ID, 0)
		w.must(err)
		defer w.sicken(HungDisk, w.Brokers[leader.Node-1])()
		w.attempt(w.awake, 0, time.Second)
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		w.within(sickPause, "the check", func() {
			if p.VerifyLeader(ctx) == nil {
				w.t.Error("the leader is confirmed")
			}
		})
	})
}

func TestRule24SickBrokerDoesNotWaitForTheController(t *testing.T) {
	create := func(name string) kmsg.Request {
		topics := []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}
		return &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: topics}
	}
	for _, kind := range []Kind{HungDisk, BlockedPort} {
		inWard(t, fmt.Sprint(kind), 3, func(w *ward) {
			sick, healthy, _ := w.roles()
			defer w.sicken(kind, sick)()
			w.within(sickPause, "an early request", func() {
				w.connect(sick).expect(protocol.NotController, create("early"))
			})
			time.Sleep(controllerPause)
			w.within(2*time.Second, "the later requests", func() {
				c := w.connect(sick)
				c.expect(protocol.CoordinatorLoadInProgress, &kmsg.InitProducerIDRequest{})
				c.expectClosed()

				c = w.connect(sick)
				c.expect(protocol.NotController, create("late"))
				c.expectClosed()

				c = w.connect(sick)
				c.send(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{
					{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "awake"},
				}})
				c.expectClosed()

				find := &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: "x", CoordinatorType: 1}
				w.connect(sick).expect(protocol.CoordinatorNotAvailable, find)
			})
			metadata := w.connect(sick).ask(&kmsg.MetadataRequest{Version: 1}).(*kmsg.MetadataResponse)
			if metadata.ControllerID == sick.ID {
				w.t.Error("the sick broker names itself as the controller")
			}
			w.connect(healthy).expect(0, create("late"))
		})
	}
}

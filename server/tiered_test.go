package server

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// tieredRecords is the number of records in the topic of the test below. Two of them fill a segment.
const tieredRecords = 9

// listOffset returns the answer of ListOffsets for partition 0 of the topic "t".
func listOffset(ctx context.Context, t *testing.T, cl *kgo.Client, timestamp int64) int64 {
	t.Helper()
	part := kmsg.NewListOffsetsRequestTopicPartition()
	part.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{part}}}
	resp, err := req.RequestWith(ctx, cl)
	testkit.Must(t, err)
	answer := resp.Topics[0].Partitions[0]
	testkit.Must(t, kerr.ErrorForCode(answer.ErrorCode))
	return answer.Offset
}

func tieredValue(offset int64) string { return fmt.Sprint(offset, strings.Repeat("x", 200<<10)) }

// readsInOrder calls next until it has returned all records of the topic.
func readsInOrder(t *testing.T, next func(offset int64) (values []string)) {
	t.Helper()
	for offset := int64(0); offset < tieredRecords; {
		for _, value := range next(offset) {
			if value != tieredValue(offset) {
				t.Fatalf("offset %d has the value %.10q", offset, value)
			}
			offset++
		}
	}
}

func TestEveryProtocolReadsTieredRecords(t *testing.T) {
	t.Parallel()
	nameServerPort, gatewayPort, err := harness.FreeRocketMQPorts()
	testkit.Must(t, err)
	store, gateway := t.TempDir(), fmt.Sprint("127.0.0.1:", gatewayPort)
	location := url.URL{Scheme: "file", Path: filepath.ToSlash(store)}
	ctx, address, _ := readyBroker(t, map[string]string{
		"balsa.remote.url": location.String(), "balsa.backup.interval.ms": "-1", "balsa.amqp.listen": "",
		"balsa.rocketmq.listen":       fmt.Sprint("127.0.0.1:", nameServerPort),
		"balsa.rocketmq.gateway.port": fmt.Sprint(gatewayPort),
	})
	cl := client(t, address, kgo.ProducerBatchCompression(kgo.NoCompression()))
	admin, written := kadm.NewClient(cl), time.Now().UnixMilli()

	// Each reader gets a topic of its own, so that it finds nothing in the cache.
	topics := []string{"t", "fetch", "share", "stream", "rocketmq", "damaged"}
	_, err = admin.CreateTopics(ctx, 1, 1, map[string]*string{
		"remote.storage.enable": new("true"), "segment.bytes": new("524288"), "local.retention.bytes": new("0"),
	}, topics...)
	testkit.Must(t, err)
	for _, topic := range topics {
		for offset := range int64(tieredRecords) {
			r := &kgo.Record{Topic: topic, Value: []byte(tieredValue(offset))}
			r.Timestamp = time.UnixMilli(written + offset)
			testkit.Must(t, cl.ProduceSync(ctx, r).FirstErr())
		}
	}
	testkit.Until(t, "all closed segments are evicted", func() bool {
		listed, err := admin.ListLocalLogStartOffsets(ctx, topics...)
		evicted := 0
		listed.Each(func(o kadm.ListedOffset) {
			if o.Err == nil && o.Offset == tieredRecords-1 {
				evicted++
			}
		})
		return err == nil && evicted == len(topics)
	})
	poll := func(t *testing.T, cl *kgo.Client) func(int64) []string {
		return func(int64) (values []string) {
			fetches := cl.PollFetches(ctx)
			testkit.Must(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
			return values
		}
	}

	t.Run("ListOffsets", func(t *testing.T) {
		for timestamp, want := range map[int64]int64{-1: 9, -2: 0, -3: 8, -4: 8, -5: 7, -6: 8, written + 3: 3, 0: 0} {
			if got := listOffset(ctx, t, cl, timestamp); got != want {
				t.Errorf("timestamp %d gives offset %d, want %d", timestamp, got, want)
			}
		}
	})
	t.Run("fetch", func(t *testing.T) {
		committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
		readsInOrder(t, poll(t, client(t, address, kgo.ConsumeTopics("fetch"), committed)))
	})
	t.Run("share group", func(t *testing.T) {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "share.auto.offset.reset", Value: new("earliest")},
			},
		}}
		resp, err := req.RequestWith(ctx, cl)
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
		readsInOrder(t, poll(t, client(t, address, kgo.ShareGroup("g"), kgo.ConsumeTopics("share"))))
	})
	t.Run("AMQP", func(t *testing.T) {
		conn, err := rabbit.Dial("amqp://guest:guest@" + address + "/")
		testkit.Must(t, err)
		defer conn.Close()
		ch, err := conn.Channel()
		testkit.Must(t, err)
		testkit.Must(t, ch.Qos(tieredRecords, 0, false))
		deliveries, err := ch.ConsumeWithContext(ctx, "stream", "", false, false, false, false,
			rabbit.Table{"x-stream-offset": "first"})
		testkit.Must(t, err)
		readsInOrder(t, func(int64) []string { return []string{string((<-deliveries).Body)} })
	})
	t.Run("RocketMQ", func(t *testing.T) {
		c := rocketmqtest.Dial(t, gateway)
		readsInOrder(t, func(offset int64) (values []string) {
			for _, m := range c.Pull("pullers", "rocketmq", 0, offset) {
				values = append(values, string(m.Body))
			}
			return values
		})
	})
	t.Run("missing object", func(t *testing.T) { // rule T7
		details, err := admin.ListTopics(ctx, "damaged")
		testkit.Must(t, err)
		id := details["damaged"].ID
		objects, err := filepath.Glob(filepath.Join(store, "*", "topics", fmt.Sprintf("%x", id[:]), "0", "0*"))
		if err != nil || len(objects) == 0 {
			t.Fatal(objects, err)
		}
		testkit.Must(t, os.Remove(objects[0]))
		part := kmsg.NewFetchRequestTopicPartition()
		part.PartitionMaxBytes = 1 << 20
		req := kmsg.NewPtrFetchRequest()
		req.MaxWaitMillis, req.MinBytes = 20, 1
		req.Topics = []kmsg.FetchRequestTopic{
			{Topic: "damaged", TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{part}},
		}
		testkit.Until(t, "the fetch fails", func() bool {
			resp, err := req.RequestWith(ctx, cl)
			testkit.Must(t, err)
			answer := resp.Topics[0].Partitions[0]
			err = kerr.ErrorForCode(answer.ErrorCode)
			if len(answer.RecordBatches) > 0 || (err != nil && !errors.Is(err, kerr.KafkaStorageError)) {
				t.Fatalf("the fetch returns %d bytes: %v", len(answer.RecordBatches), err)
			}
			return err != nil
		})
	})
}

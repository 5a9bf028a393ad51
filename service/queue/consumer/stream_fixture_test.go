package consumer_test

import (
	"encoding/binary"
	"maps"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// streamFixture is a topic that one broker leads, by default without followers. Its consumers use the gateway.
type streamFixture struct {
	tb              testing.TB
	leader, gateway *Service
	topic           *meta.Topic
	stored          []int // the number of messages in each partition
}

// newRemoteStream starts two brokers, of which the first leads the stream.
func newRemoteStream(tb testing.TB, partitions int) *streamFixture {
	brokers := Cluster(tb, 2)
	return newStream(tb, brokers[0].Service, brokers[1].Service, "events", partitions)
}

func newStream(
	tb testing.TB, leader, gateway *Service, name string, partitions int, followers ...int32,
) *streamFixture {
	spec := admin.TopicSpec{Name: name, Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
	for p := range int32(partitions) {
		spec.Assignment[p] = append([]int32{leader.Self}, followers...)
	}
	topics, errs := leader.Node.Admin.CreateTopics(tb.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(tb, errs[0])
	testkit.Until(tb, "the gateway knows the stream", func() bool {
		return gateway.Node.Image().TopicByID(topics[0].ID) != nil
	})
	return &streamFixture{tb: tb, leader: leader, gateway: gateway, topic: topics[0], stored: make([]int, partitions)}
}

func (s *streamFixture) key(partition int) meta.PartitionKey {
	return meta.PartitionKey{Topic: s.topic.ID, Partition: int32(partition)}
}

// store appends one batch. Each body has the given size, and begins with its partition and its offset.
func (s *streamFixture) store(partition, count, size int) {
	var b record.Builder
	for range count {
		body := make([]byte, max(size, 8))
		binary.BigEndian.PutUint32(body, uint32(partition))
		binary.BigEndian.PutUint32(body[4:], uint32(s.stored[partition]))
		tag := []string{"even", "odd"}[s.stored[partition]%2]
		b.Add(time.Now().UnixMilli(), nil, body, record.Header{Key: []byte("TAGS"), Value: []byte(tag)})
		s.stored[partition]++
	}
	batch := b.Build()
	testkit.Until(s.tb, "a batch is stored", func() bool {
		return s.leader.Store(s.tb.Context(), s.key(partition), batch) == nil
	})
}

func placeOf(body []byte) (partition, offset int) {
	return int(binary.BigEndian.Uint32(body)), int(binary.BigEndian.Uint32(body[4:]))
}

// bytesRead returns how much the leader has read from the stream for consumers.
func (s *streamFixture) bytesRead() (bytes int64) {
	for i := range s.stored {
		p, _ := s.leader.Node.Partition(s.topic.ID, int32(i))
		bytes += p.Traffic().Read.Load()
	}
	return bytes
}

// countedOut returns the bytes that a broker reports as delivered from the stream.
func (s *streamFixture) countedOut(broker *Service) int64 {
	return maps.Collect(broker.Volumes().All())[s.topic.ID].BytesOut
}

// streamClient is a consumer that checks the order of what it takes.
type streamClient struct {
	Consumer
	tb   testing.TB
	wake <-chan struct{}
	step int         // the distance between the offsets that it expects
	next map[int]int // the offset that it expects from each partition
}

// subscribe adds a consumer that begins at the first offset, unless its arguments say otherwise.
func (s *streamFixture) subscribe(o Consume) *streamClient {
	o.Queue = s.topic.Name
	if o.Arguments == nil {
		o.Arguments = fieldtable.Table{"x-stream-offset": "first"}
	}
	c, wake := SubscribeAs(s.tb.Context(), s.tb, s.gateway, o)
	s.tb.Cleanup(c.Close)
	return &streamClient{Consumer: c, tb: s.tb, wake: wake, step: 1, next: map[int]int{}}
}

// take calls Take once, checks the messages, and returns their delivery numbers.
func (c *streamClient) take(limit int) (numbers []uint64) {
	for _, d := range c.Take(limit) {
		partition, offset := placeOf(d.Message.Body)
		if offset != c.next[partition] {
			c.tb.Errorf("Take returned offset %d of partition %d, want %d", offset, partition, c.next[partition])
		}
		c.next[partition] = offset + c.step
		numbers = append(numbers, d.Number)
	}
	return numbers
}

// read takes and acknowledges messages. Like a front end, it calls Take after an empty result only when it is woken.
func (c *streamClient) read(count int) {
	timeout := time.NewTimer(Hangs)
	defer timeout.Stop()
	for count > 0 {
		if numbers := c.take(count); len(numbers) > 0 {
			c.Settle(Acked, numbers...)
			count -= len(numbers)
			continue
		}
		select {
		case <-c.wake:
		case <-timeout.C:
			c.tb.Errorf("a consumer still lacks %d messages after %v, want none", count, Hangs)
			return
		}
	}
}

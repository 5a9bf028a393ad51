//go:build integration

package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// member is a cluster of one broker in the model, with what it must contain. It evicts and sweeps only on request.
type member struct {
	*harness.Cluster
	w        *walk.Walk
	name, id string
	client   *kgo.Client

	topics  map[string]content
	lost    map[position]bool // the records whose only copy the test has destroyed
	origins []*member         // the clusters from which it has restored something, directly or not
	fenced  bool              // another cluster has taken over its objects
	gone    bool
}

// content is what a topic with one partition must contain. Copies share values, so its elements never change.
type content struct {
	values []string // by offset
	start  int      // the log start
	local  int      // the first offset on the disk
	tiered bool
}

func (c content) records() []string { return c.values[c.start:] }

// closed returns the end of the segments that are certainly closed. Each record of a tiered topic begins a segment.
func (c content) closed() int { return len(c.values) - 1 }

func (c content) evictable() bool { return c.tiered && max(c.start, c.local) < c.closed() }

type position struct {
	topic  string
	offset int
}

func (m *model) startMember(name string, s store) *member {
	w := m.Walk
	c := &member{w: w, name: name, topics: map[string]content{}, lost: map[position]bool{}}
	// Backups expire as soon as their files are old.
	o := s.options(1, "balsa.backup.retention.ms=1",
		"balsa.remote.sweep.interval.ms=-1", "log.retention.check.interval.ms=200", "balsa.amqp.listen=",
		"balsa.log.level=warn")
	o.Binary = m.binary
	c.Cluster = harness.StartForTest(w.T, o)
	c.connect()
	metadata, err := c.admin().BrokerMetadata(deadline(w.T))
	testkit.Must(w.T, err)
	c.id = metadata.Cluster
	c.await("has created its marker", func(context.Context) error {
		if !slices.ContainsFunc(s.files(w.T, "marker*"), c.wrote) {
			return os.ErrNotExist
		}
		return nil
	})
	return c
}

func (c *member) connect() {
	client, err := c.Client(kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1))
	testkit.Must(c.w.T, err)
	c.w.Cleanup(client.Close)
	c.client = client
}

func (c *member) admin() *kadm.Client { return kadm.NewClient(c.client) }

func (c *member) api() api.Client { return api.Client{Root: "http://" + c.Nodes[0].HTTPAddr} }

func (c *member) try(args ...string) (string, bool) { return c.w.Try(c.name, c.Cluster, args...) }

func (c *member) run(args ...string) { c.w.Command(c.name, c.Cluster, args...) }

const memberPoll = 50 * time.Millisecond

func (c *member) await(what string, f func(context.Context) error) {
	c.w.Helper()
	ctx, cancel := context.WithTimeout(c.w.Context(), 2*time.Minute)
	defer cancel()
	testkit.Must(c.w.T, harness.Until(ctx, memberPoll, c.name+" "+what, func() error { return f(ctx) }))
}

func (c *member) running() bool { return c.Nodes[0].Running() }

func (c *member) stop() {
	if c.running() {
		c.w.Step("%s stops", c.name)
		c.client.Close()
		testkit.Must(c.w.T, c.Nodes[0].Stop())
	}
}

func (c *member) restart() {
	c.stop()
	c.w.Step("%s starts", c.name)
	testkit.Must(c.w.T, c.Start(deadline(c.w.T)))
	c.connect()
}

func (c *member) destroy() {
	c.w.Step("%s is gone for good", c.name)
	c.client.Close()
	c.Close()
	c.gone = true
	testkit.Must(c.w.T, os.RemoveAll(c.Nodes[0].Dir))
}

// wrote reports whether an object is below the cluster's ID.
func (c *member) wrote(path string) bool { return strings.Contains(path, c.id) }

func (c *member) topicNames() []string { return slices.Sorted(maps.Keys(c.topics)) }

// remote returns the matching records that are not on the cluster's disk.
func (c *member) remote(matches func(value string) bool) (found []position) {
	for name, topic := range c.topics {
		for offset := topic.start; offset < topic.local; offset++ {
			if matches(topic.values[offset]) {
				found = append(found, position{name, offset})
			}
		}
	}
	return found
}

// excuse notes that the store has lost the matching records. The cluster must keep those that are on its disk.
func (c *member) excuse(matches func(value string) bool) {
	for _, at := range c.remote(matches) {
		c.lost[at] = true
	}
}

func (c *member) hasLost(topic string) bool {
	for at := range c.lost {
		if at.topic == topic && at.offset >= c.topics[topic].start {
			return true
		}
	}
	return false
}

func (c *member) create(topic string, tiered bool) {
	c.w.Step("%s creates %s (tiered: %v)", c.name, topic, tiered)
	testkit.Must(c.w.T, c.CreateTopic(deadline(c.w.T), topic, 1, 1, map[string]*string{
		"remote.storage.enable": new(fmt.Sprint(tiered)), "segment.ms": new("1"), "retention.ms": new("-1"),
	}))
	c.topics[topic] = content{tiered: tiered}
}

func (c *member) produce(name string, values []string) {
	topic := c.topics[name]
	c.w.Step("%s writes %v to %s at offset %d", c.name, values, name, len(topic.values))
	for _, value := range values {
		time.Sleep(3 * time.Millisecond) // The active segment must be older than segment.ms.
		record := &kgo.Record{Topic: name, Value: []byte(value)}
		testkit.Must(c.w.T, c.client.ProduceSync(deadline(c.w.T), record).FirstErr())
	}
	topic.values = slices.Concat(topic.values, values)
	c.topics[name] = topic
}

func (c *member) reader(name string) *topic {
	return &topic{c: cluster{c.Cluster, c.w.T}, name: name, plain: c.client}
}

func (c *member) offset(name string, timestamp int64) int {
	return int(c.reader(name).listOffset(timestamp))
}

// read returns the value at an offset, or the error with which the broker reports that it cannot serve it.
func (c *member) read(name string, offset int) (value string, failure error) {
	c.await(fmt.Sprintf("serves offset %d of %s", offset, name), func(ctx context.Context) error {
		records, err := c.reader(name).fetchRecords(ctx, int64(offset))
		switch {
		case len(records) > 0:
			value = string(records[0].Value)
		case errors.Is(err, kerr.KafkaStorageError), errors.Is(err, kerr.OffsetOutOfRange):
			failure = err
		default:
			return cmp.Or(err, errors.New("the response is empty"))
		}
		return nil
	})
	return value, failure
}

// awaitUploads waits for the closed segments, so that the objects of a walk depend little on timing.
func (c *member) awaitUploads() {
	for name, topic := range c.topics {
		if !topic.evictable() || c.fenced {
			continue
		}
		c.await("uploads "+name, func(context.Context) error {
			if end := c.offset(name, latestTiered) + 1; end < topic.closed() {
				return fmt.Errorf("it has reached offset %d of %d", end, topic.closed())
			}
			return nil
		})
	}
}

// evict applies local retention to a topic for a while, and reports whether the closed segments have left the disk. If
// mayKeep is true, the broker may have a reason to keep them.
func (c *member) evict(name string, mayKeep bool) (evicted bool) {
	c.awaitUploads()
	c.run("topic", "alter", name, "-c", "local.retention.bytes=1")
	began := time.Now()
	c.await("evicts "+name, func(context.Context) error {
		evicted = c.offset(name, earliestLocal) >= c.topics[name].closed()
		if evicted || (mayKeep && time.Since(began) > 5*time.Second) {
			return nil
		}
		return errors.New("closed segments are on the disk")
	})
	c.run("topic", "alter", name, "--delete-config", "local.retention.bytes")
	return evicted
}

// sweep enables sweeps until one has ended, and returns its error. No sweep is running when it returns.
func (c *member) sweep() (failure string) {
	for _, interval := range []string{"1000", "-1"} {
		_, err := c.admin().AlterBrokerConfigs(deadline(c.w.T),
			[]kadm.AlterConfig{{Name: "balsa.remote.sweep.interval.ms", Value: &interval}})
		testkit.Must(c.w.T, err)
		c.await("applies the sweep interval "+interval, func(ctx context.Context) error {
			status, err := c.api().Remote(ctx)
			switch {
			case err != nil:
				return err
			case (status.Sweep == nil) != (interval == "-1"):
				return fmt.Errorf("the last sweep is %+v", status.Sweep)
			case status.Sweep != nil:
				failure = status.Sweep.Error
			}
			return nil
		})
	}
	return failure
}

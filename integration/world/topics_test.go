//go:build integration

package world

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the changes of topics. They work in any cluster in which clients write.

// didIn records a change that a cluster has acknowledged.
func (m *model) didIn(c *cluster, name, format string, args ...any) {
	m.Step("%s: %s %s", c.name, name, fmt.Sprintf(format, args...))
	if m.isPaired(c) {
		m.changed[name] = time.Now()
	}
}

// createTopic creates a topic with records. In a tiered topic, each record begins a segment.
func (m *model) createTopic(c *cluster, name string, tiered bool) {
	partitions, settings := 1+m.Int32N(2), map[string]*string{}
	if tiered || m.OneIn(2) {
		settings = map[string]*string{tiering: new(fmt.Sprint(tiered)), "segment.ms": new("1"), retention: new("-1")}
	}
	testkit.Must(m.T, c.CreateTopic(deadline(m.T), name, partitions, 1, settings))
	m.didIn(c, name, "is created with %d partitions (tiered: %v)", partitions, tiered)
	c.topics[name] = c.awaitTopic("creates", name, topic.exists)
	m.produce(c, name)
}

func (m *model) addTopic(c *cluster) string {
	name := m.unique(kindTopic)
	m.createTopic(c, name, m.OneIn(2))
	return name
}

// anyTopic draws a topic of the primary, and creates one if there is none.
func (m *model) anyTopic() string {
	if name, ok := walk.Pick(m.Walk, without(m.primary.topics.names(), m.promoted)); ok {
		return name
	}
	return m.addTopic(m.primary)
}

func (m *model) produce(c *cluster, name string) {
	m.Helper()
	client := c.connect()
	defer client.Close()
	m.produceWith(client, c, name)
}

// produceWith writes a few records to one partition, and returns its number.
func (m *model) produceWith(client *kgo.Client, c *cluster, name string) int32 {
	m.Helper()
	t, count := c.topics[name], 3+m.IntN(3)
	partition := m.Int32N(int32(len(t.logs)))
	l, ctx := &t.logs[partition], deadline(m.T)
	defer context.AfterFunc(ctx, client.Close)() // An idempotent producer retries regardless of the context.
	perBatch := count
	if t.tiered() {
		perBatch = 1
	}
	for batch := range slices.Chunk(make([]*kgo.Record, count), perBatch) {
		for i := range batch {
			batch[i] = &kgo.Record{Topic: name, Partition: partition, Value: []byte(m.unique("record"))}
		}
		if t.tiered() {
			time.Sleep(3 * time.Millisecond) // The active segment must be older than segment.ms.
			l.closed = l.end
		}
		if err := client.ProduceSync(ctx, batch...).FirstErr(); err != nil {
			m.Fatalf("%s rejects a write to %s: %v", c.name, name, err)
		}
		for _, r := range batch {
			l.records[l.end] = recordOf(r)
			if m.isPaired(c) {
				m.owed[entry{position{name, partition, l.end}, recordOf(r)}] = true
			}
			l.end++
		}
	}
	m.didIn(c, name, "gets %d records, and ends at %d:%d", count, partition, l.end)
	return partition
}

func (m *model) write(c *cluster) bool {
	if name, ok := walk.Pick(m.Walk, c.topics.names()); ok && m.OneIn(2) {
		m.produce(c, name)
	} else {
		m.createTopic(c, m.unique(kindTopic), !m.OneIn(3))
	}
	return true
}

func (m *model) set(c *cluster, name, key, value string) {
	c.set(name, key, value)
	m.didIn(c, name, "has a new setting")
}

// largeValue returns a new value for one of topicSettings, with which no record expires or is rejected.
func (m *model) largeValue() string { return fmt.Sprint(10_000_000 + m.next()) }

func (m *model) configure(c *cluster, name string) {
	key, _ := walk.Pick(m.Walk, topicSettings)
	m.set(c, name, key, m.largeValue())
}

func (m *model) addPartition(c *cluster, name string) {
	c.administer(func(ctx context.Context, admin *kadm.Client) error {
		added, err := admin.CreatePartitions(ctx, 1, name)
		return cmp.Or(err, added.Error())
	})
	m.didIn(c, name, "gets a partition")
	t := c.topics[name]
	t.logs = append(t.logs, log{records: map[int64]record{}})
	c.topics[name] = t
	c.awaitTopic("extends", name, func(now topic) bool { return len(now.logs) == len(t.logs) })
}

// cut notes that a user has had the records before a position deleted.
func (m *model) cut(c *cluster, at position) {
	l := &c.topics[at.topic].logs[at.partition]
	if at.offset == l.start {
		return
	}
	l.start = at.offset
	maps.DeleteFunc(l.records, func(offset int64, _ record) bool { return offset < at.offset })
	m.didIn(c, at.topic, "starts at %d:%d", at.partition, at.offset)
	if c != m.primary {
		return
	}
	m.release(func(e entry) bool { return e.topic == at.topic && e.partition == at.partition && e.offset < at.offset })
	// A copy with its own retention or hold keeps these records, and stops if it has missed some.
	if m.ownRetention || (m.reversed && m.standby.topics[at.topic].held()) {
		m.longer, m.obsolete = append(m.longer, at.topic), append(m.obsolete, at.topic)
	}
}

func (m *model) cutAll(c *cluster, name string) {
	for p, l := range c.topics[name].logs {
		m.cut(c, position{name, int32(p), l.end})
	}
}

func (m *model) empty(c *cluster, name string) {
	c.run("topic", "empty", name, "--yes")
	m.cutAll(c, name)
}

// trim deletes a record, and those before it.
func (m *model) trim(c *cluster, name string) {
	if len(topics{name: c.topics[name]}.entries()) == 0 {
		m.produce(c, name)
	}
	last, _ := walk.Pick(m.Walk, topics{name: c.topics[name]}.entries())
	c.run("topic", "trim", name, "-p", fmt.Sprint(last.partition), "--before", fmt.Sprint(last.offset+1), "--yes")
	m.cut(c, position{name, last.partition, last.offset + 1})
}

func (m *model) deleteTopic(c *cluster, name string) {
	c.deleteTopic(name)
	m.didIn(c, name, "is deleted")
	if c == m.primary {
		m.releaseTopic(name)
		m.obsolete = append(m.obsolete, name)
	}
}

func (m *model) recreateTopic(c *cluster, name string) {
	m.deleteTopic(c, name)
	m.createTopic(c, name, m.OneIn(2))
}

// discard deletes a topic or its records. It prefers a topic with lost records, which prevents complete backups, and
// then one that another cluster depends on.
func (m *model) discard(c *cluster) bool {
	for _, names := range [][]string{those(c.topics.names(), c.hasLost), m.shared(c), c.topics.names()} {
		name, ok := walk.Pick(m.Walk, names)
		switch {
		case !ok:
			continue
		case m.OneIn(2):
			m.deleteTopic(c, name)
			m.createTopic(c, m.unique(kindTopic), true)
		default:
			m.empty(c, name)
			m.produce(c, name)
		}
		return true
	}
	return false
}

func (m *model) registerSchema(c *cluster) {
	schema := sr.Schema{Schema: fmt.Sprintf(`{"type":"fixed","name":"Value","size":%d}`, m.next())}
	id, err := c.registry().RegisterSchema(deadline(m.T), m.unique("subject"), schema, -1, -1)
	testkit.Must(m.T, err)
	m.didIn(c, schemaTopic, "gets the ID %d", id)
}

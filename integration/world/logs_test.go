//go:build integration

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file reads the topics of a cluster.

type position struct {
	topic     string
	partition int32
	offset    int64
}

// record is what a consumer receives. Each value is written only once.
type record struct {
	value  string
	millis int64
}

func recordOf(r *kgo.Record) record { return record{string(r.Value), r.Timestamp.UnixMilli()} }

// entry is a record in a topic.
type entry struct {
	position
	record
}

// log is the content of a partition.
type log struct {
	start, end int64
	records    map[int64]record // by offset, without the markers of transactions
	local      int64            // the first offset on the disk
	closed     int64            // the end of the segments that are certainly closed
}

func (l log) evictable() bool { return max(l.start, l.local) < l.closed }

func (l log) equal(other log) bool {
	return l.start == other.start && l.end == other.end && maps.Equal(l.records, other.records)
}

type topic struct {
	logs      []log
	settings  map[string]string // the effective values
	overrides map[string]string
}

// The settings of topics that the model refers to.
const (
	retention = "retention.ms"
	tiering   = "remote.storage.enable"
	hold      = "balsa.restore.hold"
	copiedBy  = "mirror.name"
	// noTime is the retention with which every record expires.
	noTime = "1"
)

func (t topic) exists() bool    { return len(t.logs) > 0 }
func (t topic) tiered() bool    { return t.settings[tiering] == "true" }
func (t topic) held() bool      { return cmp.Or(t.settings[hold], "none") != "none" }
func (t topic) overdue() bool   { return t.settings[retention] == noTime }
func (t topic) evictable() bool { return t.tiered() && slices.ContainsFunc(t.logs, log.evictable) }

func (t topic) hasRecords() bool {
	return slices.ContainsFunc(t.logs, func(l log) bool { return l.start < l.end })
}

// startsAfter reports whether a partition starts later than in another cluster.
func (t topic) startsAfter(other topic) bool {
	for p := range min(len(t.logs), len(other.logs)) {
		if t.logs[p].start > other.logs[p].start {
			return true
		}
	}
	return false
}

// topics are the topics of a cluster by name, without its queues and its schemas.
type topics map[string]topic

// names returns the sorted names of the topics that actions may draw, and that satisfy the conditions.
func (all topics) names(conditions ...func(topic) bool) []string {
	return those(slices.Sorted(maps.Keys(all)), func(name string) bool {
		fails := func(condition func(topic) bool) bool { return !condition(all[name]) }
		return strings.HasPrefix(name, kindTopic) && !slices.ContainsFunc(conditions, fails)
	})
}

// entries returns all records in a fixed order.
func (all topics) entries() (entries []entry) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for p, l := range all[name].logs {
			for _, offset := range slices.Sorted(maps.Keys(l.records)) {
				entries = append(entries, entry{position{name, int32(p), offset}, l.records[offset]})
			}
		}
	}
	return entries
}

func (all topics) at(p position) record {
	if logs := all[p.topic].logs; int(p.partition) < len(logs) {
		return logs[p.partition].records[p.offset]
	}
	return record{}
}

func (all topics) has(e entry) bool { return all.at(e.position) == e.record }

func (all topics) hasValue(matches func(value string) bool) bool {
	return slices.ContainsFunc(all.entries(), func(e entry) bool { return matches(e.value) })
}

func (all topics) clone() topics {
	cloned := topics{}
	for name, t := range all {
		t.logs = slices.Clone(t.logs)
		for p := range t.logs {
			t.logs[p].records = maps.Clone(t.logs[p].records)
		}
		cloned[name] = t
	}
	return cloned
}

// describe reads the settings and offsets of topics, but not their records.
func describe(ctx context.Context, admin *kadm.Client, names ...string) (topics, error) {
	all := topics{}
	if len(names) == 0 {
		return all, nil
	}
	configs, err := admin.DescribeTopicConfigs(ctx, names...)
	list := func(f func(context.Context, ...string) (kadm.ListedOffsets, error)) kadm.ListedOffsets {
		offsets, failure := f(ctx, names...)
		err = cmp.Or(err, failure, offsets.Error())
		return offsets
	}
	starts, ends := list(admin.ListStartOffsets), list(admin.ListEndOffsets)
	local, uploaded := list(admin.ListLocalLogStartOffsets), list(admin.ListLatestRemoteOffsets)
	for _, described := range configs {
		err = cmp.Or(err, described.Err)
		name, t := described.Name, topic{settings: map[string]string{}, overrides: map[string]string{}}
		for _, c := range described.Configs {
			t.settings[c.Key] = c.MaybeValue()
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Key != copiedBy {
				t.overrides[c.Key] = c.MaybeValue()
			}
		}
		for p := range int32(len(starts[name])) {
			t.logs = append(t.logs, log{
				start: starts[name][p].Offset, end: ends[name][p].Offset, records: map[int64]record{},
				local: local[name][p].Offset, closed: uploaded[name][p].Offset + 1,
			})
		}
		all[name] = t
	}
	return all, err
}

// awaitTopic waits until the settings and offsets of a topic satisfy a condition, and returns them.
func (c *cluster) awaitTopic(what, name string, condition func(topic) bool) (t topic) {
	c.w.Helper()
	client := c.connect()
	defer client.Close()
	c.await(what+" "+name, func(ctx context.Context) error {
		all, err := describe(ctx, kadm.NewClient(client), name)
		t = all[name]
		if err == nil && !condition(t) {
			err = fmt.Errorf("it has the partitions %+v and the settings %v", t.logs, t.overrides)
		}
		return err
	})
	return t
}

// readLog adds the records to a log. Those that the test has destroyed count as present. Any other record that the
// broker cannot serve fails the test.
func (c *cluster) readLog(ctx context.Context, client *kgo.Client, t kadm.TopicDetail, partition int32, l log) error {
	for at := (position{t.Topic, partition, l.start}); at.offset < l.end; {
		if c.lost[at] {
			l.records[at.offset] = c.topics.at(at)
			at.offset++
			continue
		}
		records, err := fetch(ctx, client, t, at)
		if errors.Is(err, kerr.KafkaStorageError) {
			c.w.Fatalf("%s has lost the record at %+v: %v", c.name, at, err)
		}
		if len(records) == 0 {
			return errors.Join(fmt.Errorf("no record at %+v", at), err)
		}
		for _, r := range records {
			if r.Offset < l.end && !r.Attrs.IsControl() {
				l.records[r.Offset] = recordOf(r)
			}
			at.offset = r.Offset + 1
		}
	}
	return nil
}

// fetch sends one Fetch request, because a consumer would hide the partition's error.
func fetch(ctx context.Context, client *kgo.Client, t kadm.TopicDetail, at position) ([]*kgo.Record, error) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = at.partition, at.offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MinBytes, req.MaxWaitMillis = -1, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: t.Topic, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}},
	}
	resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil || len(resp.Topics) == 0 {
		return nil, err
	}
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at.offset, KeepControlRecords: true},
		&resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return fetched.Records, fetched.Err
}

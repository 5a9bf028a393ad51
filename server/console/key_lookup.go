package console

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// maxLookedUp is the most records that one request of the management API finds. A key with more records is frequent
// enough for a scan.
const maxLookedUp = 1000

// narrowByKey restricts a merger to the records that have a key, if the topic has a key index. Call it after the
// merger's spans are set. If the lookup fails or is incomplete, the merger scans the topic as usual.
func (v *visit) narrowByKey(m *merger, key string) {
	ctx, cancel := context.WithTimeout(v.ctx, readTime)
	defer cancel()
	name, indexed := v.indexedName(ctx, m.topic)
	if !indexed || m.hasEncodedKeys(ctx) {
		return
	}
	query := url.Values{
		"key": {key}, "count": {strconv.Itoa(maxLookedUp)}, "truncate": {"0"},
		"uncommitted": {strconv.FormatBool(!m.committed)},
	}
	var found findResponse
	path := api.Path("queues", name.VHost, name.Name, "find") + "?" + query.Encode()
	if err := v.adm.API().Get(ctx, path, &found); err != nil || found.Cursor != "" {
		return
	}
	offsets := map[int32][]int64{}
	for _, f := range found.Messages {
		offsets[f.Partition] = append(offsets[f.Partition], f.Offset)
	}
	for _, s := range m.spans {
		s.narrowed, s.only = true, offsets[s.partition]
	}
}

// hasEncodedKeys reports whether the newest records of a few partitions have keys with a schema. The index knows only
// the bytes of such keys, so it cannot find their JSON.
func (m *merger) hasEncodedKeys(ctx context.Context) bool {
	if m.decoder == nil {
		return false
	}
	const partitions, offsets = 4, 8 // The last offsets may be transaction markers.
	var requests []fetchRequest
	for _, s := range m.spans {
		if from := max(s.low, s.high-offsets); from < s.high && len(requests) < partitions {
			requests = append(requests, fetchRequest{s.partition, s.leader, minPartitionBytes, from, from})
		}
	}
	f := &fetcher{kafka: m.kafka, topic: m.topic, id: m.id, largestBatch: m.largestBatch}
	f.budget.Store(tailBytes)
	return slices.ContainsFunc(f.fetch(ctx, requests), func(got fetched) bool {
		return slices.ContainsFunc(got.records, func(r *kgo.Record) bool { return m.decoder.applies(keyPayload(r)) })
	})
}

// indexedName returns the name by which the management API knows a topic, and whether the topic has a key index.
func (v *visit) indexedName(ctx context.Context, topic string) (name meta.QueueName, indexed bool) {
	settings := v.settingsOfTopic(ctx, topic)
	name = meta.QueueName{VHost: meta.DefaultVHost, Name: topic}
	declared, err := meta.ParseQueue(topic, settings)
	if declared != nil {
		name = declared.Key()
	}
	return name, err == nil && strings.EqualFold(settings[config.KeyIndex], "true")
}

// skipToMatch moves a narrowed span to its next record that can match, unless records are loaded or being read.
func (m *merger) skipToMatch(s *span) {
	if !s.narrowed || len(s.loaded) > 0 || s.next >= 0 {
		return
	}
	first, _ := slices.BinarySearch(s.only, s.low)
	end, _ := slices.BinarySearch(s.only, s.high)
	switch {
	case first >= end && m.backwards:
		s.high = min(s.low, s.high)
	case first >= end:
		s.low = max(s.low, s.high)
	case m.backwards:
		s.high, s.window = s.only[end-1]+1, 1
	default:
		s.low = s.only[first]
	}
}

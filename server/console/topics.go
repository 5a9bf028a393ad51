package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const rowsPerPage = 100

// Topics is one page of the list of topics.
type Topics struct {
	Partial
	Paging
	Topics []TopicRow `json:"topics"`
}

// TopicRow summarizes a topic. A field is nil if the visitor may not see it or no broker reported it.
type TopicRow struct {
	Topic       string `json:"topic"`
	Internal    bool   `json:"internal,omitempty"`
	Partitions  int    `json:"partitions"`
	Replicas    int    `json:"replication_factor"` // the lowest of the partitions, once their moves have ended
	MaxReplicas int    `json:"max_replication_factor"`
	// Moving, Leaderless and UnderReplicated count partitions.
	Moving          int        `json:"moving"`
	Leaderless      int        `json:"leaderless"`
	UnderReplicated int        `json:"under_replicated"`
	Bytes           *int64     `json:"bytes"` // the size, counting one replica of each partition
	Rates           *api.Rates `json:"rates"`
	Retention       string     `json:"retention"` // the retention settings, formatted for display
	// Queue is the queue or stream that the topic stores.
	Queue *operations.TopicQueue `json:"queue,omitempty"`
}

var topicSorting = sorting[TopicRow]{
	ascending("name", func(t TopicRow) string { return t.Topic }),
	descending("size", func(t TopicRow) int64 { return orZero(t.Bytes) }),
	descending("rate", func(t TopicRow) float64 { return orZero(t.Rates).RecordsIn }),
	descending("partitions", func(t TopicRow) int { return t.Partitions }),
	descending("in", func(t TopicRow) float64 { return orZero(t.Rates).BytesIn }),
	descending("out", func(t TopicRow) float64 { return orZero(t.Rates).BytesOut }),
}

func readTopics(v *visit) (*Topics, error) {
	m, err := operations.ReadMetadata(v.ctx, v.adm)
	if err != nil {
		return nil, err
	}
	hidesQueues := v.query.Get("hide-queues") == "true"
	m.Topics = slices.DeleteFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool {
		if known := v.topic(operations.TextOf(t.Topic)); hidesQueues && known != nil && known.HasLedger() {
			return true
		}
		return !v.matchesFilter(operations.TextOf(t.Topic)) || (t.IsInternal && v.query.Get("internal") != "true")
	})
	rows := v.topicRows(m)
	if v.query.Get("sort") == "size" {
		ctx, cancel := context.WithTimeout(v.ctx, 2*optionalTimeout)
		defer cancel()
		sizes := operations.LeaderSizes(ctx, v.adm, m.Topics)
		for i := range rows {
			rows[i].Bytes = new(sizes[rows[i].Topic])
		}
	}
	topicSorting.apply(v, rows)
	out := &Topics{}
	if out.Topics, out.Paging, err = pageOf(v, rows, rowsPerPage); err != nil {
		return nil, err
	}
	v.addSizes(out.Topics, m)
	v.addRetention(out.Topics, &out.Partial)
	v.markQueues(out.Topics, &out.Partial)
	return out, nil
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// topicRows returns the topics in the metadata with their rates, but without their sizes.
func (v *visit) topicRows(m *kmsg.MetadataResponse) []TopicRow {
	var brokers []int32
	for _, b := range m.Brokers {
		brokers = append(brokers, b.NodeID)
	}
	pulses := operations.Pulses(v.ctx, v.adm, brokers, "topics=true")
	moves := v.reassignmentsOf(m)
	rows := make([]TopicRow, 0, len(m.Topics))
	for _, t := range m.Topics {
		row := TopicRow{Topic: operations.TextOf(t.Topic), Internal: t.IsInternal, Partitions: len(t.Partitions)}
		row.Replicas, row.MaxReplicas = moves.FactorRange(t)
		for _, p := range t.Partitions {
			adding, removing := moves.Counts(row.Topic, p.Partition)
			if adding+removing > 0 {
				row.Moving++
			}
			if p.Leader < 0 {
				row.Leaderless++
			} else if len(p.ISR) < len(p.Replicas)-adding {
				row.UnderReplicated++
			}
		}
		if len(pulses) > 0 {
			row.Rates = &api.Rates{}
		}
		for _, p := range pulses {
			row.Rates.Add(p.Topics[row.Topic])
		}
		rows = append(rows, row)
	}
	return rows
}

// reassignmentsOf lists the reassignments, if the visitor may see them. It asks only if one of the topics is moving,
// because every refusal is logged.
func (v *visit) reassignmentsOf(m *kmsg.MetadataResponse) operations.Reassignments {
	for i := range m.Topics {
		t := v.topic(operations.TextOf(m.Topics[i].Topic))
		if t != nil && slices.ContainsFunc(t.Partitions, func(p meta.Partition) bool { return p.Reassign != nil }) {
			moves, _ := operations.ListReassignments(v.ctx, v.adm)
			return moves
		}
	}
	return nil
}

// addSizes sets the size of each row. It asks all replicas, so that a partition has a size even without a leader.
func (v *visit) addSizes(rows []TopicRow, m *kmsg.MetadataResponse) {
	if len(rows) == 0 {
		return // An empty set would request all topics.
	}
	partitions := make([][]kmsg.MetadataResponseTopicPartition, len(rows))
	var set kadm.TopicsSet
	for i, row := range rows {
		at, _ := slices.BinarySearchFunc(m.Topics, row.Topic, func(t kmsg.MetadataResponseTopic, name string) int {
			return strings.Compare(operations.TextOf(t.Topic), name)
		})
		partitions[i] = m.Topics[at].Partitions
		for _, p := range partitions[i] {
			set.Add(row.Topic, p.Partition)
		}
	}
	ctx, cancel := context.WithTimeout(v.ctx, 2*optionalTimeout)
	defer cancel()
	logs := operations.LogSizes(ctx, v.adm, set)
	for i := range rows {
		rows[i].Bytes = nil
		for _, p := range partitions[i] {
			s := operations.PartitionState{Topic: rows[i].Topic, Partition: p.Partition, Leader: p.Leader}
			s.Sizes = logs[s.Name()].Sizes
			rows[i].addSize(&s)
		}
	}
}

func (t *TopicRow) addSize(s *operations.PartitionState) {
	if len(s.Sizes) > 0 {
		t.Bytes = new(orZero(t.Bytes) + s.Size())
	}
}

// addRetention sets the Retention of each row.
func (v *visit) addRetention(rows []TopicRow, problems *Partial) {
	if len(rows) == 0 {
		return
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, row := range rows {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: row.Topic, ConfigNames: []string{"cleanup.policy", "retention.ms", "retention.bytes"},
		})
	}
	resp, err := v.adm.Kafka.SeedBrokers()[0].Request(v.ctx, req)
	if err != nil {
		problems.note(err)
		return
	}
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		values := map[string]string{}
		for _, c := range r.Configs {
			values[c.Name] = operations.TextOf(c.Value)
		}
		if i := slices.IndexFunc(rows, func(row TopicRow) bool { return row.Topic == r.ResourceName }); i >= 0 && r.ErrorCode == 0 {
			rows[i].Retention = retentionText(values)
		}
	}
}

// markQueues marks the topics that store a queue or a stream. For a queue it also replaces the retention text, because
// retention settings do not limit how long a queue keeps a message.
func (v *visit) markQueues(rows []TopicRow, problems *Partial) {
	var names []string
	for _, row := range rows {
		names = append(names, row.Topic)
	}
	queues, err := operations.QueuesOfTopics(v.ctx, v.adm, names...)
	problems.note(err)
	operations.AddMessageTTLs(v.ctx, v.adm, queues)
	for i := range rows {
		q := queues[rows[i].Topic]
		rows[i].Queue = q
		if q != nil && !q.Stream() {
			rows[i].Retention = q.Retention()
		}
	}
}

// storedQueueText returns a warning about the queue that a topic stores, with a leading space. It returns "" for other
// topics.
func (v *visit) storedQueueText(topic string) (string, error) {
	queues, err := operations.QueuesOfTopics(v.ctx, v.adm, topic)
	stored := queues[topic]
	if stored == nil || stored.Stream() {
		return "", err
	}
	what := " This topic stores the queue " + humanize.Name(stored.Name) + inVHost(stored.VHost)
	q, err := v.queue(stored.VHost, stored.Name)
	if statusOf(err) == http.StatusForbidden {
		return what + ", whose messages are lost.", nil
	}
	return what + ", which loses " + q.lossText() + ".", err
}

func retentionText(settings map[string]string) string {
	var parts []string
	policy := settings["cleanup.policy"]
	if strings.Contains(policy, "compact") {
		parts = append(parts, "compacted")
	}
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		if text := inUnits(name, settings[name]); text != "" && strings.Contains(policy, "delete") {
			parts = append(parts, text)
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "for ever")
}

// Topic is a topic with one page of its partitions. Unhealthy partitions come first.
type Topic struct {
	Partial
	Paging
	Summary TopicRow `json:"summary"`
	// Records is the end offset minus the start offset, summed over the partitions whose leaders responded.
	Records    int64                       `json:"records"`
	Partitions []operations.PartitionState `json:"partitions"`
}

// topicOf returns the metadata of the topic that a parameter names.
func (v *visit) topicOf(name string) (kadm.Metadata, error) {
	m, err := v.adm.Metadata(v.ctx, name)
	if err == nil {
		err = m.Topics[name].Err
	}
	switch {
	case operations.NotFound(err), errors.Is(err, kerr.InvalidTopicException), err == nil && len(m.Topics[name].Partitions) == 0:
		return m, operations.Missing("there is no topic %s", humanize.Name(name))
	case err != nil:
		return m, operations.BrokerError("topic "+humanize.Name(name), err, "")
	}
	return m, nil
}

func readTopic(v *visit) (*Topic, error) {
	name := v.query.Get("topic")
	if _, err := v.topicOf(name); err != nil {
		return nil, err
	}
	m, err := operations.ReadMetadata(v.ctx, v.adm, name)
	if err != nil {
		return nil, err
	}
	out := &Topic{}
	states, err := operations.PartitionStates(v.ctx, v.adm, []string{name})
	out.note(err)
	rows := v.topicRows(m)
	for i := range states {
		rows[0].addSize(&states[i])
	}
	v.addRetention(rows, &out.Partial)
	v.markQueues(rows, &out.Partial)
	out.Summary = rows[0]
	var troubled []operations.PartitionState
	for _, s := range states {
		if s.Start != nil && s.End != nil {
			out.Records += *s.End - *s.Start
		}
		if s.Health != "ok" {
			troubled = append(troubled, s)
		}
	}
	states = slices.DeleteFunc(states, func(s operations.PartitionState) bool { return s.Health != "ok" })
	out.Partitions, out.Paging, err = pageOf(v, slices.Insert(states, 0, troubled...), rowsPerPage)
	return out, err
}

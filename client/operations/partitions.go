package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// PartitionState describes one partition as the brokers report it.
type PartitionState struct {
	Topic     string          `json:"topic"`
	Partition int32           `json:"partition"`
	Leader    int32           `json:"leader"` // -1 if there is none
	Epoch     int32           `json:"leader_epoch"`
	Replicas  []int32         `json:"replicas"`
	InSync    []int32         `json:"in_sync"`
	Offline   []int32         `json:"offline,omitempty"`
	Adding    []int32         `json:"adding,omitempty"`
	Removing  []int32         `json:"removing,omitempty"`
	Moving    bool            `json:"-"`            // a reassignment is in progress
	Start     *int64          `json:"start_offset"` // nil if unknown
	End       *int64          `json:"end_offset"`
	Sizes     map[int32]int64 `json:"bytes"`                   // replica sizes by broker, for the brokers that responded
	Lacks     map[int32]int64 `json:"bytes_lacking,omitempty"` // bytes behind the leader, by broker
	Health    string          `json:"health"`

	Damaged []DamagedReplica `json:"damaged,omitempty"`

	noRoom []string // why new replicas wait for disk space; see findCramped
}

// Name returns TOPIC:PARTITION.
func (s *PartitionState) Name() string { return fmt.Sprintf("%s:%d", s.Topic, s.Partition) }

// SizeText returns the size of a replica, or a dash.
func (s *PartitionState) SizeText(node int32) string {
	if n, ok := s.Sizes[node]; ok {
		return humanize.Bytes(n)
	}
	return "-"
}

// Left returns how many bytes a replica is behind the leader. If the leader does not report this (an older version, or
// Apache Kafka), Left compares the sizes of the logs. That works because segments roll at the same offsets on every
// replica.
func (s *PartitionState) Left(node int32) (int64, bool) {
	if n, ok := s.Lacks[node]; ok {
		return n, true
	}
	leader, ok := s.Sizes[s.Leader]
	if !ok || slices.Contains(s.Offline, node) {
		return 0, false
	}
	return max(0, leader-s.Sizes[node]), true
}

// LagText returns how many bytes a replica is behind, or a dash.
func (s *PartitionState) LagText(node int32) string {
	if n, ok := s.Left(node); ok {
		return humanize.Bytes(n)
	}
	return "-"
}

func (s *PartitionState) health() string {
	var out []string
	switch {
	case s.Leader < 0:
		out = append(out, "no leader")
	case len(s.InSync) < len(s.Replicas)-len(s.Adding):
		out = append(out, "under-replicated")
	}
	if len(s.Adding)+len(s.Removing) > 0 {
		out = append(out, "reassigning")
	}
	if len(out) == 0 {
		return "ok"
	}
	return strings.Join(out, ", ")
}

// newPartitionState returns the state of a partition without offsets and sizes.
func newPartitionState(p kadm.PartitionDetail, moves Reassignments) PartitionState {
	s := PartitionState{
		Topic: p.Topic, Partition: p.Partition, Leader: p.Leader, Epoch: p.LeaderEpoch, Replicas: p.Replicas,
		InSync: p.ISR, Offline: p.OfflineReplicas, Sizes: map[int32]int64{},
	}
	if m, ok := moves[s.Name()]; ok {
		s.Adding, s.Removing, s.Moving = m.AddingReplicas, m.RemovingReplicas, true
	}
	s.Health = s.health()
	return s
}

// PartitionStates returns the state of the partitions of the given topics, or of all topics if none are given. The
// result is sorted by topic and partition. If some topics cannot be described, it returns an error together with the
// other topics.
func PartitionStates(ctx context.Context, adm Client, topics []string) ([]PartitionState, error) {
	states := []PartitionState{}
	details, err := adm.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return states, err
	}
	var failures []error
	var names []string
	var set kadm.TopicsSet
	for _, d := range details.Sorted() {
		if d.Err != nil {
			failures = append(failures, BrokerError(d.Topic, d.Err, ""))
			continue
		}
		names = append(names, d.Topic)
		for _, p := range d.Partitions.Sorted() {
			set.Add(d.Topic, p.Partition)
		}
	}
	if len(names) == 0 {
		return states, errors.Join(failures...)
	}
	// Ignore errors here: a partial result is still useful if some brokers do not respond.
	starts, _ := adm.ListStartOffsets(ctx, names...)
	ends, _ := adm.ListEndOffsets(ctx, names...)
	logs := LogSizes(ctx, adm, set)
	moves, err := ListReassignments(ctx, adm)
	if err != nil {
		failures = append(failures, err)
	}
	for _, name := range names {
		for _, p := range details[name].Partitions.Sorted() {
			s := newPartitionState(p, moves)
			s.Start, s.End = OffsetOf(starts, name, p.Partition), OffsetOf(ends, name, p.Partition)
			if l, ok := logs[s.Name()]; ok {
				s.Sizes, s.Lacks = l.Sizes, l.lacks[p.Leader]
			}
			states = append(states, s)
		}
	}
	return states, errors.Join(failures...)
}

// LogSize holds the sizes of the logs of one partition.
type LogSize struct {
	Sizes map[int32]int64           // by broker
	lacks map[int32]map[int32]int64 // reporting broker -> replica's broker -> bytes behind
}

// LogSizes asks every broker for its log sizes, and returns them by TOPIC:PARTITION. Brokers that do not respond are
// omitted.
func LogSizes(ctx context.Context, adm Client, set kadm.TopicsSet) map[string]LogSize {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	for _, t := range set.Sorted() {
		rt := kmsg.NewDescribeLogDirsRequestTopic()
		rt.Topic, rt.Partitions = t.Topic, t.Partitions
		req.Topics = append(req.Topics, rt)
	}
	out := map[string]LogSize{}
	for _, shard := range adm.Kafka.RequestSharded(ctx, req) {
		resp, ok := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if shard.Err != nil || !ok {
			continue
		}
		for _, d := range resp.Dirs {
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					name := fmt.Sprintf("%s:%d", t.Topic, p.Partition)
					l, ok := out[name]
					if !ok {
						l = LogSize{map[int32]int64{}, map[int32]map[int32]int64{}}
						out[name] = l
					}
					l.Sizes[shard.Meta.NodeID] += p.Size
					if b := api.TagValue(&p.UnknownTags, api.ReplicaLagTag); b != nil {
						l.lacks[shard.Meta.NodeID] = api.DecodeReplicaLag(b)
					}
				}
			}
		}
	}
	return out
}

// Reassignments holds the reassignments in progress, by TOPIC:PARTITION.
type Reassignments map[string]kmsg.ListPartitionReassignmentsResponseTopicPartition

// of returns the reassignment of a partition, if it has one.
func (r Reassignments) of(topic string, partition int32) (kmsg.ListPartitionReassignmentsResponseTopicPartition, bool) {
	move, ok := r[topic+":"+strconv.Itoa(int(partition))]
	return move, ok
}

// Counts returns the number of replicas that a partition is gaining and losing.
func (r Reassignments) Counts(topic string, partition int32) (adding, removing int) {
	move, _ := r.of(topic, partition)
	return len(move.AddingReplicas), len(move.RemovingReplicas)
}

// ListReassignments asks for the reassignments of all topics. The result is empty if the broker refuses the request,
// so that users without permissions on the cluster can still describe their topics.
func ListReassignments(ctx context.Context, adm Client) (Reassignments, error) {
	moves, err := requireReassignments(ctx, adm)
	if Refused(err) {
		return Reassignments{}, nil
	}
	return moves, err
}

// requireReassignments is ListReassignments for callers that must not mistake a refusal for an empty list.
func requireReassignments(ctx context.Context, adm Client) (Reassignments, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest() // kadm cannot request all topics
	resp, err := adm.askController(ctx, req)
	if err != nil {
		return nil, err
	}
	list := resp.(*kmsg.ListPartitionReassignmentsResponse)
	if err := kerr.ErrorForCode(list.ErrorCode); err != nil {
		return nil, BrokerError("listing the reassignments", err, TextOf(list.ErrorMessage))
	}
	out := Reassignments{}
	for _, t := range list.Topics {
		for _, p := range t.Partitions {
			out[fmt.Sprintf("%s:%d", t.Topic, p.Partition)] = p
		}
	}
	return out, nil
}

// OffsetOf returns a listed offset, or nil if the leader did not report it.
func OffsetOf(listed kadm.ListedOffsets, topic string, partition int32) *int64 {
	if o, ok := listed.Lookup(topic, partition); ok && o.Err == nil {
		return &o.Offset
	}
	return nil
}

// TopicPartition parses TOPIC or TOPIC:PARTITION. The partition is -1 for a whole topic.
func TopicPartition(s string) (topic string, partition int32, err error) {
	topic, number, ok := strings.Cut(s, ":")
	if !ok {
		return topic, -1, nil
	}
	n, err := strconv.ParseInt(number, 10, 32)
	if err != nil || n < 0 || topic == "" {
		return "", 0, Invalid("%q is not TOPIC or TOPIC:PARTITION", s)
	}
	return topic, int32(n), nil
}

// GrowthEffect describes the effect of adding partitions to topics.
func GrowthEffect(topics string) string {
	return "more partitions in " + topics + " cannot be undone, and send most keys to another partition: their new " +
		"records are not ordered after the old ones, except in a queue that orders by key, and compaction cannot " +
		"replace or delete the old ones"
}

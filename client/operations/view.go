package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// FreeText returns the free space, or a dash.
func (d *DiskSpace) FreeText() string {
	if d.FreeBytes == nil {
		return "-"
	}
	return humanize.Bytes(*d.FreeBytes)
}

// Node describes one broker.
type Node struct {
	ID      int32  `json:"id"`
	Address string `json:"address"`
	Rack    string `json:"rack,omitempty"`
	Up      bool   `json:"up"`
	api.NodeInfo
	Leads    int `json:"leads"`
	Replicas int `json:"replicas"`
	// Bytes is the size of the broker's replicas, or nil if it did not respond.
	Bytes *int64 `json:"bytes"`
	DiskSpace

	unresponsive bool // the request for its sizes timed out
}

// DiskSpace describes the disk with a broker's data.
type DiskSpace struct {
	FreeBytes *int64 `json:"free_bytes"` // nil if the broker did not respond
	DiskBytes *int64 `json:"disk_bytes"`
}

// State returns a text such as "up" or "down, drained".
func (n *Node) State() string { return stateText(n.Up, n.Leaving, n.Drained, n.DiskFull) }

// View describes the cluster. Its parts come from several requests, so it is not a consistent snapshot.
type View struct {
	ID         string
	Controller int32
	Nodes      []Node // all registered brokers, sorted by ID
	Partitions []PartitionState
	temporary  map[string]bool // the topics of temporary queues
}

// ViewNodes returns a View that has only the registered brokers and their states.
func ViewNodes(ctx context.Context, adm Client) (*View, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	req.UnknownTags.Set(api.NodeTag, nil)
	answer, err := adm.askController(ctx, req)
	resp, _ := answer.(*kmsg.DescribeClusterResponse)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("describing the cluster: %w", err)
	}
	v := &View{ID: resp.ClusterID, Controller: resp.ControllerID}
	for _, b := range resp.Brokers {
		n := Node{ID: b.NodeID, Address: hostPort(b.Host, b.Port), Rack: TextOf(b.Rack), Up: !b.IsFenced}
		// Ignore the error: Apache Kafka does not send this tag, and another Balsa version may send different content.
		_ = json.Unmarshal(api.TagValue(&b.UnknownTags, api.NodeTag), &n.NodeInfo)
		v.Nodes = append(v.Nodes, n)
	}
	slices.SortFunc(v.Nodes, func(a, b Node) int { return int(a.ID - b.ID) })
	return v, nil
}

// ViewCluster is ViewNodes plus the partitions and the sizes of their replicas. It omits offsets.
func ViewCluster(ctx context.Context, adm Client) (*View, error) {
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return nil, err
	}
	details, err := adm.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	moves, err := ListReassignments(ctx, adm)
	if err != nil {
		return nil, err
	}
	short, cancel := context.WithTimeout(ctx, StatusTimeout/3) // a hanging broker must not use up the whole timeout
	defer cancel()
	logs, err := adm.DescribeAllLogDirs(short, nil)
	if se := (*kadm.ShardErrors)(nil); err != nil && (!errors.As(err, &se) || se.AllFailed) {
		return nil, fmt.Errorf("asking for the sizes of replicas: %w", err)
	}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			v.Partitions = append(v.Partitions, newPartitionState(p, moves))
		}
	}
	v.count(logs)
	return v, nil
}

// findTemporary finds the topics of temporary queues, which cannot move to another broker. It checks only topics with a
// single replica.
func (v *View) findTemporary(ctx context.Context, adm Client) error {
	var single []string
	for _, p := range v.Partitions {
		if len(v.Nodes) > 1 && p.Partition == 0 && len(p.Replicas) == 1 {
			single = append(single, p.Topic)
		}
	}
	queues, err := QueuesOfTopics(ctx, adm, single...)
	v.temporary = map[string]bool{}
	for topic, q := range queues {
		v.temporary[topic] = q.Temporary
	}
	return err
}

// down returns the brokers that are not up and not being decommissioned.
func (v *View) down() (brokers []int32) {
	for _, n := range v.Nodes {
		if !n.Up && !n.Leaving {
			brokers = append(brokers, n.ID)
		}
	}
	return brokers
}

// count adds up, for each broker, its replicas, the partitions that it leads, and its bytes.
func (v *View) count(logs kadm.DescribedAllLogDirs) {
	type key struct {
		topic string
		part  int32
	}
	at := make(map[key]*PartitionState, len(v.Partitions))
	nodes := make(map[int32]*Node, len(v.Nodes))
	for i := range v.Nodes {
		nodes[v.Nodes[i].ID] = &v.Nodes[i]
	}
	for i := range v.Partitions {
		p := &v.Partitions[i]
		at[key{p.Topic, p.Partition}] = p
		for _, id := range p.Replicas {
			if n := nodes[id]; n != nil {
				n.Replicas++
			}
		}
		if n := nodes[p.Leader]; n != nil {
			n.Leads++
		}
	}
	for id := range logs {
		if n := nodes[id]; n != nil {
			n.Bytes = new(int64)
		}
	}
	logs.Each(func(d kadm.DescribedLogDir) {
		if n := nodes[d.Broker]; n != nil && d.TotalBytes > 0 {
			n.FreeBytes, n.DiskBytes = &d.UsableBytes, &d.TotalBytes
		}
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if s := at[key{p.Topic, p.Partition}]; s != nil {
				s.Sizes[d.Broker] = p.Size
			}
			if n := nodes[d.Broker]; n != nil {
				*n.Bytes += p.Size
			}
		})
	})
}

// target returns the replica set that a partition has, or will have after its reassignment.
func (s *PartitionState) target() []int32 {
	return except(s.Replicas, s.Removing)
}

// Size returns the size of the leader's replica. If that is unknown, it returns the largest known replica size.
func (s *PartitionState) Size() int64 {
	if n, ok := s.Sizes[s.Leader]; ok {
		return n
	}
	most := int64(0)
	for _, n := range s.Sizes {
		most = max(most, n)
	}
	return most
}

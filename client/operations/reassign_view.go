package operations

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// viewAssignments returns the brokers and the partitions of the given topics, or of all topics, without sizes. It omits
// topics that do not exist. Unlike ViewCluster it asks the controller, because a plan that is based on a broker's
// outdated metadata could undo the previous command.
func viewAssignments(ctx context.Context, adm Client, topics []string) (*View, error) {
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return nil, err
	}
	m, moves, err := readAssignments(ctx, adm, v.Controller, topics, requireReassignments)
	if err != nil {
		return nil, err
	}
	for _, t := range m.Topics {
		topic := TextOf(t.Topic)
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, BrokerError(topic, err, "")
		}
		for _, p := range t.Partitions {
			if move, ok := moves.of(topic, p.Partition); ok {
				p.Replicas = move.Replicas
			}
			v.Partitions = append(v.Partitions, newPartitionState(kadm.PartitionDetail{
				Topic: topic, Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
			}, moves))
		}
	}
	return v, nil
}

// readAssignments returns the controller's metadata, which does not distinguish old from new replicas, and the moves.
// It lists them before and after, so that a move that begins or ends in between is not mistaken for a higher factor.
func readAssignments(
	ctx context.Context, adm Client, controller int32, topics []string,
	list func(context.Context, Client) (Reassignments, error),
) (*kmsg.MetadataResponse, Reassignments, error) {
	moves, err := list(ctx, adm)
	if err != nil {
		return nil, nil, err
	}
	m, err := readMetadataFrom(ctx, adm.preferring(controller), topics)
	if err != nil {
		return nil, nil, err
	}
	later, err := list(ctx, adm)
	maps.Copy(moves, later)
	return m, moves, err
}

// ReadAssignments returns current metadata and the moves in progress. There are none if the user may not list them.
func ReadAssignments(ctx context.Context, adm Client, topics []string) (*kmsg.MetadataResponse, Reassignments, error) {
	controller := int32(-1)
	if v, err := ViewNodes(ctx, adm); err == nil {
		controller = v.Controller
	}
	return readAssignments(ctx, adm, controller, topics, ListReassignments)
}

// TargetFactor returns the replication factor that a partition has once its move, if any, has ended.
func (r Reassignments) TargetFactor(topic string, p kmsg.MetadataResponseTopicPartition) int {
	if move, ok := r.of(topic, p.Partition); ok {
		return len(except(move.Replicas, move.RemovingReplicas))
	}
	return len(p.Replicas)
}

// FactorRange returns the lowest and the highest TargetFactor of a topic's partitions.
func (r Reassignments) FactorRange(t kmsg.MetadataResponseTopic) (lowest, highest int) {
	for i, p := range t.Partitions {
		factor := r.TargetFactor(TextOf(t.Topic), p)
		if i == 0 || factor < lowest {
			lowest = factor
		}
		highest = max(highest, factor)
	}
	return lowest, highest
}

type requestFunc func(context.Context, kmsg.Request) (kmsg.Response, error)

// preferring returns a function that sends a request to the given broker, or to any broker if that fails.
func (a Client) preferring(broker int32) requestFunc {
	return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		if broker >= 0 {
			short, cancel := context.WithTimeout(ctx, ControllerWait)
			defer cancel()
			if resp, err := a.Kafka.Broker(int(broker)).Request(short, req); err == nil {
				return resp, nil
			}
		}
		return a.Kafka.Request(ctx, req)
	}
}

// optional returns a context for information that a command can do without. It leaves most of the time of ctx.
func (a Client) optional(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := a.optionalTimeout()
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	return context.WithTimeout(ctx, limit)
}

// viewForMoves is viewAssignments plus the sizes and the free space on the brokers that respond.
func viewForMoves(ctx context.Context, adm Client, topics []string) (*View, error) {
	v, err := viewAssignments(ctx, adm, topics)
	if err != nil {
		return nil, err
	}
	const mostNamed = 1000 // A larger request could exceed the size limit. The nil set stands for all partitions.
	var set kadm.TopicsSet
	if len(v.Partitions) <= mostNamed {
		for i := range v.Partitions {
			set.Add(v.Partitions[i].Topic, v.Partitions[i].Partition)
		}
	} else {
		adm.OptionalTimeout = StatusTimeout / 3
	}
	short, cancel := adm.optional(ctx)
	defer cancel()
	logs := kadm.DescribedAllLogDirs{}
	var mu sync.Mutex // guards logs
	var wg sync.WaitGroup
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if !n.Up {
			continue
		}
		wg.Go(func() {
			if dirs, err := adm.DescribeBrokerLogDirs(short, n.ID, set); err == nil {
				mu.Lock()
				defer mu.Unlock()
				logs[n.ID] = dirs
			} else {
				n.unresponsive = short.Err() != nil
			}
		})
	}
	wg.Wait()
	v.count(logs)
	v.findCramped(v.Partitions)
	return v, v.findTemporary(ctx, adm)
}

// node returns a registered broker, or nil.
func (v *View) node(id int32) *Node {
	for i := range v.Nodes {
		if v.Nodes[i].ID == id {
			return &v.Nodes[i]
		}
	}
	return nil
}

// isDown reports whether a broker is registered, but not alive.
func (v *View) isDown(id int32) bool {
	n := v.node(id)
	return n != nil && !n.Up
}

// isLeaving reports whether a broker is being decommissioned.
func (v *View) isLeaving(id int32) bool {
	n := v.node(id)
	return n != nil && n.Leaving
}

// isBalsa distinguishes Balsa from Apache Kafka, whose brokers report no version.
func (v *View) isBalsa() bool {
	return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.Version != "" })
}

// byName indexes the partitions by TOPIC:PARTITION.
func (v *View) byName() map[string]*PartitionState {
	index := make(map[string]*PartitionState, len(v.Partitions))
	for i := range v.Partitions {
		index[v.Partitions[i].Name()] = &v.Partitions[i]
	}
	return index
}

// namedSettings holds some settings of a topic or broker, by name.
type namedSettings map[string]kmsg.DescribeConfigsResponseResourceConfig

// readSettings returns the named settings of topics or brokers. It omits those that cannot be described, and returns
// an error only if a request has failed as a whole.
func readSettings(
	ctx context.Context, adm Client, of kmsg.ConfigResourceType, resources []string, names ...string,
) (map[string]namedSettings, error) {
	out := map[string]namedSettings{}
	var failures []error
	for some := range slices.Chunk(resources, maxDescribed) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: of, ResourceName: name, ConfigNames: names})
		}
		for _, shard := range adm.Kafka.RequestSharded(ctx, req) {
			if shard.Err != nil {
				failures = append(failures, shard.Err)
				continue
			}
			for _, r := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
				if r.ErrorCode != 0 {
					continue
				}
				out[r.ResourceName] = namedSettings{}
				for _, c := range r.Configs {
					out[r.ResourceName][c.Name] = c
				}
			}
		}
	}
	return out, joinFirst(failures)
}

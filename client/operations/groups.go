package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Values of the fields Type and State.
const (
	typeClassic = "classic"
	stateEmpty  = "Empty"
	stateStable = "Stable"
)

// ListedGroup is one row of `balsa group list`.
type ListedGroup struct {
	Group       string `json:"group"`
	Type        string `json:"type"`     // classic, consumer (KIP-848), share (KIP-932), streams or rocketmq
	Protocol    string `json:"protocol"` // consumer, connect, ...; empty if the group only stores offsets
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
}

// ListGroups asks every broker for the groups that it coordinates. If some brokers fail, it returns an error together
// with the groups of the other brokers.
func ListGroups(ctx context.Context, adm Client, states, types []string) ([]ListedGroup, error) {
	req := kmsg.NewPtrListGroupsRequest()
	rocketMQ := RocketMQGroups(ctx, adm)
	switch {
	case len(rocketMQ) == 0: // The coordinators do not know the type and the state of a RocketMQ group.
		req.StatesFilter, req.TypesFilter = states, types
	case !excludes(states, "Unused"): // They report this state only if they are asked for it.
		req.StatesFilter = states
	}
	groups, failures := []ListedGroup{}, []error(nil)
	for _, shard := range adm.Kafka.RequestSharded(ctx, req) {
		err := shard.Err
		if resp, ok := shard.Resp.(*kmsg.ListGroupsResponse); ok && err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
			for _, g := range resp.Groups {
				groups = append(groups, ListedGroup{g.Group, strings.ToLower(g.GroupType), g.ProtocolType, g.GroupState, shard.Meta.NodeID})
			}
		}
		if err != nil {
			failures = append(failures, BrokerError(fmt.Sprintf("broker %d", shard.Meta.NodeID), err, ""))
		}
	}
	if len(rocketMQ) > 0 {
		groups = slices.DeleteFunc(listRocketMQGroups(ctx, adm, groups, rocketMQ), func(g ListedGroup) bool {
			return excludes(states, g.State) || excludes(types, g.Type)
		})
	}
	slices.SortFunc(groups, func(a, b ListedGroup) int { return strings.Compare(a.Group, b.Group) })
	return groups, errors.Join(failures...)
}

// excludes reports whether a filter lacks a value. An empty filter has all values.
func excludes(filter []string, value string) bool {
	return len(filter) > 0 && !slices.ContainsFunc(filter, func(wanted string) bool { return strings.EqualFold(wanted, value) })
}

// GroupState describes a group of any type. `balsa group describe` prints it, and it is the input for computing lag and
// planning offset resets.
type GroupState struct {
	Group       string            `json:"group"`
	Type        string            `json:"type"`
	State       string            `json:"state"`
	Assignor    string            `json:"assignor"`
	Epoch       *int32            `json:"epoch,omitempty"` // set for consumer (KIP-848), share and streams groups
	Coordinator int32             `json:"coordinator"`
	Members     []GroupMember     `json:"members"`
	Lag         *GroupLag         `json:"offsets,omitempty"`
	Backlog     *api.GroupBacklog `json:"backlog,omitempty"` // see AddBacklog
	// Topology and Problem are set for a streams group. Problem says why its members cannot work, if they cannot.
	Topology []Subtopology `json:"topology,omitempty"`
	Problem  string        `json:"problem,omitempty"`

	popped []api.PopPartition // set for a RocketMQ group that reads with gRPC or POP
}

// GroupMember is a member of a group, with its partitions by topic.
type GroupMember struct {
	Member     string             `json:"member"`
	Instance   string             `json:"instance,omitempty"`
	Client     string             `json:"client"`
	Host       string             `json:"host"`
	Epoch      *int32             `json:"epoch,omitempty"`
	Partitions map[string][]int32 `json:"partitions"`
	// Topics has the subscriptions of a RocketMQ consumer. The brokers do not know its partitions.
	Topics []string `json:"topics,omitempty"`
	// Streams is set for a member of a streams group. Its partitions are those that its active tasks read.
	Streams *StreamsMember `json:"streams,omitempty"`

	Classic bool // uses the classic protocol in a KIP-848 group
	Share   bool `json:"-"` // member of a share group
}

// PartitionsText returns a text such as "orders:0,1 payments:2", or a dash.
func (m GroupMember) PartitionsText() string {
	parts := slices.Clone(m.Topics)
	for _, t := range sortedKeys(m.Partitions) {
		parts = append(parts, t+":"+humanize.Ints(m.Partitions[t]))
	}
	if len(parts) == 0 {
		return "-"
	}
	return strings.Join(parts, " ")
}

// DescribeGroup is DescribeGroups for one group.
func DescribeGroup(ctx context.Context, adm Client, group string) (*GroupState, error) {
	states, failures := DescribeGroups(ctx, adm, group)
	if len(states) == 0 {
		return nil, failures[group]
	}
	return states[0], nil
}

// DescribeGroups describes groups of any type. It returns the existing groups sorted by name, and the errors by group.
func DescribeGroups(ctx context.Context, adm Client, groups ...string) ([]*GroupState, map[string]error) {
	var states []*GroupState
	failures := map[string]error{}
	if len(groups) == 0 {
		return nil, failures
	}
	// A broker without KIP-848 returns an error. All groups are then described as classic groups.
	consumer, _ := adm.DescribeConsumerGroups(ctx, groups...)
	var others []string
	for _, name := range groups {
		if g, ok := consumer[name]; ok && g.Err == nil {
			states = append(states, consumerGroup(g))
		} else {
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		classic, err := adm.DescribeGroups(ctx, others...)
		for _, name := range others {
			g, ok := classic[name]
			switch {
			case !ok:
				failures[name] = BrokerError(name, cmp.Or(err, error(kerr.CoordinatorNotAvailable)), "")
			case errors.Is(g.Err, kerr.GroupIDNotFound), g.Err == nil && g.State == "Dead":
				failures[name] = errNoGroup(name)
			case g.Err != nil:
				failures[name] = BrokerError(name, g.Err, g.ErrMessage)
			default:
				states = append(states, classicGroup(g))
			}
		}
	}
	states = append(states, describeStreamsGroups(ctx, adm, failures)...)
	states = append(states, describeShareGroups(ctx, adm, failures)...)
	states = describeRocketMQGroups(ctx, adm, states, failures)
	slices.SortFunc(states, func(a, b *GroupState) int { return strings.Compare(a.Group, b.Group) })
	return states, failures
}

func consumerGroup(g kadm.DescribedConsumerGroup) *GroupState {
	s := &GroupState{
		Group: g.Group, Type: "consumer", State: g.State, Assignor: g.AssignorName, Epoch: &g.Epoch, Coordinator: g.Coordinator.NodeID,
		Members: []GroupMember{},
	}
	for _, m := range g.Members {
		out := GroupMember{Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Partitions: listed(m.Assignment)}
		out.Classic = m.MemberType == 0
		out.Instance = TextOf(m.InstanceID)
		s.Members = append(s.Members, out)
	}
	return s
}

func classicGroup(g kadm.DescribedGroup) *GroupState {
	s := &GroupState{Group: g.Group, Type: typeClassic, State: g.State, Assignor: g.Protocol, Coordinator: g.Coordinator.NodeID, Members: []GroupMember{}}
	for _, m := range g.Members {
		out := GroupMember{Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Partitions: map[string][]int32{}}
		out.Instance = TextOf(m.InstanceID)
		if a, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range a.Topics {
				topic := meta.Qualify(meta.QualifierOf(g.Group), t.Topic) // a team's members use its own names
				out.Partitions[topic] = slices.Sorted(slices.Values(t.Partitions))
			}
		}
		s.Members = append(s.Members, out)
	}
	return s
}

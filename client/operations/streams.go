package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// TypeStreams is the type of a streams group (KIP-1071), whose members are the threads of a Kafka Streams application.
const TypeStreams = "streams"

// stateNotReady is the state of a streams group whose topics do not fit its topology.
const stateNotReady = "NotReady"

// Subtopology is a part of a streams group's topology. Its task N reads partition N of each of its input topics.
type Subtopology struct {
	ID                 string   `json:"id"`
	Sources            []string `json:"source_topics,omitempty"`
	RepartitionSources []string `json:"repartition_source_topics,omitempty"`
	RepartitionSinks   []string `json:"repartition_sink_topics,omitempty"`
	Changelogs         []string `json:"changelog_topics,omitempty"`
}

// Inputs returns the topics that the subtopology reads.
func (s Subtopology) Inputs() []string { return slices.Concat(s.Sources, s.RepartitionSources) }

// StreamsMember has the properties that only a member of a streams group has.
type StreamsMember struct {
	Process  string            `json:"process"`
	Endpoint string            `json:"endpoint,omitempty"` // HOST:PORT for interactive queries
	Tags     map[string]string `json:"tags,omitempty"`
	Active   Tasks             `json:"active_tasks"`
	Standby  Tasks             `json:"standby_tasks"`
}

// TagsText returns a text such as "rack=2 zone=a", or a dash.
func (m StreamsMember) TagsText() string {
	var tags []string
	for _, key := range sortedKeys(m.Tags) {
		tags = append(tags, key+"="+m.Tags[key])
	}
	return cmp.Or(strings.Join(tags, " "), "-")
}

// Tasks has the sorted task numbers of each subtopology.
type Tasks map[string][]int32

// Text returns a text such as "0:0,1 1:2", or a dash.
func (t Tasks) Text() string { return GroupMember{Partitions: t}.PartitionsText() }

func tasksOf(list []kmsg.TaskIDs) Tasks {
	tasks := Tasks{}
	for _, t := range list {
		tasks[t.SubtopologyID] = slices.Sorted(slices.Values(t.Partitions))
	}
	return tasks
}

// describeStreamsGroups retries the groups that failed with "not found", in case they are streams groups. It returns
// the streams groups that it finds, and removes their entries from the map of failures.
func describeStreamsGroups(ctx context.Context, adm Client, failures map[string]error) (states []*GroupState) {
	names := slices.DeleteFunc(sortedKeys(failures), func(name string) bool { return !NotFound(failures[name]) })
	if len(names) == 0 {
		return nil
	}

	// The Kafka client does not route this request.
	byCoordinator := map[int32][]string{}
	for name, c := range adm.FindGroupCoordinators(ctx, names...) {
		if c.Err == nil {
			byCoordinator[c.NodeID] = append(byCoordinator[c.NodeID], name)
		}
	}
	unexplained := map[*GroupState]bool{}
	for coordinator, names := range byCoordinator {
		req := kmsg.NewPtrStreamsGroupDescribeRequest()
		req.Groups = names
		req.UnknownTags.Set(api.GroupProblemTag, nil)
		resp, err := adm.Kafka.Broker(int(coordinator)).RetriableRequest(ctx, req)
		if err != nil {
			for _, name := range names {
				if !lacksAPI(err) {
					failures[name] = BrokerError(name, err, "")
				}
			}
			continue
		}
		for _, g := range resp.(*kmsg.StreamsGroupDescribeResponse).Groups {
			switch err := kerr.ErrorForCode(g.ErrorCode); {
			case errors.Is(err, kerr.GroupIDNotFound), errors.Is(err, kerr.UnsupportedVersion):
			case err != nil:
				failures[g.Group] = BrokerError(g.Group, err, TextOf(g.ErrorMessage))
			default:
				delete(failures, g.Group)
				s := streamsGroup(&g, coordinator)
				problem := api.TagValue(&g.UnknownTags, api.GroupProblemTag)
				s.Problem = string(problem)
				unexplained[s] = problem == nil && s.State == stateNotReady
				states = append(states, s)
			}
		}
	}

	// The rest depends on the topics that exist.
	topics, err := topicsOfTopologies(ctx, adm, states)
	if err != nil {
		for _, s := range states {
			failures[s.Group] = BrokerError(s.Group, err, "")
		}
		return nil
	}
	for _, s := range states {
		s.addTaskPartitions(topics)
		if unexplained[s] {
			s.Problem = likelyProblem(s.Topology, topics)
		}
	}
	return states
}

// lacksAPI reports whether a request was not sent because the broker does not support it. The Kafka client does not
// export this error.
func lacksAPI(err error) bool { return strings.HasPrefix(err.Error(), "broker is too old") }

func streamsGroup(g *kmsg.StreamsGroupDescribeResponseGroup, coordinator int32) *GroupState {
	s := &GroupState{
		Group: g.Group, Type: TypeStreams, State: g.State, Assignor: TextOf(g.AssignorName), Epoch: new(g.Epoch),
		Coordinator: coordinator, Members: []GroupMember{},
	}
	if g.Topology != nil {
		for _, sub := range g.Topology.Subtopologies {
			s.Topology = append(s.Topology, Subtopology{
				ID: sub.SubtopologyID, Sources: sub.SourceTopics, RepartitionSinks: sub.RepartitionSinkTopics,
				RepartitionSources: topicNames(sub.RepartitionSourceTopics),
				Changelogs:         topicNames(sub.StateChangelogTopics),
			})
		}
	}

	for _, m := range g.Members {
		own := &StreamsMember{
			Process: m.ProcessID, Tags: map[string]string{},
			Active: tasksOf(m.Assignment.ActiveTasks), Standby: tasksOf(m.Assignment.StandbyTasks),
		}
		if e := m.UserEndpoint; e != nil {
			own.Endpoint = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
		for _, tag := range m.ClientTags {
			own.Tags[tag.Key] = tag.Value
		}
		s.Members = append(s.Members, GroupMember{
			Member: m.MemberID, Instance: TextOf(m.InstanceID), Client: m.ClientID, Host: m.ClientHost,
			Epoch: new(m.MemberEpoch), Partitions: map[string][]int32{}, Streams: own,
		})
	}
	return s
}

func topicNames(topics []kmsg.TopicInfo) (names []string) {
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	return names
}

// topicsOfTopologies describes the topics of the streams groups that have members.
func topicsOfTopologies(ctx context.Context, adm Client, groups []*GroupState) (kadm.TopicDetails, error) {
	var names []string
	for _, s := range groups {
		for _, sub := range s.Topology {
			if len(s.Members) > 0 {
				names = append(append(names, sub.Inputs()...), sub.Changelogs...)
			}
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	slices.Sort(names)
	return adm.ListTopicsWithInternal(ctx, slices.Compact(names)...)
}

// addTaskPartitions gives each member the partitions that its active tasks read.
func (s *GroupState) addTaskPartitions(topics kadm.TopicDetails) {
	for _, sub := range s.Topology {
		for _, topic := range sub.Inputs() {
			for _, m := range s.Members {
				// An input may have fewer partitions than its subtopology has tasks.
				tasks := m.Streams.Active[sub.ID]
				existing, _ := slices.BinarySearch(tasks, int32(len(topics[topic].Partitions)))
				if existing > 0 {
					m.Partitions[topic] = tasks[:existing]
				}
			}
		}
	}
}

// likelyProblem says why a streams group of Kafka is not ready. Kafka tells only the members, and its description omits
// which topics are joined, so the cause cannot always be determined.
func likelyProblem(topology []Subtopology, topics kadm.TopicDetails) string {
	sources, internal := map[string]bool{}, map[string]bool{}
	missing := func(topic string) bool { return errors.Is(topics[topic].Err, kerr.UnknownTopicOrPartition) }
	var uneven []string
	for _, sub := range topology {
		var counts []string
		distinct := map[int]bool{}
		for _, topic := range slices.Concat(sub.Inputs(), sub.Changelogs) {
			n := len(topics[topic].Partitions)
			switch {
			case !missing(topic):
				counts = append(counts, fmt.Sprintf("%s=%d", topic, n))
				distinct[n] = true
			case slices.Contains(sub.Sources, topic):
				sources[topic] = true
			default:
				internal[topic] = true
			}
		}
		if len(distinct) > 1 {
			uneven = append(uneven, counts...)
		}
	}

	const shown = 10
	list := func(set map[string]bool) string { return humanize.List(slices.Sorted(maps.Keys(set)), shown) }
	if len(sources) > 0 {
		return "Source topics " + list(sources) + " are missing."
	}
	var causes []string
	if len(uneven) > 0 {
		causes = append(causes, "Topics of one subtopology differ in their number of partitions: "+
			humanize.List(uneven, shown)+".")
	}
	if len(internal) > 0 {
		causes = append(causes, "Internal topics are missing: "+list(internal)+".")
	}
	return cmp.Or(strings.Join(causes, " "), "All topics exist, but an internal topic may have the wrong number of "+
		"partitions. The application's log has the cause.")
}

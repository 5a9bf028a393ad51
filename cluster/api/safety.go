package api

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// InSyncProbe is the path of the readiness probe for orchestrators, which stop the next broker when it succeeds.
const InSyncProbe = "/readyz/in-sync"

// NotReady begins the response of a probe that fails. The reason follows.
const NotReady = "not ready: "

// notReadyError is the beginning of a reason. Brokers of all versions send these texts, so they must not change.
type notReadyError string

func (e notReadyError) Error() string { return string(e) }

// A broker wraps these errors in the result of a probe, and a client finds them with errors.Is.
const (
	ErrDrained  notReadyError = "drained" // the probe fails for no other reason
	ErrStarting notReadyError = "creating the configured topics and queues"
)

// Is reports whether the response is a probe's failure for the given reason.
func (e *Error) Is(target error) bool {
	reason, ok := target.(notReadyError)
	return ok && strings.HasPrefix(e.Reason, NotReady+string(reason))
}

// Safety asks which brokers can stop now. An older broker responds with status 404.
func (c Client) Safety(ctx context.Context) (*Safety, error) {
	return fetch[Safety](ctx, c, http.MethodGet, "/v1/safety", "")
}

// Safety says which brokers can stop now, one at a time. It is the response of /v1/safety.
type Safety struct {
	// Unknown is the reason why the responding broker cannot tell. The other fields are then empty.
	Unknown string         `json:"unknown,omitempty"`
	Brokers []BrokerSafety `json:"brokers,omitempty"` // sorted by ID
	// TooFewReplicas has the partitions that accept no writes while any one of their brokers is stopped.
	TooFewReplicas PartitionSet `json:"too_few_replicas"`
	// MinISRCapped has the partitions whose min.insync.replicas exceeds their replication factor.
	MinISRCapped PartitionSet `json:"min_isr_capped"`
}

// Of returns the answer for one broker. A broker about which nothing is known cannot stop.
func (s *Safety) Of(id int32) BrokerSafety {
	if i := slices.IndexFunc(s.Brokers, func(b BrokerSafety) bool { return b.ID == id }); i >= 0 {
		return s.Brokers[i]
	}
	if s.Unknown != "" {
		return BrokerSafety{ID: id, Reason: s.Unknown}
	}
	return BrokerSafety{ID: id, Reason: "it is not registered"}
}

// BrokerSafety says whether a broker can stop now, and what would stop with it.
type BrokerSafety struct {
	ID int32 `json:"id"`
	Up bool  `json:"up"` // the broker has shown that it works
	// NotWorking is true if the broker is not up although its process runs.
	NotWorking bool `json:"not_working,omitempty"`
	// Fault is the reason for NotWorking, if it is known.
	Fault string `json:"fault,omitempty"`
	// CanStop is true if nothing would stop with the broker, except what has too few replicas to survive any stop.
	CanStop bool   `json:"can_stop"`
	Reason  string `json:"reason,omitempty"` // why it cannot stop
	// WaitsToStop is true if the broker has received a signal, and keeps running until the cluster can do without it.
	WaitsToStop bool `json:"waits_to_stop,omitempty"`
	// NeededBy has the partitions that need the broker until more of their other replicas are confirmed.
	NeededBy PartitionSet `json:"needed_by"`
	// TooFewReplicas has the partitions that stop with the broker even if all their replicas are in sync.
	TooFewReplicas PartitionSet `json:"too_few_replicas"`
	// StopsController is true if the controller would have no majority without the broker.
	StopsController bool `json:"stops_controller"`
	// Unconfirmed has the partitions whose replica on this broker is not known to be a voter with the whole log.
	Unconfirmed PartitionSet `json:"unconfirmed"`
	// HasMetadata is true if the broker has confirmed that it has the controller's log.
	HasMetadata bool `json:"has_metadata"`
}

// PartitionSet counts partitions, and names up to 100 of their topics.
type PartitionSet struct {
	Partitions int      `json:"partitions"`
	Topics     []string `json:"topics,omitempty"` // sorted
	MoreTopics bool     `json:"more_topics,omitempty"`
}

const (
	maxSetTopics   = 100
	maxShownTopics = 5
)

// Add counts a partition of a topic.
func (s *PartitionSet) Add(topic string) {
	s.Partitions++
	switch i, named := slices.BinarySearch(s.Topics, topic); {
	case named:
	case len(s.Topics) < maxSetTopics:
		s.Topics = slices.Insert(s.Topics, i, topic)
	default:
		s.MoreTopics = true
	}
}

// Names returns the first few topics, for use in a sentence.
func (s *PartitionSet) Names() string {
	var quoted []string
	for _, topic := range s.Topics[:min(len(s.Topics), maxShownTopics)] {
		quoted = append(quoted, strconv.Quote(topic))
	}
	if len(s.Topics) > maxShownTopics {
		return strings.Join(quoted, ", ") + " and others"
	}
	return strings.Join(quoted, ", ")
}

package group

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator"
)

// phase is the state of a classic group. A generation is logged when its leader's assignments arrive in SyncGroup, and
// again when a static member is replaced or the last member leaves. A rebalance in progress is lost in a coordinator
// failover, and the clients' retries restart it.
//
//	Empty -> PreparingRebalance: a member joins
//	PreparingRebalance -> CompletingRebalance: all members have joined or timed out; new generation
//	PreparingRebalance -> Empty: no member is left; new generation
//	CompletingRebalance -> Stable: the leader's assignments are logged
//	CompletingRebalance, Stable -> PreparingRebalance: members join, leave or change
type phase int8

const (
	phaseEmpty phase = iota
	phasePreparing
	phaseCompleting
	phaseStable
)

func (p phase) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[p]
}

// consumerProtocol is the protocol type of consumers, the only one whose subscriptions the broker parses.
const consumerProtocol = "consumer"

// classic is the coordinator's in-memory state of a classic group. Changing it requires the group's exclusive lock,
// except for the members' deadlines.
type classic struct {
	phase   phase
	initial bool  // this is the first rebalance of an empty group, which waits out the full delay
	since   int64 // start of the phase, in Unix ms

	generation   int32
	protocolType string
	protocol     string // "" while empty
	leader       string

	members map[string]*member
	order   []*member         // in join order
	static  map[string]string // instance id -> member id
	support map[string]int    // protocol -> number of members that support it
	pending map[string]*alarm // member ids that were issued but have not joined, with their timeouts
	joining int               // members with a waiting JoinGroup

	newMember  bool // a member joined during the current initial rebalance delay
	joinAlarm  alarm
	syncAlarm  alarm
	syncing    map[string]struct{} // members that know the generation but have not sent SyncGroup
	subscribed map[string]struct{} // the consumers' topics, or nil if unknown
}

type member struct {
	id                   string
	instance             *string
	clientID, clientHost string
	rebalance, session   time.Duration
	protocols            []kmsg.JoinGroupRequestProtocol
	assignment           []byte

	isNew    bool      // has not yet received a generation
	deadline time.Time // end of the session
	alarm    alarm     // checks deadline

	join chan<- *kmsg.JoinGroupResponse // the waiting request, if any; capacity 1
	sync chan<- *kmsg.SyncGroupResponse
}

func newClassic() *classic {
	return &classic{members: map[string]*member{}, static: map[string]string{}, support: map[string]int{}, pending: map[string]*alarm{}}
}

// loadClassic restores a group from its logged state. It is Stable, or Empty if it has no members.
func loadClassic(c *Classic) *classic {
	k := newClassic()
	if c == nil {
		return k
	}
	k.generation, k.protocolType, k.protocol, k.leader, k.since = c.Generation, c.ProtocolType, c.Protocol, c.Leader, c.StateTime
	for i := range c.Members {
		m := &c.Members[i]
		rebalance := m.RebalanceTimeoutMillis
		if rebalance < 0 {
			rebalance = m.SessionTimeoutMillis
		}
		k.insert(&member{
			id: m.ID, instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost,
			rebalance: millis(rebalance), session: millis(m.SessionTimeoutMillis), assignment: m.Assignment,
			protocols: []kmsg.JoinGroupRequestProtocol{{Name: c.Protocol, Metadata: m.Subscription}},
		})
	}
	if len(k.members) > 0 {
		k.phase = phaseStable
	}
	k.subscribed = k.subscriptions()
	return k
}

func millis(n int32) time.Duration { return time.Duration(max(n, 0)) * time.Millisecond }

// record returns the group's current state as it is logged.
func (k *classic) record() *Classic {
	c := &Classic{ProtocolType: k.protocolType, Generation: k.generation, Protocol: k.protocol, Leader: k.leader, StateTime: k.since}
	for _, m := range k.order {
		c.Members = append(c.Members, ClassicMember{
			ID: m.id, InstanceID: m.instance, ClientID: m.clientID, ClientHost: m.clientHost,
			RebalanceTimeoutMillis: int32(m.rebalance.Milliseconds()), SessionTimeoutMillis: int32(m.session.Milliseconds()),
			Subscription: m.metadata(k.protocol), Assignment: m.assignment,
		})
	}
	return c
}

// enter begins a phase.
func (k *classic) enter(p phase, now time.Time) {
	k.initial = p == phasePreparing && k.phase == phaseEmpty
	k.phase, k.since = p, now.UnixMilli()
}

// idle reports whether the group has neither members nor pending member ids.
func (k *classic) idle() bool { return len(k.members) == 0 && len(k.pending) == 0 }

// accepts reports whether the group has room for a joining member. During a rebalance only the members that have
// rejoined are counted, so an oversized group rejects the members that rejoin last.
func (k *classic) accepts(memberID string, size int) bool {
	m := k.members[memberID]
	if m == nil && k.pending[memberID] == nil && len(k.pending) >= size {
		return false // too many member ids were issued to clients that have not joined yet
	}
	switch k.phase {
	case phaseEmpty:
		return true
	case phasePreparing:
		return m != nil && m.join != nil || k.joining < size
	default:
		return m != nil || len(k.members) < size
	}
}

// supports reports whether a member with these protocols is compatible with the other members.
func (k *classic) supports(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if protocolType == "" || len(protocols) == 0 {
		return false
	}
	if k.phase == phaseEmpty {
		return true
	}
	return k.protocolType == protocolType && slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		return len(k.members) == 0 || k.support[p.Name] == len(k.members)
	})
}

// validate checks that a member, static or not, is in the group under that id.
func (k *classic) validate(memberID string, instance *string) (*member, error) {
	if instance != nil {
		switch id, ok := k.static[*instance]; {
		case !ok:
			return nil, kerr.UnknownMemberID
		case id != memberID:
			return nil, kerr.FencedInstanceID
		}
	}
	m := k.members[memberID]
	if m == nil {
		return nil, kerr.UnknownMemberID
	}
	return m, nil
}

// insert adds a member, and makes it the leader if there is none.
func (k *classic) insert(m *member) {
	k.members[m.id] = m
	k.order = append(k.order, m)
	if m.instance != nil {
		k.static[*m.instance] = m.id
	}
	if k.leader == "" {
		k.leader = m.id
	}
	k.count(m, 1)
	if m.join != nil {
		k.joining++
	}
	k.forget(m.id)
}

// count adds n to k.support for each of the member's protocols. A protocol that the member lists twice is counted once.
func (k *classic) count(m *member, n int) {
	for i := range m.protocols {
		name := m.protocols[i].Name
		if slices.ContainsFunc(m.protocols[:i], func(p kmsg.JoinGroupRequestProtocol) bool { return p.Name == name }) {
			continue
		}
		if k.support[name] += n; k.support[name] == 0 {
			delete(k.support, name)
		}
	}
}

// remove removes a member or a pending member id.
func (k *classic) remove(id string) {
	k.forget(id)
	m := k.members[id]
	if m == nil {
		return
	}
	m.alarm.stop()
	delete(k.members, id)
	delete(k.syncing, id)
	k.order = slices.DeleteFunc(k.order, func(o *member) bool { return o == m })
	if m.instance != nil && k.static[*m.instance] == id {
		delete(k.static, *m.instance)
	}
	k.count(m, -1)
	if m.join != nil {
		k.joining--
	}
	if k.leader == id {
		k.leader = ""
		if len(k.order) > 0 {
			k.leader = k.order[0].id
		}
	}
}

// forget removes a pending member id.
func (k *classic) forget(id string) {
	if a := k.pending[id]; a != nil {
		a.stop()
		delete(k.pending, id)
	}
}

// rejoin updates a rejoining member and sets its waiting request, which may be nil.
func (k *classic) rejoin(m *member, protocols []kmsg.JoinGroupRequestProtocol, rebalance, session time.Duration, wait chan<- *kmsg.JoinGroupResponse) {
	k.count(m, -1)
	m.protocols, m.rebalance, m.session = protocols, rebalance, session
	k.count(m, 1)
	k.await(m, wait)
}

// await stores the response channel of the member's waiting JoinGroup. If an earlier JoinGroup is still waiting, it
// gets REBALANCE_IN_PROGRESS.
func (k *classic) await(m *member, wait chan<- *kmsg.JoinGroupResponse) {
	if m.join != nil {
		m.join <- joinError(m.id, kerr.RebalanceInProgress)
		k.joining--
	}
	if m.join = wait; wait != nil {
		k.joining++
	}
}

// answerJoin answers the member's waiting JoinGroup, if there is one.
func (k *classic) answerJoin(m *member, resp *kmsg.JoinGroupResponse) bool {
	if m.join == nil {
		return false
	}
	m.join <- resp
	m.join = nil
	k.joining--
	return true
}

// answerSync answers the member's waiting SyncGroup, if there is one.
func (k *classic) answerSync(m *member, resp *kmsg.SyncGroupResponse) bool {
	if m.sync == nil {
		return false
	}
	m.sync <- resp
	m.sync = nil
	return true
}

// replaceStatic gives a static member a new id. Waiting requests with the old id get FENCED_INSTANCE_ID.
func (k *classic) replaceStatic(instance, oldID, newID string) *member {
	m := k.members[oldID]
	k.answerJoin(m, joinError(oldID, kerr.FencedInstanceID))
	k.answerSync(m, syncError(kerr.FencedInstanceID))
	k.rename(m, instance, newID)
	return m
}

func (k *classic) rename(m *member, instance, id string) {
	old := m.id
	delete(k.members, old)
	delete(k.syncing, old)
	k.members[id], k.static[instance] = m, id
	if k.leader == old {
		k.leader = id
	}
	m.id = id
}

// electJoined keeps the leader if it has rejoined, and otherwise elects the first member that has. It returns false if
// no member has rejoined.
func (k *classic) electJoined() bool {
	if l := k.members[k.leader]; l != nil && l.join != nil {
		return true
	}
	for _, m := range k.order {
		if m.join != nil {
			k.leader = m.id
			return true
		}
	}
	return false
}

// allJoined reports whether every member and pending id has joined.
func (k *classic) allJoined() bool { return k.joining == len(k.members) && len(k.pending) == 0 }

// choose selects, among the protocols that all members support, the protocol that most members prefer. In a tie, the
// preference of the earliest member wins.
func (k *classic) choose() string {
	votes := map[string]int{}
	best := ""
	for _, m := range k.order {
		for i := range m.protocols {
			if name := m.protocols[i].Name; k.support[name] == len(k.members) {
				votes[name]++
				break
			}
		}
	}
	for _, m := range k.order {
		for i := range m.protocols {
			if name := m.protocols[i].Name; votes[name] > votes[best] {
				best = name
			}
		}
	}
	return best
}

// next starts the next generation, which is empty if there are no members.
func (k *classic) next(now time.Time) {
	k.generation++
	k.protocol = k.choose()
	if len(k.members) == 0 {
		k.leader = ""
		k.enter(phaseEmpty, now)
	} else {
		k.enter(phaseCompleting, now)
	}
	k.subscribed = k.subscriptions()
	k.syncing = map[string]struct{}{}
}

// subscriptions returns the topics that the members subscribe to. It returns nil if they are not consumers or a
// member's metadata cannot be parsed.
func (k *classic) subscriptions() map[string]struct{} {
	if k.protocolType != consumerProtocol {
		return nil
	}
	topics := map[string]struct{}{}
	for _, m := range k.order {
		var meta kmsg.ConsumerMemberMetadata
		if err := meta.ReadFrom(m.metadata(k.protocol)); err != nil {
			return nil
		}
		for _, t := range meta.Topics {
			topics[t] = struct{}{}
		}
	}
	return topics
}

// subscribes reports whether the members may be consuming a topic. It is true for consumers with unknown subscriptions.
func (k *classic) subscribes(topic string) bool {
	if k.subscribed == nil {
		return k.protocolType == consumerProtocol
	}
	_, ok := k.subscribed[topic]
	return ok
}

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (k *classic) rebalanceTimeout() time.Duration {
	var d time.Duration
	for _, m := range k.order {
		d = max(d, m.rebalance)
	}
	return d
}

// joined builds a member's JoinGroup response for the current generation. The response to the group leader includes the
// member list.
func (k *classic) joined(m *member) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID, resp.Generation, resp.LeaderID = m.id, k.generation, k.leader
	resp.Protocol, resp.ProtocolType = new(k.protocol), new(k.protocolType)
	if m.id == k.leader {
		resp.Members = k.memberList()
	}
	return resp
}

func (k *classic) memberList() []kmsg.JoinGroupResponseMember {
	list := make([]kmsg.JoinGroupResponseMember, 0, len(k.order))
	for _, m := range k.order {
		list = append(list, kmsg.JoinGroupResponseMember{MemberID: m.id, InstanceID: m.instance, ProtocolMetadata: m.metadata(k.protocol)})
	}
	return list
}

// synced builds a member's SyncGroup response.
func (k *classic) synced(m *member) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.Protocol, resp.ProtocolType, resp.MemberAssignment = new(k.protocol), new(k.protocolType), m.assignment
	if resp.MemberAssignment == nil {
		resp.MemberAssignment = []byte{}
	}
	return resp
}

// metadata returns the member's metadata for a protocol.
func (m *member) metadata(protocol string) []byte {
	for i := range m.protocols {
		if m.protocols[i].Name == protocol {
			return m.protocols[i].Metadata
		}
	}
	return []byte{}
}

// matches reports whether the member's protocols and metadata are unchanged.
func (m *member) matches(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// newMemberID returns an id that is never reused, so a stale client cannot be mistaken for another member.
func newMemberID(clientID string, instance *string) string {
	if instance != nil {
		clientID = *instance
	}
	id := uuid.NewString()
	return clientID[:min(len(clientID), math.MaxInt16-len(id)-1)] + "-" + id // must fit a Kafka string
}

func joinError(memberID string, err error) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID, resp.Generation, resp.ErrorCode = memberID, -1, code(err)
	return resp
}

func syncError(err error) *kmsg.SyncGroupResponse {
	if errors.Is(err, coordinator.ErrLoading) { // clients treat COORDINATOR_LOAD_IN_PROGRESS as fatal in SyncGroup
		err = kerr.RebalanceInProgress
	}
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode, resp.MemberAssignment = code(err), []byte{}
	return resp
}

// stop stops all of the group's timers.
func (k *classic) stop() {
	k.joinAlarm.stop()
	k.syncAlarm.stop()
	for _, a := range k.pending {
		a.stop()
	}
	for _, m := range k.order {
		m.alarm.stop()
	}
}

package group

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/pattern"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// apiError is a Kafka error with a message for the client.
type apiError struct {
	code    *kerr.Error
	message string
}

func (r *apiError) Error() string { return r.code.Message + ": " + r.message }
func (r *apiError) Unwrap() error { return r.code }

func refuse(code *kerr.Error, format string, args ...any) error {
	return &apiError{code, fmt.Sprintf(format, args...)}
}

// draftInput holds everything besides the group itself that a decision depends on.
type draftInput struct {
	image     *meta.Image
	now       time.Time
	assignors []string // the first is the default
	maxSize   int
	groups    census // of this partition of __consumer_offsets
	share     bool   // the group id belongs to a share group
	group     config.Group
	// noRoom is set while memory is too short for a new group, and noMember is the refusal of a new member.
	noRoom, noMember error
	// refresh requests a check for topic changes even if no subscription has changed.
	refresh bool
	// sees maps each regular expression to a function that reports whether a topic may be described. The function
	// belongs to the subscriber that sent the latest heartbeat. The map is owned by consumerLeaderState and outlives
	// the draft.
	sees map[string]func(topic string) bool
	// matched caches the topics of each regular expression. It is owned like sees, and may be nil.
	matched map[string]*regexMatches
	// streams is owned like sees. Only the decisions on a streams group use it.
	streams        *streamsLeaderState
	maxStreamsSize int

	// classic is the group's in-memory classic state, or nil if it is not a classic group.
	classic                  *classic
	mayUpgrade, mayDowngrade bool
	classicSize              int // group.max.size
}

// draft is a decision on a consumer group in progress: the records to append, and the group as it will be afterwards.
// Every change is made by a record, which the draft replays exactly as the replicas will.
type draft struct {
	draftInput
	id      string
	c       *ConsumerGroup
	private bool // d.c is the draft's own copy and may be modified
	records []Record
	bump    bool // the group needs a new epoch and target assignment
	removed bool // members were removed

	admitted     bool                 // a heartbeat other than a leave was accepted
	assigned     bool                 // members got a new target assignment
	delayed      bool                 // a streams group is in its initial delay
	endpointList []endpointPartitions // see endpoints

	// final means that the response cannot be taken back, such as an assignment or a fencing error. The coordinator
	// must then verify that it is still the leader, even if there are no records to append.
	final bool

	upgraded   bool     // the draft converts a classic group to KIP-848
	downgraded *classic // the resulting classic group, after a downgrade
	rebalance  bool     // that group needs a new assignment
}

// newDraft starts a decision. c is nil if the group does not exist, and is never modified.
func newDraft(w draftInput, id string, c *ConsumerGroup) *draft {
	d := &draft{draftInput: w, id: id, c: c}
	if d.sees == nil {
		d.sees = map[string]func(string) bool{}
	}
	if c == nil {
		d.c, d.private = newConsumerGroup(), true
	}
	return d
}

// put adds a record to the draft and applies it to the draft's group.
func (d *draft) put(r Record) {
	if !d.private {
		d.c, d.private = d.c.clone(), true
	}
	d.records = append(d.records, r)
	key, err := decodeKey(r.Key)
	if err == nil {
		var of string
		if of, err = key.of(); err == nil {
			err = d.c.replay(key.kind, of, r.Value)
		}
	}
	if err != nil {
		panic(fmt.Sprintf("group: a record of our own: %v", err))
	}
}

// dropMember deletes a member's records.
func (d *draft) dropMember(id string) {
	for _, kind := range []int16{kindConsumerCurrent, kindConsumerTargetOf, kindConsumerMember} {
		d.put(tombstone(d.c.schema().kind(kind), d.id, id))
	}
	if d.c.Streams != nil {
		delete(d.streams.reported, id)
	}
}

// remove takes a member out of the group.
func (d *draft) remove(m *Member) {
	d.dropMember(m.ID)
	d.dropRegexes()
	if m.Streams.Endpoint != nil {
		d.streams.endpointsChanged()
	}
	d.bump, d.removed = true, true
}

// dropRegexes removes the regular expressions that no member uses any more.
func (d *draft) dropRegexes() {
	if len(d.c.Regexes) == 0 {
		return
	}
	used := d.c.regexes()
	for _, regex := range slices.Sorted(maps.Keys(d.c.Regexes)) {
		if !used[regex] {
			delete(d.sees, regex)
			d.put(tombstone(kindConsumerRegex, d.id, regex))
		}
	}
}

// regexes returns the regular expressions that members subscribe to.
func (c *ConsumerGroup) regexes() map[string]bool {
	used := map[string]bool{}
	for _, m := range c.Members {
		if m.Regex != nil && *m.Regex != "" {
			used[*m.Regex] = true
		}
	}
	return used
}

// resolve matches the regular expressions against the topics and reports whether a result changed. As in Kafka, only
// topics that the subscriber may describe match. A new coordinator adds no topics until a subscriber has sent a
// heartbeat.
func (d *draft) resolve() (changed bool) {
	used := d.c.regexes()
	maps.DeleteFunc(d.matched, func(regex string, _ *regexMatches) bool { return !used[regex] })
	for _, regex := range slices.Sorted(maps.Keys(used)) {
		m := d.matched[regex]
		if m == nil {
			re, err := pattern.Compile(regex)
			if err != nil {
				// Heartbeats validate patterns, so only a log written by another implementation can contain an invalid
				// pattern.
				continue
			}
			m = &regexMatches{matches: re.MatchString, group: d.id}
			if d.matched != nil {
				d.matched[regex] = m
			}
		}
		sees, have := d.sees[regex], d.c.Regexes[regex]
		if sees == nil {
			sees = func(topic string) bool { return slices.Contains(have.Topics, topic) }
		}
		var topics []string
		for _, name := range m.update(d.image) {
			if sees(name) {
				topics = append(topics, name)
			}
		}
		if have, known := d.c.Regexes[regex]; !known || !slices.Equal(have.Topics, topics) {
			d.put(regexRecord(d.id, regex, resolved{Topics: topics, Version: int64(d.image.Version), TimeMillis: d.now.UnixMilli()}))
			changed = true
		}
	}
	return changed
}

// subscription returns the sorted topics that a member subscribes to by name or by regular expression. It includes
// topics that do not exist.
func (c *ConsumerGroup) subscription(m *Member) []string {
	if m.Regex == nil || *m.Regex == "" {
		return m.Topics
	}
	all := slices.Concat(m.Topics, c.Regexes[*m.Regex].Topics)
	slices.Sort(all)
	return slices.Compact(all)
}

// hash digests the subscribed topics. A change requires a new assignment.
func (d *draft) hash() int64 {
	topics := map[string]bool{}
	for _, m := range d.c.Members {
		for _, name := range d.c.subscription(m) {
			topics[name] = true
		}
	}
	return hashTopics(d.image, slices.Sorted(maps.Keys(topics)))
}

// hashTopics digests the names, IDs and partition counts of those of the sorted topics that exist.
func hashTopics(img *meta.Image, topics []string) int64 {
	h := fnv.New64a()
	var b []byte
	for _, name := range topics {
		if t := img.Topic(name); t != nil {
			b = binary.AppendUvarint(b[:0], uint64(len(name)))
			b = append(append(b, name...), t.ID[:]...)
			_, _ = h.Write(binary.AppendUvarint(b, uint64(len(t.Partitions))))
		}
	}
	return int64(h.Sum64())
}

// updateTarget bumps the group epoch and computes a new target assignment, if needed.
func (d *draft) updateTarget() {
	if len(d.c.Members) > 0 && (d.bump || d.refresh) {
		if d.resolve() {
			d.bump = true
		}
		if d.hash() != d.c.Hash {
			d.bump = true
		}
	}
	d.refresh = false
	if d.bump {
		d.bumpEpoch(groupEpoch{Epoch: d.c.Epoch, Hash: d.hash()})
	}
	if d.c.Epoch <= d.c.AssignmentEpoch {
		return
	}
	spec := assignor.Spec{Topics: map[assignor.TopicID]int32{}}
	for _, m := range d.c.Members {
		member := assignor.Member{ID: m.ID, Current: d.c.Target[m.ID]}
		if m.InstanceID != nil {
			member.InstanceID = *m.InstanceID
		}
		for _, name := range d.c.subscription(m) {
			if t := d.image.Topic(name); t != nil {
				id := assignor.TopicID(t.ID)
				member.Topics = append(member.Topics, id)
				spec.Topics[id] = int32(len(t.Partitions))
			}
		}
		spec.Members = append(spec.Members, member)
	}
	d.putTargets(assignor.ByName[d.c.assignor(d.assignors)](spec))
}

// bumpEpoch records the group epoch that follows e.
func (d *draft) bumpEpoch(e groupEpoch) {
	e.Epoch++
	e.Since = 0
	if len(d.c.Members) == 0 {
		e.Since = d.now.UnixMilli()
	}
	d.put(d.c.schema().epochRecord(d.id, e))
	d.bump = false
}

// putTargets records the target assignment of the current group epoch.
func (d *draft) putTargets(assignment assignor.Assignment) {
	for _, id := range slices.Sorted(maps.Keys(assignment)) {
		if have, known := d.c.Target[id]; !known || !equalPartitions(have, assignment[id]) {
			d.put(d.c.schema().targetRecord(d.id, id, assignment[id]))
		}
	}
	d.put(assignmentEpochRecord(d.c.schema(), d.id, d.c.Epoch))
	d.assigned = d.assigned || len(assignment) > 0
}

func equalPartitions(a, b assignor.Partitions) bool { return maps.EqualFunc(a, b, slices.Equal) }

// assignor returns the assignor that most members request, or the default.
func (c *ConsumerGroup) assignor(known []string) string {
	votes := map[string]int{}
	for _, m := range c.Members {
		if m.Assignor != nil && slices.Contains(known, *m.Assignor) {
			votes[*m.Assignor]++
		}
	}
	return slices.MaxFunc(known, func(a, b string) int { return cmp.Compare(votes[a], votes[b]) })
}

// advance reconciles a member one step toward its target assignment. The argument owned holds the partitions that the
// member reported, or is nil if it sent no list.
func (d *draft) advance(id string, owned assignor.Partitions) {
	m := d.c.Members[id]
	var next currentAssignment
	if d.c.Streams != nil {
		next = d.c.reconcileTasks(m, owned)
	} else {
		// A partition that this member was revoking has no other owner yet, so the member can take it back.
		free := func(tp topicPartition) bool { return m.Revoking.has(tp.topic, tp.partition) || d.c.isFree(tp, id) }
		next = reconcile(&m.currentAssignment, d.c.AssignmentEpoch, d.c.Target[id], owned, free)
	}
	if m.hasCurrent && next.equal(&m.currentAssignment) {
		return
	}
	d.put(d.c.schema().currentRecord(d.id, id, &next))
	if m.Streams.Endpoint != nil && !equalPartitions(m.Assigned.partitions(), next.Assigned.partitions()) {
		d.streams.endpointsChanged()
	}
}

// isFree reports whether no member but the given one owns a partition.
func (c *ConsumerGroup) isFree(tp topicPartition, member string) bool {
	owner, taken := c.owners[tp]
	return !taken || owner == member
}

func (a *currentAssignment) equal(b *currentAssignment) bool {
	return a.Epoch == b.Epoch && a.PreviousEpoch == b.PreviousEpoch && a.State == b.State &&
		a.Assigned.equal(b.Assigned) && a.Revoking.equal(b.Revoking)
}

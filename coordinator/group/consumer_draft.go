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
	"github.com/balsa-broker/balsa/coordinator/group/assignor"
	"github.com/balsa-broker/balsa/internal/pattern"
)

// refusal is a Kafka error with what to tell the client.
type refusal struct {
	code    *kerr.Error
	message string
}

func (r *refusal) Error() string { return r.code.Message + ": " + r.message }
func (r *refusal) Unwrap() error { return r.code }

func refuse(code *kerr.Error, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// world is what a decision on a consumer group looks at beside the group.
type world struct {
	image     *meta.Image
	now       time.Time
	assignors []string // the first is the default
	maxSize   int
	groups    int  // in this partition of __consumer_offsets
	share     bool // the name is that of a share group
	group     config.Group
	// refresh says that the topics are to be looked at though nobody's subscription changed.
	refresh bool
	// sees has, for each expression, the rights of the member that was heard of last and subscribes to it. It is the leader's, and lives on.
	sees map[string]func(topic string) bool

	// classic is the leader's side of the group as one of the classic protocol, nil when it is none.
	classic                  *classic
	mayUpgrade, mayDowngrade bool
	classicSize              int // of a classic group
}

// draft is a decision on a consumer group while it is being made: the group as it will be, and the records that make it
// so. Everything happens by records, which the draft replays as every replica will.
type draft struct {
	world
	id      string
	c       *ConsumerGroup
	private bool // c is a copy of the draft's own
	records []Record
	bump    bool // the partitions are to be divided anew
	removed bool // members have gone

	// final: what is answered cannot be taken back, be there a record of it or not: a member that hears of partitions, or
	// that it is none, believes it.
	final bool

	upgraded   bool     // from a classic group
	downgraded *classic // the classic group that it becomes
}

// newDraft begins a decision; c is nil for a group that does not exist. c is only read.
func newDraft(w world, id string, c *ConsumerGroup) *draft {
	d := &draft{world: w, id: id, c: c}
	if d.sees == nil {
		d.sees = map[string]func(string) bool{}
	}
	if c == nil {
		d.c, d.private = newConsumerGroup(), true
	}
	return d
}

// put decides on a record.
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

func (d *draft) drop(kind int16, of string) { d.put(tombstone(kind, d.id, of)) }

// remove takes a member out of the group.
func (d *draft) remove(m *Member) {
	d.drop(kindConsumerCurrent, m.ID)
	d.drop(kindConsumerTargetOf, m.ID)
	d.drop(kindConsumerMember, m.ID)
	d.dropRegexes()
	d.bump, d.removed = true, true
}

// dropRegexes forgets the expressions that no member uses any more.
func (d *draft) dropRegexes() {
	if len(d.c.Regexes) == 0 {
		return
	}
	used := d.c.regexes()
	for _, regex := range slices.Sorted(maps.Keys(d.c.Regexes)) {
		if !used[regex] {
			delete(d.sees, regex)
			d.drop(kindConsumerRegex, regex)
		}
	}
}

// regexes are the expressions that members are subscribed to.
func (c *ConsumerGroup) regexes() map[string]bool {
	used := map[string]bool{}
	for _, m := range c.Members {
		if m.Regex != nil && *m.Regex != "" {
			used[*m.Regex] = true
		}
	}
	return used
}

// resolve looks up what topics the expressions stand for, and says whether that changed. As in Kafka a member's rights decide which topics there
// are for it. A new leader has heard of no member yet: until then an expression stands for no new topic.
func (d *draft) resolve() (changed bool) {
	for _, regex := range slices.Sorted(maps.Keys(d.c.regexes())) {
		re, err := pattern.Compile(regex)
		if err != nil {
			continue // it was compiled when it came: only a log of another broker has it
		}
		sees, have := d.sees[regex], d.c.Regexes[regex]
		if sees == nil {
			sees = func(topic string) bool { return slices.Contains(have.Topics, topic) }
		}
		var topics []string
		for name := range d.image.Topics {
			if re.MatchString(name) && sees(name) {
				topics = append(topics, name)
			}
		}
		slices.Sort(topics)
		if have, known := d.c.Regexes[regex]; !known || !slices.Equal(have.Topics, topics) {
			d.put(regexRecord(d.id, regex, resolved{Topics: topics, Version: int64(d.image.Version), TimeMillis: d.now.UnixMilli()}))
			changed = true
		}
	}
	return changed
}

// subscription of a member: its topics and those of its expression, ascending, also such as do not exist.
func (c *ConsumerGroup) subscription(m *Member) []string {
	if m.Regex == nil || *m.Regex == "" {
		return m.Topics
	}
	all := slices.Concat(m.Topics, c.Regexes[*m.Regex].Topics)
	slices.Sort(all)
	return slices.Compact(all)
}

// hash is of what the subscribed topics are: another one calls for another division.
func (d *draft) hash() int64 {
	topics := map[string]bool{}
	for _, m := range d.c.Members {
		for _, name := range d.c.subscription(m) {
			topics[name] = true
		}
	}
	h := fnv.New64a()
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if t := d.image.Topics[name]; t != nil {
			b = binary.AppendUvarint(b[:0], uint64(len(name)))
			b = append(append(b, name...), t.ID[:]...)
			_, _ = h.Write(binary.AppendUvarint(b, uint64(len(t.Partitions))))
		}
	}
	return int64(h.Sum64())
}

// divide gives the group its next epoch and target assignment when something calls for it.
func (d *draft) divide() {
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
		e := groupEpoch{Epoch: d.c.Epoch + 1, Hash: d.hash()}
		if len(d.c.Members) == 0 {
			e.Since = d.now.UnixMilli()
		}
		d.put(groupEpochRecord(d.id, e))
		d.bump = false
	}
	if len(d.c.Members) == 0 || d.c.Epoch <= d.c.AssignmentEpoch {
		return
	}
	spec := assignor.Spec{Topics: map[assignor.TopicID]int32{}}
	for _, m := range d.c.Members {
		member := assignor.Member{ID: m.ID, Current: d.c.Target[m.ID]}
		if m.InstanceID != nil {
			member.InstanceID = *m.InstanceID
		}
		for _, name := range d.c.subscription(m) {
			if t := d.image.Topics[name]; t != nil {
				id := assignor.TopicID(t.ID)
				member.Topics = append(member.Topics, id)
				spec.Topics[id] = int32(len(t.Partitions))
			}
		}
		spec.Members = append(spec.Members, member)
	}
	assignment := assignor.ByName[d.assignor()](spec)
	for _, id := range slices.Sorted(maps.Keys(assignment)) {
		if have, known := d.c.Target[id]; !known || !equalPartitions(have, assignment[id]) {
			d.put(targetRecord(d.id, id, assignment[id]))
		}
	}
	d.put(assignmentEpochRecord(d.id, d.c.Epoch))
}

func equalPartitions(a, b assignor.Partitions) bool {
	return maps.EqualFunc(a, b, func(a, b []int32) bool { return slices.Equal(a, b) })
}

// assignor is the one that most of the members ask for; the default when nobody does.
func (d *draft) assignor() string {
	return d.c.assignor(d.assignors)
}

func (c *ConsumerGroup) assignor(known []string) string {
	votes := map[string]int{}
	for _, m := range c.Members {
		if m.Assignor != nil && slices.Contains(known, *m.Assignor) {
			votes[*m.Assignor]++
		}
	}
	return slices.MaxFunc(known, func(a, b string) int { return cmp.Compare(votes[a], votes[b]) })
}

// advance takes a member a step towards its target. owned is what it says it has; nil: it did not say.
func (d *draft) advance(id string, owned assignor.Partitions) {
	m := d.c.Members[id]
	next := reconcile(&m.currentAssignment, d.c.AssignmentEpoch, d.c.Target[id], owned, func(tp topicPartition) bool {
		owner, taken := d.c.owners[tp]
		return !taken || owner == id
	})
	if !m.hasCurrent || !next.equal(&m.currentAssignment) {
		d.put(currentRecord(d.id, id, &next))
	}
}

func (a *currentAssignment) equal(b *currentAssignment) bool {
	return a.Epoch == b.Epoch && a.PreviousEpoch == b.PreviousEpoch && a.State == b.State &&
		a.Assigned.equal(b.Assigned) && a.Revoking.equal(b.Revoking)
}

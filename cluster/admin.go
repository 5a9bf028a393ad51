package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

// TopicSpec describes a topic to create. A Partitions or ReplicationFactor of -1 selects the default. Assignment, if
// set, overrides both.
type TopicSpec struct {
	Name              string
	Internal          bool // clients may read the topic, but not write to it or delete it
	Partitions        int32
	ReplicationFactor int16
	Assignment        map[int32][]int32
	Configs           map[string]string
	// Temporary marks the topic of a temporary queue, whose Assignment may name a drained broker.
	Temporary bool
	// Origin is set for the copy of a mirror's source topic.
	Origin *meta.MirrorOrigin
}

// CreateTopics validates the topics against the newest image and proposes them to the controller. It returns one error
// per topic, nil on success. A *meta.Error carries a Kafka error code and a message.
//
// It returns when the topics exist on every broker (see Everywhere) and all reachable brokers know each partition's
// leader. If ctx ends first, topics that still lack a leader get ctx's error, although they exist.
func (n *Node) CreateTopics(ctx context.Context, specs []TopicSpec, validateOnly bool) ([]*meta.Topic, []error) {
	topics := make([]*meta.Topic, len(specs))
	errs := make([]error, len(specs))
	cmds := make([]meta.Command, len(specs))
	d := newTopicsDraft{n: n, Draft: meta.NewDraft(n.Image())}
	for i, s := range specs {
		cmds[i], topics[i], errs[i] = d.add(ctx, s)
	}
	if validateOnly {
		return topics, errs
	}
	refused := n.ctl.ProposeAll(ctx, cmds)
	img := n.Image()
	var created []int // indexes in specs
	for i := range specs {
		if errs[i] = cmp.Or(errs[i], refused[i]); errs[i] != nil {
			topics[i] = nil
			continue
		}
		topics[i] = cmp.Or(img.TopicByID(topics[i].ID), topics[i]) // the topic may have been deleted already
		created = append(created, i)
	}
	if len(created) == 0 {
		return topics, errs
	}
	// Every broker must know the new topics, because AMQP's default exchange routes to any topic by its name.
	incomplete := n.Everywhere(ctx)
	var electing []*meta.Topic
	var at []int // index in specs of each topic in electing
	for _, i := range created {
		errs[i] = incomplete
		if !n.ledWithoutElection(topics[i]) {
			electing, at = append(electing, topics[i]), append(at, i)
		}
	}
	for k, err := range n.awaitLeaders(ctx, electing) {
		errs[at[k]] = cmp.Or(err, incomplete)
	}
	return topics, errs
}

// ledWithoutElection reports whether every broker that has a new topic in its metadata also knows the topic's leaders.
func (n *Node) ledWithoutElection(t *meta.Topic) bool {
	if t.InMemory() {
		return true
	}
	for p := range int32(len(t.Partitions)) {
		if !n.Asleep(t.ID, p) {
			return false
		}
	}
	return true
}

// registrationGrace is how long CreateTopics waits for live brokers to be registered.
const registrationGrace = 2 * time.Second

// newTopicsDraft places the topics of one request. Each placement takes the earlier ones into account.
type newTopicsDraft struct {
	meta.Draft
	n        *Node
	made     []meta.Command
	ids      topicIDs
	deadline time.Time // when registrationGrace ends
}

// add returns the command that creates a topic, and the topic as it would be. On an error the command is nil.
func (d *newTopicsDraft) add(ctx context.Context, s TopicSpec) (meta.Command, *meta.Topic, error) {
	if err := validateTopic(d.Image(), s.Configs, d.n.Config()); err != nil {
		return nil, nil, invalidConfig(err)
	}
	if err := validateTiering(d.Image(), s.Configs, d.n.Remote()); err != nil {
		return nil, nil, invalidConfig(err)
	}
	if err := d.Image().CheckDeclared(s.Name, s.Configs); err != nil {
		return nil, nil, err
	}
	spec := meta.TopicSpec{
		Name: s.Name, Partitions: s.Partitions, ReplicationFactor: s.ReplicationFactor, Assignment: s.Assignment, Configs: s.Configs,
		Temporary: s.Temporary,
	}
	img := d.Image()
	nodes, err := meta.ValidateCreate(img, spec, d.n.placeable(img), d.n.policy(img))
	for errors.Is(err, meta.ErrInvalidFactor) && d.renew(ctx) {
		img = d.Image()
		nodes, err = meta.ValidateCreate(img, spec, d.n.placeable(img), d.n.policy(img))
	}
	if err != nil {
		return nil, nil, err
	}
	create := meta.CreateTopic{
		ID: d.ids.next(img), Name: s.Name, Internal: s.Internal, Partitions: nodes, Configs: s.Configs,
		DefaultFactor: s.ReplicationFactor == -1 && len(s.Assignment) == 0 && img.Feature(meta.FeatureBalsa) > 0,
	}
	var cmd meta.Command = create
	if s.Origin != nil {
		cmd = meta.CreateMirroredTopic{CreateTopic: create, MirrorOrigin: *s.Origin}
	}
	result, err := d.Apply(cmd)
	if err != nil {
		return nil, nil, err
	}
	d.made = append(d.made, cmd)
	t, _ := result.(*meta.Topic)
	return cmd, t, nil
}

// renew waits briefly and then restarts the draft from the newest image. A broker that has just joined may be alive but
// missing from the draft's image. renew returns false if no live broker is waiting for its registration, or if
// registrationGrace has passed.
func (d *newTopicsDraft) renew(ctx context.Context) bool {
	if d.deadline.IsZero() {
		d.deadline = time.Now().Add(registrationGrace)
	}
	img := d.Image()
	if !slices.ContainsFunc(d.n.alive.List(), func(id int32) bool { return !img.Unfenced(id) }) ||
		time.Now().After(d.deadline) || retry.Sleep(ctx, 20*time.Millisecond) != nil {
		return false
	}
	d.Draft = meta.NewDraft(d.n.Image())
	for _, cmd := range d.made {
		_, _ = d.Apply(cmd) // if this fails, the controller rejects the command too
	}
	return true
}

// placeable returns a function that reports whether a broker is unfenced, alive and not sick in this broker's view.
func (n *Node) placeable(img *meta.Image) func(int32) bool {
	return func(id int32) bool { return img.Unfenced(id) && n.Alive(id) && !n.sick(id) }
}

// defaultFactor is the replication factor if neither the request nor default.replication.factor sets one, provided that
// there are enough brokers.
const defaultFactor = 3

// policy returns the defaults and limits for new topics. An unset replication factor is the smaller of 3 and the
// cluster's size: the number of registered brokers or --bootstrap-expect, whichever is larger.
func (n *Node) policy(img *meta.Image) meta.Policy {
	c := n.Config()
	p := meta.Policy{
		DefaultPartitions: c.NumPartitions(), DefaultReplicationFactor: c.DefaultReplicationFactor(),
		MaxTopics: c.MaxTopics(), MaxPartitions: c.MaxPartitions(), MaxPartitionsPerTopic: c.MaxPartitionsPerTopic(),
	}
	if p.DefaultReplicationFactor <= 0 {
		expect := n.opt.BootstrapExpect
		for _, m := range n.gossip.Known() {
			expect = max(expect, m.Expect)
		}
		p.DefaultReplicationFactor = int16(min(defaultFactor, max(1, expect, len(img.Brokers))))
	}
	return p
}

// confirmGrace limits the wait for other brokers to learn a new topic's leaders. A live broker may be cut off from the
// controller.
const confirmGrace = 5 * time.Second

// awaitLeaders waits until this broker knows the leader of every partition of the topics, and then up to confirmGrace
// until the other live brokers do. It returns an error for each topic that still lacks a leader when ctx ends.
func (n *Node) awaitLeaders(ctx context.Context, topics []*meta.Topic) []error {
	if len(topics) == 0 {
		return nil
	}
	errs := make([]error, len(topics))
	waiting := topics
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
		waiting = slices.DeleteFunc(slices.Clone(waiting), func(t *meta.Topic) bool {
			// A topic that is missing from the image has been deleted in the meantime.
			return n.countKnownLeaders(t.ID, len(t.Partitions)) == len(t.Partitions) ||
				n.Image().TopicByID(t.ID) == nil
		})
		if len(waiting) == 0 {
			break
		}
		if pause.Wait(ctx) != nil {
			for i, t := range topics {
				if slices.Contains(waiting, t) {
					errs[i] = fmt.Errorf("cluster: topic %s was created, but only %d of its %d partitions have a leader: %w",
						t.Name, n.countKnownLeaders(t.ID, len(t.Partitions)), len(t.Partitions), ctx.Err())
				}
			}
			return errs
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmGrace)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range slices.DeleteFunc(n.alive.Peers(), n.sick) {
		wg.Go(func() {
			rest := topics
			for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
				if rest = n.missingLeadersAt(ctx, node, rest); len(rest) == 0 || pause.Wait(ctx) != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return errs
}

// missingLeadersAt returns the topics for which another broker does not know all leaders. It returns nil if that broker
// is unreachable.
func (n *Node) missingLeadersAt(ctx context.Context, node int32, topics []*meta.Topic) []*meta.Topic {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	missing, err := queryLeaders(topics,
		func(question []byte) ([]byte, error) { return n.Call(ctx, node, wire.KindConfirm, question) })
	if err != nil || !n.Alive(node) {
		return nil
	}
	return missing
}

// queryLeaders asks a broker which of the topics have a partition whose leader it does not know.
//
//	request:  rows of: topic ID (16 bytes) | number of partitions (uvarint)
//	response: rows of: number of partitions with a known leader (uvarint)
//
// Older brokers answer only the first row, so the request is repeated for the rest.
func queryLeaders(topics []*meta.Topic, ask func([]byte) ([]byte, error)) (missing []*meta.Topic, err error) {
	for len(topics) > 0 {
		var question []byte
		for _, t := range topics {
			question = binary.AppendUvarint(append(question, t.ID[:]...), uint64(len(t.Partitions)))
		}
		answer, err := ask(question)
		if err != nil {
			return nil, err
		}
		r := wire.Reader{Rest: answer}
		for first := true; len(topics) > 0 && (first || len(r.Rest) > 0); first = false {
			if led := r.Uvarint(); r.Bad || led < uint64(len(topics[0].Partitions)) {
				missing = append(missing, topics[0])
			}
			topics = topics[1:]
		}
	}
	return missing, nil
}

// countKnownLeaders counts the partitions of a topic whose leader this broker knows. It is 0 for an unknown topic.
func (n *Node) countKnownLeaders(id meta.TopicID, partitions int) (count int) {
	t := n.Image().TopicByID(id)
	if t == nil {
		return 0
	}
	for p := range min(partitions, len(t.Partitions)) {
		if _, ok := n.Leader(id, int32(p)); ok {
			count++
		}
	}
	return count
}

func (n *Node) answerConfirm(payload []byte) ([]byte, error) {
	var out []byte
	r := wire.Reader{Rest: payload}
	for first := true; first || len(r.Rest) > 0; first = false {
		var id meta.TopicID
		copy(id[:], r.Bytes(16))
		count := r.Uvarint()
		if r.Bad || count > meta.HardMaxPartitionsPerTopic {
			return nil, wire.ErrMalformed
		}
		out = binary.AppendUvarint(out, uint64(n.countKnownLeaders(id, int(count))))
	}
	return out, nil
}

func (n *Node) DeleteTopics(ctx context.Context, ids []meta.TopicID) []error {
	img, cmds := n.Image(), make([]meta.Command, len(ids))
	for i, id := range ids {
		cmds[i] = meta.DeleteTopic{ID: id, LastEpoch: n.lastEpoch(img, id)}
	}
	return n.ctl.ProposeAll(ctx, cmds)
}

// CreatePartitions grows a topic to count partitions. It returns when all live brokers know the new partitions'
// leaders, or when ctx ends.
func (n *Node) CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]int32, validateOnly bool) error {
	if err := checkNotMirrored(n.Image().Topic(topic)); err != nil {
		return err
	}
	return n.GrowTopic(ctx, topic, count, assignment, validateOnly)
}

// GrowTopic is like CreatePartitions, but also accepts a mirrored topic.
func (n *Node) GrowTopic(ctx context.Context, topic string, count int32, assignment [][]int32, validateOnly bool) error {
	img := n.Image()
	nodes, err := meta.ValidateGrow(img, topic, count, assignment, n.placeable(img), n.policy(img))
	if err != nil || validateOnly {
		return err
	}
	t := img.Topic(topic)
	result, err := n.ctl.Propose(ctx, meta.CreatePartitions{Topic: t.ID, From: int32(len(t.Partitions)), Partitions: nodes})
	if err != nil {
		return err
	}
	if grown, ok := result.(*meta.Topic); ok {
		return n.awaitLeaders(ctx, []*meta.Topic{grown})[0]
	}
	return nil
}

// Kinds of resources, with Kafka's numbers.
const (
	ResourceTopic         int8 = 2
	ResourceBroker        int8 = 4
	ResourceClientMetrics int8 = 16
	ResourceGroup         int8 = 32
)

// AlterConfigs sets configuration keys, and removes those whose value is nil. The resource is a topic, a group, a
// client metrics subscription, a broker ID ("1"), or "" for the whole cluster.
func (n *Node) AlterConfigs(ctx context.Context, resourceType int8, resource string, set map[string]*string, replaceAll bool) error {
	img := n.Image()
	var cmd meta.Command
	everywhere := resourceType == ResourceGroup || resourceType == ResourceBroker
	switch resourceType {
	case ResourceTopic:
		t := img.Topic(resource)
		if t == nil {
			return meta.ErrUnknownTopic
		}
		if replaceAll {
			set = keepHold(t, set)
		}
		set = meta.KeepRegistry(t.Configs, set, replaceAll)
		next := meta.Altered(t.Configs, set, replaceAll)
		if err := meta.KeepQueue(t.Configs, next, replaceAll); err != nil {
			return err
		}
		if err := meta.CheckQueueTopic(next); err != nil {
			return err
		}
		if err := cmp.Or(validateTopic(img, next, n.Config()), config.ValidateTierChange(t.Configs, next),
			validateTiering(img, next, n.Remote())); err != nil {
			return invalidConfig(err)
		}
		everywhere = config.SchemaRulesOf(next) != t.Schema
		cmd = meta.SetTopicConfigs{Topic: t.ID, Set: set, ReplaceAll: replaceAll}
	case ResourceBroker:
		node := int32(-1)
		if resource != "" {
			id, err := strconv.ParseInt(resource, 10, 32)
			if err != nil || img.Brokers[int32(id)] == nil {
				return meta.ErrUnknownBroker
			}
			node = int32(id)
		}
		for k, v := range set {
			if v == nil {
				continue
			}
			if err := config.ValidateBroker(k, *v); err != nil {
				return invalidConfig(err)
			}
		}
		if err := checkSchemaTopic(img, node, set); err != nil {
			return err
		}
		cmd = meta.SetBrokerConfigs{Node: node, Set: set, ReplaceAll: replaceAll}
	case ResourceGroup, ResourceClientMetrics:
		validate := func(c map[string]string) error { return config.ValidateGroup(c, n.Config()) }
		if resourceType == ResourceClientMetrics {
			resource, validate = meta.ClientMetricsKey(resource), config.ValidateClientMetrics
		}
		if err := validate(meta.Altered(img.GroupConfig(resource), set, replaceAll)); err != nil {
			return invalidConfig(err)
		}
		cmd = meta.SetGroupConfigs{Group: resource, Set: set, ReplaceAll: replaceAll}
		if img.Features.Epoch == 0 {
			// Brokers that predate feature levels could not decode the command. meta.Apply returns the error for this
			// case.
			_, _, err := meta.Apply(img, img.Version+1, cmd)
			return err
		}
	default:
		return &meta.Error{Code: meta.ErrInvalid.Code, Message: fmt.Sprintf("resource type %d has no configuration", resourceType)}
	}
	_, err := n.ctl.Propose(ctx, cmd)
	if err == nil && everywhere {
		// Wait until every broker has the new settings. A share group's start offset is fixed by its first fetch, which
		// any broker may serve, and broker settings such as super.users control access. Every broker enforces a
		// topic's schema rules for its own publishers.
		err = n.Everywhere(ctx)
	}
	return err
}

func invalidConfig(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return &meta.Error{Code: e.Code(), Message: e.Error()}
	}
	return err
}

// AlterClientQuotas applies the changes one by one and returns an error for each, nil on success.
func (n *Node) AlterClientQuotas(ctx context.Context, changes []meta.SetClientQuotas, validateOnly bool) []error {
	errs := make([]error, len(changes))
	for i, c := range changes {
		img := n.Image()
		if validateOnly || img.Features.Epoch == 0 {
			_, _, errs[i] = meta.Apply(img, img.Version+1, c)
			continue
		}
		_, errs[i] = n.ctl.Propose(ctx, c)
	}
	return errs
}

// ProducerIDs allocates a block of producer ids: [first, first+count).
func (n *Node) ProducerIDs(ctx context.Context) (first int64, count int, err error) {
	result, err := n.ctl.Propose(ctx, meta.AllocateProducerIDs{Node: n.self})
	if err != nil {
		return 0, 0, err
	}
	ids, ok := result.(meta.ProducerIDs)
	if !ok {
		return 0, 0, fmt.Errorf("cluster: the controller answered %T", result)
	}
	return ids.First, int(ids.Count), nil
}

// Package admin validates the changes of the metadata that clients and operators request, and proposes them to the
// controller. Permissions, quotas and the audit log belong to service/gateway.
package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Admin validates and carries out requests that change the metadata: topics, settings, users, reassignments and the
// states of brokers. It works on every broker.
type Admin struct {
	opt      Options
	self     int32
	log      *slog.Logger
	ctx      context.Context // ends when the broker stops
	metadata *metaclient.Client
	peers    *peers.View
	lease    *lease.Lease
	locator  *locate.Locator
	ctl      *controller.Controller
	planner  *moves.Planner
	deleted  *deletedNames
}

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
	// Needed marks a topic that the brokers create for messages or state that they have already accepted. Like an
	// internal topic, it is created although memory is short.
	Needed bool
	// Automatic marks a topic that is created only because a client has asked for its metadata. See
	// CheckAutomaticTopic.
	Automatic bool
	// Origin is set for the copy of a mirror's source topic.
	Origin *meta.MirrorOrigin
}

// CreateTopics validates the topics against the newest image and proposes them to the controller. It returns one error
// per topic, nil on success. A *meta.Error carries a Kafka error code and a message.
//
// It returns when the topics exist on every broker (see Everywhere) and all reachable brokers know each partition's
// leader. If ctx ends first, topics that still lack a leader get ctx's error, although they exist.
func (ad *Admin) CreateTopics(ctx context.Context, specs []TopicSpec, validateOnly bool) ([]*meta.Topic, []error) {
	topics := make([]*meta.Topic, len(specs))
	errs := make([]error, len(specs))
	cmds := make([]meta.Command, len(specs))
	d := newTopicsDraft{admin: ad, Draft: meta.NewDraft(ad.metadata.Image())}
	for i, s := range specs {
		cmds[i], topics[i], errs[i] = d.add(ctx, s)
	}
	if validateOnly {
		return topics, errs
	}
	if !slices.ContainsFunc(specs, func(s TopicSpec) bool { return !s.Internal && !s.Needed }) {
		ctx = peers.Needed(ctx)
	}
	refused := ad.ctl.ProposeAll(ctx, cmds)
	img := ad.metadata.Image()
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
	incomplete := ad.lease.Everywhere(ctx)
	var electing []*meta.Topic
	var at []int // index in specs of each topic in electing
	for _, i := range created {
		errs[i] = incomplete
		if !ad.locator.LedWithoutElection(topics[i]) {
			electing, at = append(electing, topics[i]), append(at, i)
		}
	}
	for k, err := range ad.locator.AwaitLeaders(ctx, electing) {
		errs[at[k]] = cmp.Or(err, incomplete)
	}
	return topics, errs
}

// registrationGrace is how long CreateTopics waits for live brokers to be registered.
const registrationGrace = 2 * time.Second

// newTopicsDraft places the topics of one request. Each placement takes the earlier ones into account.
type newTopicsDraft struct {
	meta.Draft
	admin    *Admin
	made     []meta.Command
	ids      topicIDs
	deadline time.Time // when registrationGrace ends
}

// add returns the command that creates a topic, and the topic as it would be. On an error the command is nil.
func (d *newTopicsDraft) add(ctx context.Context, s TopicSpec) (meta.Command, *meta.Topic, error) {
	if s.Automatic {
		if err := d.admin.CheckAutomaticTopic(s.Name, d.admin.metadata.Config().NumPartitions()); err != nil {
			return nil, nil, err
		}
	}
	if err := config.ValidateTopic(s.Configs, d.admin.metadata.Config()); err != nil {
		return nil, nil, invalidConfig(err)
	}
	if err := validateTiering(s.Configs, d.admin.opt.Remote); err != nil {
		return nil, nil, invalidConfig(err)
	}
	if err := meta.CheckDeclared(s.Name, s.Configs); err != nil {
		return nil, nil, err
	}
	if err := d.Image().CheckEndpoints(s.Name, s.Configs); err != nil {
		return nil, nil, err
	}
	spec := meta.TopicSpec{
		Name: s.Name, Partitions: s.Partitions, ReplicationFactor: s.ReplicationFactor, Assignment: s.Assignment, Configs: s.Configs,
		Temporary: s.Temporary,
	}
	img := d.Image()
	nodes, err := meta.ValidateCreate(img, spec, d.admin.peers.Placeable(img), d.admin.policy(img, s.Internal))
	for errors.Is(err, meta.ErrInvalidFactor) && d.renew(ctx) {
		img = d.Image()
		nodes, err = meta.ValidateCreate(img, spec, d.admin.peers.Placeable(img), d.admin.policy(img, s.Internal))
	}
	if err != nil {
		return nil, nil, err
	}
	create := meta.CreateTopic{
		ID: d.ids.next(img), Name: s.Name, Internal: s.Internal, Partitions: nodes, Configs: s.Configs,
		DefaultFactor: s.ReplicationFactor == -1 && len(s.Assignment) == 0,
	}
	if s.Automatic {
		create.ID = create.ID.AsAutomatic()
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
	if !slices.ContainsFunc(d.admin.peers.Liveness().List(), func(id int32) bool { return !img.Unfenced(id) }) ||
		time.Now().After(d.deadline) || retry.Sleep(ctx, 20*time.Millisecond) != nil {
		return false
	}
	d.Draft = meta.NewDraft(d.admin.metadata.Image())
	for _, cmd := range d.made {
		_, _ = d.Apply(cmd) // if this fails, the controller rejects the command too
	}
	return true
}

// policy returns the defaults and limits for new topics, or for new internal topics.
func (ad *Admin) policy(img *meta.Image, internal bool) meta.Policy {
	c := ad.metadata.Config()
	return meta.Policy{
		DefaultPartitions: c.NumPartitions(), DefaultReplicationFactor: ad.defaultFactor(img, internal),
		MaxTopics: c.MaxTopics(), MaxPartitions: c.MaxPartitions(), MaxPartitionsPerTopic: c.MaxPartitionsPerTopic(),
		Disks: ad.peers.Disks(),
	}
}

// defaultFactor returns the replication factor of a new topic that does not ask for one.
func (ad *Admin) defaultFactor(img *meta.Image, internal bool) int16 {
	// The cluster's size is the number of registered brokers or --bootstrap-expect, whichever is larger.
	size := max(1, len(img.Brokers), ad.opt.BootstrapExpect)
	for _, m := range ad.peers.Gossip().Known() {
		size = max(size, m.Expect)
	}

	configured := ad.metadata.Config().DefaultReplicationFactor()
	switch {
	case configured <= 0:
		return int16(meta.ReachableFactor(moves.DefaultFactor, size))
	case internal && size >= moves.DefaultFactor:
		// All groups and transactions depend on the internal topics, so a low default for other topics does not apply.
		// Smaller clusters keep that default, because two replicas tolerate no more failures than one.
		return max(configured, moves.DefaultFactor)
	}
	return configured
}

func (ad *Admin) DeleteTopics(ctx context.Context, ids []meta.TopicID) []error {
	img, cmds := ad.metadata.Image(), make([]meta.Command, len(ids))
	for i, id := range ids {
		cmds[i] = meta.DeleteTopic{ID: id, LastEpoch: ad.locator.LastEpoch(img, id)}
	}
	return ad.ctl.ProposeAll(ctx, cmds)
}

// CreatePartitions grows a topic to count partitions. It returns when all live brokers know the new partitions'
// leaders, or when ctx ends.
func (ad *Admin) CreatePartitions(
	ctx context.Context, topic string, count int32, assignment [][]int32, validateOnly bool,
) error {
	if err := checkNotMirrored(ad.metadata.Image().Topic(topic)); err != nil {
		return err
	}
	return ad.GrowTopic(ctx, topic, count, assignment, validateOnly)
}

// GrowTopic is like CreatePartitions, but also accepts a mirrored topic.
func (ad *Admin) GrowTopic(
	ctx context.Context, topic string, count int32, assignment [][]int32, validateOnly bool,
) error {
	img := ad.metadata.Image()
	nodes, err := meta.ValidateGrow(img, topic, count, assignment, ad.peers.Placeable(img), ad.policy(img, false))
	if err != nil || validateOnly {
		return err
	}
	t := img.Topic(topic)
	result, err := ad.ctl.Propose(ctx, meta.CreatePartitions{
		Topic: t.ID, From: int32(len(t.Partitions)),
		Partitions: nodes,
	})
	if err != nil {
		return err
	}
	if grown, ok := result.(*meta.Topic); ok {
		return ad.locator.AwaitLeaders(ctx, []*meta.Topic{grown})[0]
	}
	return nil
}

func invalidConfig(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return &meta.Error{Code: e.Code(), Message: e.Error()}
	}
	return err
}

// AlterClientQuotas applies changes of different entities, and returns an error for each, nil on success.
func (ad *Admin) AlterClientQuotas(ctx context.Context, changes []meta.SetClientQuotas, validateOnly bool) []error {
	img := ad.metadata.Image()
	if validateOnly {
		errs := make([]error, len(changes))
		for i, c := range changes {
			_, _, errs[i] = meta.Apply(img, img.Version+1, c)
		}
		return errs
	}

	cmds := make([]meta.Command, len(changes))
	for i, c := range changes {
		cmds[i] = c
	}
	return ad.ctl.ProposeAll(ctx, cmds)
}

// ProducerIDs allocates a block of producer ids: [first, first+count).
func (ad *Admin) ProducerIDs(ctx context.Context) (first int64, count int, err error) {
	result, err := ad.ctl.Propose(ctx, meta.AllocateProducerIDs{Node: ad.self})
	if err != nil {
		return 0, 0, err
	}
	ids, ok := result.(meta.ProducerIDs)
	if !ok {
		return 0, 0, fmt.Errorf("cluster: the controller answered %T", result)
	}
	return ids.First, int(ids.Count), nil
}

// keepHold adds a topic's hold to the settings that replace all of its own, unless they name the hold. A tool that
// applies the desired settings knows nothing of a restore.
func keepHold(t *meta.Topic, set map[string]*string) map[string]*string {
	if !t.OnHold() {
		return set
	}
	kept := map[string]*string{config.RestoreHold: new(t.Configs[config.RestoreHold])}
	maps.Copy(kept, set)
	return kept
}

// DeleteTogether deletes topics with as few commands as possible. Topics that do not exist are ignored. After an
// error, some of the topics may have been deleted.
func (ad *Admin) DeleteTogether(ctx context.Context, ids []meta.TopicID) error {
	for some := range slices.Chunk(ids, meta.MaxDeletedTopics) {
		if _, err := ad.ctl.Propose(ctx, meta.DeleteTopics{IDs: some}); err != nil {
			return err
		}
	}
	return nil
}

// SetParameters sets runtime parameters atomically. An empty value deletes a parameter. It returns when the change is
// in effect on every broker.
func (ad *Admin) SetParameters(ctx context.Context, changes ...meta.Parameter) error {
	return ad.lease.ChangeEverywhere(ctx, meta.SetParameters{Changes: changes})
}

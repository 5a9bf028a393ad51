package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// maxAutomaticTopics bounds the topics that one request creates by merely naming them.
const maxAutomaticTopics = 100

var (
	// ErrTooManyAutomatic refuses a topic beyond maxAutomaticTopics. A later request can create it.
	ErrTooManyAutomatic = refusal.Errorf(refusal.Throttled, "the request creates too many topics automatically")
	// ErrDeletionDisabled refuses the deletion of a topic or stream.
	ErrDeletionDisabled = refusal.Errorf(refusal.Forbidden,
		"topics cannot be deleted, because delete.topic.enable is false")
)

// NewTopic is a topic to create.
type NewTopic struct {
	admin.TopicSpec
	Malformed error

	// Result is set by CreateTopics. After a dry run, it is the topic as it would be.
	Result *meta.Topic
}

// CreateTopics creates topics of distinct names. A topic's settings can declare it as a queue or stream.
func (a *Admin) CreateTopics(ctx context.Context, topics []*NewTopic) []error {
	o := &a.s.g.o
	create := func(dryRun bool) func([]*NewTopic) []error {
		return func(topics []*NewTopic) []error {
			if err := a.buildWalls(ctx, topics, dryRun); err != nil {
				return slices.Repeat([]error{err}, len(topics))
			}
			specs := mapped(topics, func(t *NewTopic) admin.TopicSpec { return t.TopicSpec })
			results, errs := o.Cluster.CreateTopics(ctx, specs, dryRun)
			for i, result := range results {
				topics[i].Result = result
			}
			return errs
		}
	}

	admitted := topicAdmission{queues: map[string]int{}}
	k := steps[*NewTopic]{
		permit: a.permitNewTopic,
		validate: func(t *NewTopic) error {
			if err := admitted.admit(o.Image(), o.Config(), t); err != nil {
				return err
			}
			return a.s.checkRoutingKeys(t.queueArguments())
		},
		partitions: func(t *NewTopic) int { return int(t.PartitionCount(o.Config())) },
		commit:     create(false),
		audit:      listed("created topic", describeNewTopic),
	}

	// The creation repeats the placement, which is costly. It is needed beforehand only so that an invalid or repeated
	// creation does not count against a quota.
	if a.r.DryRun || a.s.Metered() {
		k.validateAll = create(true)
	}
	errs, _ := administer(ctx, a, topics, k)
	return errs
}

// queueArguments returns the virtual host and the arguments of the queue or stream that the topic declares, if any.
func (t *NewTopic) queueArguments() (vhost string, arguments map[string]any) {
	if q, _ := meta.ParseQueue(t.Name, t.Configs); q != nil { // a malformed setting is refused with the creation
		return q.VHost, q.Arguments
	}
	return "", nil
}

func (a *Admin) buildWalls(ctx context.Context, topics []*NewTopic, dryRun bool) error {
	if dryRun {
		return nil
	}
	for _, t := range topics {
		vhost, arguments := t.queueArguments()
		if err := a.s.buildWallFor(ctx, vhost, arguments); err != nil {
			return err
		}
	}
	return nil
}

func (a *Admin) permitNewTopic(t *NewTopic) error {
	create := onTopic(kmsg.ACLOperationCreate, t.Name)
	if err := a.authorize(create); err != nil || !a.isChecked() {
		return err
	}

	// A queue or stream needs the same permissions as its declaration. The validation refuses a malformed one.
	if q, _ := meta.ParseQueue(t.Name, t.Configs); q != nil {
		if err := a.authorize(auth.ToDeclareQueue(q.VHost, q.Name, q.Arguments)...); err != nil {
			return err
		}
		// Until the rules are migrated, those for the topic's name also apply to the queue.
		isAlias := !a.s.g.o.Image().HasScopes() && t.Name != q.Key().Resource()
		if isAlias && a.authorize(alterCluster) != nil {
			return a.s.denied(create)
		}
	}

	// ZeroMQ endpoints can act as any user.
	if t.Configs[config.ZeroMQEndpoints] != "" {
		return a.authorize(alterCluster)
	}
	return nil
}

// topicAdmission validates the new topics of one request, and counts those to which a limit applies.
type topicAdmission struct {
	queues    map[string]int // by virtual host
	automatic int
}

func (n *topicAdmission) admit(img *meta.Image, settings *config.Broker, t *NewTopic) error {
	if t.Malformed != nil {
		return t.Malformed
	}
	if err := t.CheckForClient(img, settings); err != nil {
		return err
	}
	if t.Automatic {
		n.automatic++
		if n.automatic > maxAutomaticTopics {
			return ErrTooManyAutomatic
		}
	}

	// Apply the checks of a declaration to a new queue or stream.
	q, _ := meta.ParseQueue(t.Name, t.Configs) // a malformed setting is refused when the topic is created
	if q == nil || img.Topic(t.Name) != nil {
		return nil
	}
	if strings.HasPrefix(q.Name, meta.ReservedPrefix) {
		return refuse(kerr.PolicyViolation, "the names of queues and streams cannot begin with %s", meta.ReservedPrefix)
	}
	if err := topology.CheckNewQueue(img, q, n.queues[q.VHost]); err != nil {
		return refuse(kerr.PolicyViolation, "%v", err)
	}
	n.queues[q.VHost]++
	return nil
}

func describeNewTopic(t *NewTopic) subject {
	s := subject{name: t.Name}
	if t.Result != nil && len(t.Result.Partitions) > 0 {
		partitions := t.Result.Partitions
		s.details = []string{fmt.Sprintf("partitions=%d, replicas=%d", len(partitions), len(partitions[0].Replicas))}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
		edit := admin.SettingEdit{Name: name, Value: new(t.Configs[name])}
		s.details = append(s.details, settingText(kmsg.ConfigResourceTypeTopic, edit))
	}
	return s
}

// TopicDeletion is a topic to delete.
type TopicDeletion struct {
	// Name is nil if the client has given the ID of a topic that does not exist.
	Name *string
	// Topic may be nil only if Malformed is set, or in a dry run.
	Topic     *meta.Topic
	Malformed error
}

// DeleteTopics deletes distinct topics.
func (a *Admin) DeleteTopics(ctx context.Context, deletions []TopicDeletion) []error {
	g := a.s.g
	errs, _ := administer(ctx, a, deletions, steps[TopicDeletion]{
		permit: func(d TopicDeletion) error {
			if d.Name == nil && d.Topic == nil {
				return nil
			}
			return a.authorize(onTopic(kmsg.ACLOperationDelete, *d.Name))
		},
		validate:   func(d TopicDeletion) error { return cmp.Or(g.checkDeletion(d.Topic), d.Malformed) },
		partitions: func(d TopicDeletion) int { return len(d.Topic.Partitions) },
		commit: func(deletions []TopicDeletion) []error {
			ids := mapped(deletions, func(d TopicDeletion) meta.TopicID { return d.Topic.ID })
			return g.o.Cluster.DeleteTopics(ctx, ids)
		},
		audit: listed("deleted topic", func(d TopicDeletion) subject { return subject{name: d.Topic.Name} }),
	})
	return errs
}

// checkDeletion refuses a client's deletion of a topic or stream, which may be nil.
func (g *Gateway) checkDeletion(t *meta.Topic) error {
	switch {
	case !g.o.Config().DeleteTopics():
		return ErrDeletionDisabled
	case t == nil:
		return nil
	case t.Internal:
		return refusal.Wrap(refusal.Forbidden, admin.RefuseInternal(t.Name))
	}
	if err := t.CheckDeletion(); err != nil {
		return refusal.Wrap(refusal.Forbidden, err)
	}
	return nil
}

// Growth adds partitions to a topic, until it has Count of them.
type Growth struct {
	Topic string
	Count int32
	// Assignment lists the replicas of each new partition. If it is nil, the cluster chooses them.
	Assignment [][]int32
	Malformed  error
}

// GrowTopic adds partitions to a topic.
func (a *Admin) GrowTopic(ctx context.Context, growth Growth) error {
	o := &a.s.g.o
	added := 0
	return administerOne(ctx, a, growth, steps[Growth]{
		permit: func(g Growth) error { return a.authorize(auth.OnRecords(kmsg.ACLOperationAlter, g.Topic)) },
		validate: func(g Growth) error {
			t := o.Image().Topic(g.Topic)
			switch {
			case t != nil && t.Internal:
				return admin.RefuseInternal(t.Name)
			case g.Malformed != nil:
				return g.Malformed
			case t == nil:
				return admin.ErrNoSuchTopic
			}
			added = int(g.Count) - len(t.Partitions)
			return cmp.Or(ctx.Err(), o.Cluster.CreatePartitions(ctx, g.Topic, g.Count, g.Assignment, true))
		},
		partitions: func(Growth) int { return added },
		commit: oneByOne(func(g Growth) error {
			return o.Cluster.CreatePartitions(ctx, g.Topic, g.Count, g.Assignment, false)
		}),
		audit: listed("added partitions to topic", func(g Growth) subject {
			return subject{g.Topic, []string{fmt.Sprintf("partitions=%d", g.Count)}}
		}),
	})
}

package topology

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Declare is a request to declare a queue or stream.
type Declare struct {
	VHost, Name string // if Name is empty, the broker generates a name
	// Passive only checks that the queue exists.
	Passive, Durable, Exclusive, AutoDelete bool
	Arguments                               fieldtable.Table
	Owner                                   string // the client's connection, which owns an exclusive queue
	// KeepsSettings is set if the client may not change the settings of the Kafka topic that has this name.
	KeepsSettings bool
	// MayDisplace is set if the client may delete the Kafka topic that has this name. See displaceUnused.
	MayDisplace bool
	// DryRun ends the declaration after its validation.
	DryRun bool

	// byBroker is set for a %DLQ% or %DELAY% queue that the broker declares. The default queue type and the limit on
	// the number of queues do not apply to it.
	byBroker bool
	// brokerOnly declares a queue to which only brokers may write.
	brokerOnly bool
}

// Info is the result of a declaration.
type Info struct {
	Name                string
	Messages, Consumers int64
}

// reserved is the prefix of names that only the broker may assign.
const reserved = meta.ReservedPrefix

// brokerWait is how long a declaration waits for enough live brokers to place the replicas.
const brokerWait = 5 * time.Second

// DeclareQueue creates a queue or stream, or checks that the existing queue is equivalent. It returns when the queue
// has a leader that all live brokers know.
func (s *Topology) DeclareQueue(ctx context.Context, d Declare) (Info, error) {
	// Some clients declare every queue that they consume from, including this pseudo-queue. Nothing is created.
	if d.Name == message.ReplyTo && d.Owner != "" {
		return Info{Name: d.Name, Consumers: 1}, nil
	}
	d = s.withDefaultType(d)
	if d.Passive && strings.HasPrefix(d.Name, message.ReplyTo) {
		there, err := s.rpc.MailboxExists(ctx, d.Name)
		if err == nil && !there && d.Name != message.ReplyTo {
			err = refusal.NoQueue(d.VHost, d.Name)
		}
		return Info{Name: d.Name, Consumers: 1}, err
	}
	if t := s.Node.Image().SharedTopic(d.VHost, d.Name); t != nil {
		return s.declareShared(ctx, d, t)
	}
	if !d.DryRun {
		s.displaceUnused(ctx, d)
	} else if t := s.displaceable(d); t != nil && s.StreamLength(ctx, t) == 0 {
		return Info{Name: d.Name}, nil
	}
	if !d.Passive && d.Name == "" {
		d.Name = serverNamed()
	} else if info, exists, err := s.declareExisting(ctx, d); exists {
		return info, err
	} else if d.Passive {
		return Info{}, refusal.NoQueue(d.VHost, d.Name)
	} else if strings.HasPrefix(d.Name, reserved) {
		return Info{}, refusal.Errorf(refusal.Forbidden, "queue name '%s' contains reserved prefix 'amq.*'", d.Name)
	}
	q, err := d.queue()
	if err != nil {
		return Info{}, err
	}
	if !d.byBroker { // refusing a %DLQ% or %DELAY% queue would lose messages
		release, err := s.creating.admit(s.Node.Image, q)
		if err != nil {
			return Info{}, err
		}
		defer release()
	}
	for began := time.Now(); ; {
		changed := s.Node.Changed()
		err := s.create(ctx, q, d)
		if err == nil {
			return Info{Name: d.Name}, nil
		}
		tooFew := errors.Is(err, meta.ErrInvalidFactor) || errors.Is(err, meta.ErrInvalidAssignment)
		if tooFew && time.Since(began) < brokerWait {
			select { // a broker that the queue needs may be only briefly unreachable
			case <-time.After(brokerWait / 20):
				continue
			case <-ctx.Done():
			}
		}
		if !errors.Is(err, meta.ErrTopicExists) {
			return Info{}, refusal.Of(fmt.Errorf("declare queue '%s' in vhost '%s': %w", d.Name, d.VHost, err))
		}
		// Another client has just created this queue, or a topic of the same name. This broker's metadata may not show
		// it yet.
		if info, exists, err := s.declareExisting(ctx, d); exists {
			return info, err
		}

		// Only an abandoned queue is replaced. Any other topic has reached this broker's metadata just now.
		if topic := s.Node.Image().Queue(d.VHost, d.Name); topic != nil && s.abandoned(topic) {
			if d.DryRun {
				return Info{Name: d.Name}, nil
			}
			if err := s.Node.Admin.DeleteTopics(ctx, []meta.TopicID{topic.ID})[0]; err == nil {
				continue
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Info{}, refusal.Of(ctx.Err())
		}
	}
}

// declareShared answers a declaration of a topic that another virtual host shares. Consumers often declare their stream
// first, so that succeeds, and changes nothing.
func (s *Topology) declareShared(ctx context.Context, d Declare, t *meta.Topic) (Info, error) {
	if !d.Passive && d.Arguments["x-queue-type"] != "stream" {
		return Info{}, refusal.Errorf(refusal.Invalid, "'%s' is a stream that another vhost shares", d.Name)
	}
	return Info{Name: d.Name, Messages: s.StreamLength(ctx, t)}, nil
}

// serverNamed generates a name for a queue that was declared without one.
func serverNamed() string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	return reserved + "gen-" + base64.RawURLEncoding.EncodeToString(b[:])
}

// queue validates the declaration and converts it to the form in which the metadata stores it.
func (d *Declare) queue() (*meta.Queue, error) {
	if !utf8.ValidString(d.Name) || len(d.Name) > meta.MaxQueueName {
		return nil, refusal.Errorf(refusal.Invalid, "the name of a queue is UTF-8 of up to %d bytes", meta.MaxQueueName)
	}
	if hasLineBreak(d.Name) && !d.byBroker {
		return nil, lineBreakInName("queue", d.Name)
	}
	if size := len(fieldtable.Append(nil, d.Arguments)); size > meta.MaxArguments {
		return nil, refusal.Errorf(refusal.Invalid, "the arguments of queue '%s' have %d bytes, the limit is %d",
			d.Name, size, meta.MaxArguments)
	}
	q := &meta.Queue{
		Name: d.Name, VHost: d.VHost, Durable: d.Durable, Exclusive: d.Exclusive, AutoDelete: d.AutoDelete, Arguments: options.PlainTable(d.Arguments),
		Stream: d.Arguments["x-queue-type"] == "stream",
	}
	q.BrokerOnly = d.brokerOnly
	if d.Exclusive {
		q.Owner = d.Owner
	}
	return q, refusal.Of(q.Check())
}

// NewPartitions returns how many partitions an active declaration would create. An invalid one counts as one.
func (d *Declare) NewPartitions(img *meta.Image) int {
	if strings.HasPrefix(d.Name, reserved) || img.Queue(d.VHost, d.Name) != nil {
		return 0
	}

	named := *d
	named.Name = cmp.Or(d.Name, reserved)
	q, err := named.queue()
	if err != nil {
		return 1
	}
	return int(q.Partitions())
}

// create creates the topic of the queue that a declaration describes.
func (s *Topology) create(ctx context.Context, q *meta.Queue, d Declare) error {
	img := s.Node.Image()
	spec := admin.TopicSpec{
		Name: img.NewTopicName(q.Key()), Partitions: q.Partitions(), ReplicationFactor: q.Factor(len(img.Brokers)), Configs: q.TopicConfigs(),
	}
	spec.Needed = d.byBroker
	s.placeTemporary(q, &spec)
	name, value := q.Config()
	spec.Configs[name] = value
	topics, errs := s.Node.Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, d.DryRun)
	if errs[0] == nil && !d.DryRun {
		s.track(topics[0])
		if q.InMemory {
			s.Node.Partition(topics[0].ID, 0) // opens the queue before the client uses it
		}
	}
	return errs[0]
}

// redeclareQueue answers a declaration of a queue that exists.
func (s *Topology) redeclareQueue(ctx context.Context, topic *meta.Topic, d Declare) (Info, error) {
	info := Info{Name: d.Name}
	if err := CheckOwner(topic, d.Owner); err != nil {
		return info, err
	}
	if !d.Passive {
		if err := s.checkEquivalent(topic, d); err != nil {
			return info, err
		}
		if err := s.keepRecords(ctx, topic, d); err != nil {
			return info, err
		}
	}
	if !topic.HasLedger() {
		info.Messages = s.StreamLength(ctx, topic)
		return info, nil
	}
	going := false
	err := s.rpc.EachLedger(ctx, topic, func(st rpc.Status) {
		info.Messages += st.Ready
		info.Consumers = max(info.Consumers, st.Consumers)
		going = going || st.Closed
	}, rpc.OpStatus)
	if err == nil && going {
		return info, errDeleting
	}
	return info, refusal.Of(err)
}

// errDeleting means that a queue is closed for deletion.
var errDeleting = errors.New("queue: it is being deleted")

// declareExisting answers a declaration if the queue exists. If the queue is being deleted, declareExisting waits until
// the deletion has finished or was abandoned. A passive declaration does not wait, and treats such a queue as missing.
func (s *Topology) declareExisting(ctx context.Context, d Declare) (info Info, exists bool, err error) {
	for {
		changed := s.Node.Changed()
		topic := s.Node.Image().Queue(d.VHost, d.Name)
		if topic == nil || s.abandoned(topic) {
			return Info{}, false, nil
		}
		info, err = s.redeclareQueue(ctx, topic, d)
		if s.Node.Image().TopicByID(topic.ID) == nil {
			continue // deleted meanwhile, and perhaps created again
		}
		switch {
		case err == nil:
			return info, true, s.awaitQueue(ctx, topic.ID)
		case !errors.Is(err, errDeleting):
			return info, true, err
		case d.Passive:
			return Info{}, false, nil
		}
		select {
		case <-changed:
		case <-time.After(deletingRetry):
		case <-ctx.Done():
			return Info{}, true, refusal.Of(ctx.Err())
		}
	}
}

// abandoned reports whether a topic is a temporary queue that counts as deleted for a declaration. That includes an
// exclusive queue of another broker that is fenced, because its client has probably reconnected to this one.
func (s *Topology) abandoned(t *meta.Topic) bool {
	img := s.Node.Image()
	mayBeTaken := t.Temporary() && t.Queue.Exclusive && t.Queue.Broker != s.Self && !img.Unfenced(t.Queue.Broker)
	return mayBeTaken || s.orphaned(img, t) || s.OwnerStopped(t)
}

// deletingRetry is how often a declaration checks a queue that is being deleted.
const deletingRetry = 50 * time.Millisecond

// withDefaultType adds the default queue type of the virtual host or the cluster to a declaration that names no type. As in RabbitMQ,
// a queue that could not be a quorum queue stays classic. A queue that exists keeps its type when the default changes.
func (s *Topology) withDefaultType(d Declare) Declare {
	eligible := d.Name != "" && d.Durable && !d.Passive && !d.Exclusive && !d.AutoDelete && !d.byBroker
	if !eligible || d.Arguments["x-queue-type"] != nil || d.Arguments[meta.ForwardExchange] != nil {
		return d
	}
	img := s.Node.Image()
	kind := cmp.Or(img.VHostSettings(d.VHost).DefaultQueueType, s.Node.Config().AMQPDefaultQueueType())
	if t := img.Queue(d.VHost, d.Name); kind == "classic" || (t != nil && t.HasLedger()) {
		return d
	}
	arguments := fieldtable.Table{}
	maps.Copy(arguments, d.Arguments)
	arguments["x-queue-type"] = kind
	d.Arguments = arguments
	return d
}

const (
	// lengthTimeout bounds the wait for the length of a stream. A declaration must not hang because a partition has no leader.
	lengthTimeout = 2 * time.Second
	// lengthsAtOnce bounds the partitions that are asked at the same time.
	lengthsAtOnce = 16
)

// StreamLength returns the number of messages that a stream retains. It counts offsets, so transaction markers and records that
// compaction has removed are included. It leaves out partitions whose leaders do not answer.
func (s *Topology) StreamLength(ctx context.Context, t *meta.Topic) int64 {
	length, _ := s.streamLength(ctx, t) // after an error, the sum over the other partitions is the best estimate
	return length
}

// streamLength is like StreamLength, but also returns an error if the result is incomplete.
func (s *Topology) streamLength(ctx context.Context, t *meta.Topic) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, lengthTimeout)
	defer cancel()
	var total atomic.Int64
	var group errgroup.Group
	group.SetLimit(lengthsAtOnce)
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		group.Go(func() error {
			_ = s.rpc.Flush(ctx, key) // a stream has no acknowledgements to flush, so this cannot fail
			answer, err := s.rpc.Ask(ctx, clusterwire.KindStream,
				binary.AppendVarint(rpc.Request(key, rpc.OnlyLength), 0), rpc.Retry)
			n, _ := binary.Uvarint(answer)
			total.Add(int64(n))
			return err
		})
	}
	err := group.Wait()
	return total.Load(), err
}

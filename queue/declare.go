package queue

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// Declare is a client's queue.declare.
type Declare struct {
	VHost, Name string // an empty name: the broker makes one
	// Passive only asks whether the queue exists.
	Passive, Durable, Exclusive, AutoDelete bool
	Arguments                               fieldtable.Table
	Owner                                   string // identifies the client's connection: an exclusive queue belongs to it

	byBroker bool // the broker needs the queue for dead letters or delayed messages, so no default queue type applies
}

// Info tells a client what it declared.
type Info struct {
	Name                string
	Messages, Consumers int64
}

// reserved begins names that only brokers give.
const reserved = "amq."

// silence is how long a declaration waits for brokers that it needs.
const silence = 5 * time.Second

// DeclareQueue makes a queue or a stream, or checks that the one of this name is the same. It returns when the queue has a leader that all
// living brokers know.
func (s *Service) DeclareQueue(ctx context.Context, d Declare) (Info, error) {
	if d.Name == ReplyTo && d.Owner != "" { // some clients declare whatever they consume from. It creates nothing
		return Info{Name: d.Name, Consumers: 1}, nil
	}
	d = s.withDefaultType(d)
	if d.Passive && strings.HasPrefix(d.Name, ReplyTo) {
		there, err := s.mailboxExists(ctx, d.Name)
		if err == nil && !there && d.Name != ReplyTo {
			err = noQueue(d.VHost, d.Name)
		}
		return Info{Name: d.Name, Consumers: 1}, err
	}
	if !d.Passive && d.Name == "" {
		d.Name = serverNamed()
	} else if info, exists, err := s.existing(ctx, d); exists {
		return info, err
	} else if d.Passive {
		return Info{}, noQueue(d.VHost, d.Name)
	} else if strings.HasPrefix(d.Name, reserved) {
		return Info{}, refusal.Errorf(refusal.Forbidden, "queue name '%s' contains reserved prefix 'amq.*'", d.Name)
	}
	q, err := d.queue()
	if err != nil {
		return Info{}, err
	}
	if err := checkQueueLimit(s.node.Image(), &d); err != nil {
		return Info{}, err
	}
	for began := time.Now(); ; {
		changed := s.node.Changed()
		err := s.create(ctx, q)
		if err == nil {
			return Info{Name: d.Name}, nil
		}
		if tooFew := errors.Is(err, meta.ErrInvalidFactor) || errors.Is(err, meta.ErrInvalidAssignment); tooFew && time.Since(began) < silence {
			select { // a broker that the queue needs has not been heard for a moment
			case <-time.After(silence / 20):
				continue
			case <-ctx.Done():
			}
		}
		if !errors.Is(err, meta.ErrTopicExists) {
			return Info{}, clientError(fmt.Errorf("declare queue '%s' in vhost '%s': %w", d.Name, d.VHost, err))
		}
		// Another client was first, with this queue or with the name of its topic. This broker may not know it yet.
		if info, exists, err := s.existing(ctx, d); exists {
			return info, err
		}
		if topic := s.node.Image().Queue(d.VHost, d.Name); topic != nil {
			if err := s.node.DeleteTopics(ctx, []meta.TopicID{topic.ID})[0]; err == nil {
				continue
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Info{}, clientError(ctx.Err())
		}
	}
}

// serverNamed makes a name for a queue that a client declared without one.
func serverNamed() string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	return reserved + "gen-" + base64.RawURLEncoding.EncodeToString(b[:])
}

// queue is what the metadata is to say of a new queue.
func (d *Declare) queue() (*meta.Queue, error) {
	if !utf8.ValidString(d.Name) || len(d.Name) > meta.MaxQueueName {
		return nil, refusal.Errorf(refusal.Invalid, "the name of a queue is UTF-8 of up to %d bytes", meta.MaxQueueName)
	}
	if HasLineBreak(d.Name) && !d.byBroker {
		return nil, lineBreakInName("queue", d.Name)
	}
	if size := len(fieldtable.Append(nil, d.Arguments)); size > meta.MaxArguments {
		return nil, refusal.Errorf(refusal.Invalid, "the arguments of queue '%s' have %d bytes, the limit is %d", d.Name, size, meta.MaxArguments)
	}
	q := &meta.Queue{
		Name: d.Name, VHost: d.VHost, Durable: d.Durable, Exclusive: d.Exclusive, AutoDelete: d.AutoDelete, Arguments: PlainTable(d.Arguments),
		Stream: d.Arguments["x-queue-type"] == "stream",
	}
	if d.Exclusive {
		q.Owner = d.Owner
	}
	return q, clientError(q.Check())
}

// create makes the topic of a queue.
func (s *Service) create(ctx context.Context, q *meta.Queue) error {
	img := s.node.Image()
	if img.Feature(meta.FeatureBalsa) < meta.QueuesLevel {
		return refusal.Errorf(refusal.Invalid, "%s", meta.NoQueues)
	}
	spec := cluster.TopicSpec{
		Name: img.NewTopicName(q.Key()), Partitions: q.Partitions(), ReplicationFactor: q.Factor(len(img.Brokers)), Configs: q.TopicConfigs(),
	}
	s.belongs(q, &spec)
	name, value := q.Config()
	spec.Configs[name] = value
	topics, errs := s.node.CreateTopics(ctx, []cluster.TopicSpec{spec}, false)
	if errs[0] == nil {
		s.track(topics[0])
	}
	return errs[0]
}

// declared answers a declaration of a queue that exists.
func (s *Service) declared(ctx context.Context, topic *meta.Topic, d Declare) (Info, error) {
	info := Info{Name: d.Name}
	if err := mayUse(topic, d.Owner); err != nil {
		return info, err
	}
	if !d.Passive {
		if err := s.equivalent(topic, d); err != nil {
			return info, err
		}
	}
	if !topic.HasLedger() {
		info.Messages = s.StreamLength(ctx, topic)
		return info, nil
	}
	going := false
	err := s.each(ctx, topic, func(st status) {
		info.Messages += st.ready
		info.Consumers = max(info.Consumers, st.members)
		going = going || st.closed
	}, opStatus)
	if err == nil && going {
		return info, errGoing
	}
	return info, clientError(err)
}

// errGoing says that a queue is being deleted.
var errGoing = errors.New("queue: it is being deleted")

// existing answers a declaration if the queue exists. One that is being deleted is waited for, unless the client only asks: it goes, or it is
// opened again.
func (s *Service) existing(ctx context.Context, d Declare) (info Info, exists bool, err error) {
	for {
		changed := s.node.Changed()
		topic := s.node.Image().Queue(d.VHost, d.Name)
		if topic == nil || s.orphaned(s.node.Image(), topic) || s.ownerStopped(topic) {
			return Info{}, false, nil
		}
		info, err = s.declared(ctx, topic, d)
		if s.node.Image().TopicsByID[topic.ID] == nil {
			continue // it was deleted meanwhile, and perhaps made anew
		}
		switch {
		case err == nil: // another client's declaration may not be complete yet
			return info, true, clientError(s.node.Everywhere(ctx))
		case !errors.Is(err, errGoing):
			return info, true, err
		case d.Passive:
			return Info{}, false, nil
		}
		select {
		case <-changed:
		case <-time.After(goingRetry):
		case <-ctx.Done():
			return Info{}, true, clientError(ctx.Err())
		}
	}
}

// goingRetry is how often a declaration looks at a queue that is being deleted.
const goingRetry = 50 * time.Millisecond

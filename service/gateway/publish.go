package gateway

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// recordOverhead is about what a record adds to a message, so that empty messages also count against a quota.
const recordOverhead = 16

// sizeOf returns the bytes with which a message counts against quotas and windows.
func sizeOf(m *message.Message) int {
	size := m.Size() + recordOverhead
	if m.Kafka != nil {
		for _, h := range m.Kafka.Headers {
			size += len(h.Key) + len(h.Value)
		}
	}
	return size
}

// Publish routes a message through its exchange, and later reports the outcome to c. If the message is unroutable or
// there is an error, c is not called. The message is copied. The tag must be below TagLimit.
func (w *Writer) Publish(
	ctx context.Context, vhost string, m *message.Message, c queue.Confirmer, tag uint64,
) (routed bool, err error) {
	p := w.beginMessage(vhost, m)
	defer p.end()

	p.confirmTo(c, tag)
	err = w.write(ctx, p)
	return p.routed, err
}

// PublishTo is like Publish for a message to the default exchange, whose routing key names the topic t. The message is
// stored only there, even if another queue has taken the name. A nil key means that the record has none.
func (w *Writer) PublishTo(
	ctx context.Context, t *meta.Topic, key []byte, m *message.Message, c queue.Confirmer, tag uint64,
) error {
	name := nameOf(t)
	if m.Exchange != "" || m.RoutingKey != name.Name {
		panic("gateway: the message does not name its topic, so the wrong permission would be checked")
	}
	p := w.beginMessage(name.VHost, m)
	defer p.end()

	p.direct = true
	p.bytes += len(key)
	p.to = append(p.to, router.Target{Topic: t, Key: string(key), Keyed: key != nil})
	p.confirmTo(c, tag)
	return w.write(ctx, p)
}

// nameOf returns the name by which the queue engine knows a topic.
func nameOf(t *meta.Topic) meta.QueueName {
	if t.Queue != nil {
		return t.Queue.Key()
	}
	vhost, name := meta.SplitQualified(t.Name)
	return meta.QueueName{VHost: vhost, Name: name}
}

// Check returns the error that the rules would now cause in Publish, and stores nothing.
func (w *Writer) Check(ctx context.Context, vhost string, m *message.Message) error {
	p := w.beginMessage(vhost, m)
	defer p.end()

	if err := w.begin(ctx); err != nil {
		return err
	}
	to, err := w.admit(ctx, p)
	if w.commits {
		w.storage.checked += storedSize(p, to)
	}
	return err
}

// CheckSender is like Check, but applies only the rules that depend on the client. It does not wait.
func (w *Writer) CheckSender(vhost string, m *message.Message) error {
	p := w.beginMessage(vhost, m)
	defer p.end()

	if err := p.authorize(); err != nil {
		return err
	}
	return p.showSender()
}

// Writable returns the error with which a topic now refuses all messages of clients, or nil.
func Writable(t *meta.Topic) error { return rules.Writable(t, 0) }

// published is the payload for one message of AMQP, ZeroMQ or HTTP.
type published struct {
	w         *Writer
	permitted auth.Publisher
	routes    router.Memo
	confirmer *counting // kept for the next message, because a batch confirms a run with the same confirmer at once

	vhost  string
	m      *message.Message
	to     []router.Target
	tag    uint64
	bytes  int
	direct bool // see PublishTo
	routed bool
}

func (w *Writer) beginMessage(vhost string, m *message.Message) *published {
	p := &w.published
	if vhost != p.vhost {
		p.vhost = vhost
		p.permitted = auth.Publisher{}
	}
	p.w = w
	p.m = m
	p.bytes = sizeOf(m)
	p.direct = false
	p.routed = false
	return p
}

// end keeps an idle writer from holding on to its message, or to old metadata.
func (p *published) end() {
	clear(p.to)
	p.to = p.to[:0]
	p.m = nil
}

func (p *published) confirmTo(c queue.Confirmer, tag uint64) {
	if p.confirmer == nil || p.confirmer.next != c {
		p.confirmer = &counting{unstored: p.w.s.unstored, next: c}
	}
	p.tag = tag
}

func (p *published) size() int { return p.bytes }

func (p *published) authorize() error {
	s, m := p.w.s, p.m
	if s.client.StoreIn != "" { // The message needs the permission of one that names the queue.
		named := *m
		named.Exchange, named.RoutingKey = "", s.client.StoreIn
		m = &named
	}
	if missing, ok := p.permitted.Check(s.g.o.Guard, s.client.Identity, p.w.request, p.vhost, m); !ok {
		return s.denied(missing)
	}
	return nil
}

func (p *published) targets() (_ []router.Target, err error) {
	if name := p.w.s.client.StoreIn; name != "" {
		t := p.w.s.g.o.Image().Queue(p.vhost, name)
		if t == nil {
			return nil, refusal.NoQueue(p.vhost, name)
		}
		p.to = append(p.to[:0], router.Target{Topic: t, Key: p.m.RoutingKey, Keyed: p.m.Exchange != ""})
	} else if !p.direct {
		p.to, err = p.w.s.g.o.Queues.Targets(p.vhost, p.m, &p.routes, p.to[:0])
	}
	return p.to, err
}

func (p *published) showRecords(to *router.Target, records *rules.Records) error {
	records.AddMessage(to, p.m)
	return nil
}

// showSender names no queue, because authorize has followed the message along all its routes.
func (p *published) showSender() error { return p.w.checkSender(p.m, nil) }

// refusedBy treats a closed target like a full queue: the confirmer gets the error, and other targets get the message.
// One binding to a mirrored stream would otherwise stop a whole exchange.
func (p *published) refusedBy(to *router.Target, err error) error {
	if kind := refusal.KindOf(err); p.direct || (kind != refusal.ReadOnly && kind != refusal.BrokersOnly) {
		return err
	}
	to.Refused = err
	return nil
}

func (p *published) store(to []router.Target) (err error) {
	s := p.w.s
	tag := s.unstored.add(p.tag, p.size())
	p.routed, err = s.g.o.Queues.Dispatch(p.vhost, to, p.m, p.confirmer, tag)
	if !p.routed {
		s.unstored.Hold(-bytesOf(tag))
	}
	return err
}

// Redrive moves dead-lettered messages back. The client needs Read on the source, and Write on each target.
func (s *Session) Redrive(ctx context.Context, request string, o queue.Redrive) (api.RedriveResult, error) {
	write := func(name string) auth.Right { return auth.OnQueue(kmsg.ACLOperationWrite, o.VHost, name) }
	rights := []auth.Right{toRead(o.VHost, o.Queue)}
	if o.To != "" {
		rights = append(rights, write(o.To))
	}

	if err := s.AwaitLease(ctx); err != nil {
		return api.RedriveResult{}, err
	}
	if err := s.Authorize(request, rights...); err != nil {
		return api.RedriveResult{}, err
	}

	o.MayWrite = func(name string) bool { return s.Authorize(request, write(name)) == nil }
	return s.g.o.Queues.Redrive(ctx, o)
}

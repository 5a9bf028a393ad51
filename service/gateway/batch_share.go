package gateway

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// ShareGroup is a share group that one request may use.
type ShareGroup struct {
	s       *Session
	request string
	name    string
}

// OpenShareGroup checks the permission to read as a member of a share group.
func (s *Session) OpenShareGroup(request, name string) (ShareGroup, error) {
	right := auth.Right{Operation: kmsg.ACLOperationRead, Type: kmsg.ACLResourceTypeGroup, Name: name}
	if err := s.Authorize(request, right); err != nil {
		return ShareGroup{}, err
	}
	return ShareGroup{s: s, request: request, name: name}, nil
}

// Enabled returns an error unless the broker serves share groups. The other methods require that it does.
func (g *ShareGroup) Enabled() error {
	o := &g.s.g.o
	if o.Batches.Shares == nil {
		return refusal.Errorf(refusal.Unsupported, "This broker serves no share groups.")
	}
	if err := share.Enabled(o.Image()); err != nil {
		return refusal.Wrap(refusal.Unsupported, err)
	}
	return nil
}

// LockDuration returns how long acquired records stay locked.
func (g *ShareGroup) LockDuration() time.Duration { return g.s.g.o.Batches.Shares.LockDuration(g.name) }

// ShareMember holds the records that one member has acquired. It has no permissions of its own, because the member can
// send its next request on another connection.
type ShareMember struct {
	shareControls
	session *share.Session
	group   string
}

// shareControls are the methods of a share.Session that return no records.
type shareControls interface {
	Announce(member string, partitions []meta.PartitionKey)
	Visited()
	ReadyElsewhere(within time.Duration) (ready <-chan struct{}, stop func())
	Opened(meta.PartitionKey) bool
	Close()
}

// NewMember begins a member's share session. The caller must close it.
func (g *ShareGroup) NewMember() *ShareMember {
	session := g.s.g.o.Batches.Shares.NewSession(g.name)
	return &ShareMember{shareControls: session, session: session, group: g.name}
}

// SharedLog is like a BatchLog for a member of a share group.
type SharedLog struct {
	grant   topicGrant
	session *share.Session
	key     meta.PartitionKey
}

// OpenLog is like Session.OpenLog, for a topic that exists.
func (g *ShareGroup) OpenLog(ctx context.Context, m *ShareMember, t *meta.Topic, index int32) (SharedLog, error) {
	if m.group != g.name {
		panic("gateway: the member belongs to another group, so the wrong permission was checked")
	}

	grant, err := g.s.grantRead(ctx, g.request, t, t.Name, index)
	if err != nil {
		return SharedLog{}, err
	}
	if err := share.Readable(g.s.g.o.Image(), g.name, t); err != nil {
		return SharedLog{}, refusal.Wrap(refusal.Invalid, err)
	}
	return SharedLog{grant: grant, session: m.session, key: meta.PartitionKey{Topic: t.ID, Partition: index}}, nil
}

// Prepare is share.Session.Open.
func (l *SharedLog) Prepare(ctx context.Context) error {
	if err := l.grant.check(); err != nil {
		return err
	}
	return l.session.Open(ctx, l.key)
}

// Acquire is share.Session.Acquire.
func (l *SharedLog) Acquire(limits share.Limits) (share.Delivery, error) {
	if err := l.grant.check(); err != nil {
		return share.Delivery{}, err
	}
	return l.session.Acquire(l.key, limits)
}

// Acknowledge is share.Session.Acknowledge.
func (l *SharedLog) Acknowledge(acks []share.Ack) (share.Wait, error) {
	if err := l.grant.check(); err != nil {
		return nil, err
	}
	return l.session.Acknowledge(l.key, acks)
}

// Package topology changes and checks the definitions of queues, exchanges, bindings, policies and virtual hosts, which
// the cluster metadata stores. It runs on whichever broker receives the request.
package topology

import (
	"context"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Topology declares and deletes queues, exchanges, bindings, policies and virtual hosts. Its methods may be called
// concurrently.
type Topology struct {
	*host.Host
	rpc *rpc.Client

	owners      owners
	orphansLeft atomic.Bool        // deleteOrphans has failed
	declaring   singleflight.Group // see Ensure
	creating    newQueues
}

// New returns a Topology. Call Start to begin its background work.
func New(c *rpc.Client) *Topology {
	return &Topology{Host: c.Host, rpc: c, owners: newOwners()}
}

// Start begins to delete the temporary queues whose owners are gone.
func (s *Topology) Start() { s.Go(s.watchOrphans) }

// Lookup returns the topic of a queue or stream. It refuses an exclusive queue unless the argument `owner` identifies
// the connection that owns the queue.
func Lookup(img *meta.Image, vhost, name, owner string) (*meta.Topic, error) {
	return found(img.Queue(vhost, name), vhost, name, owner)
}

// LookupReadable is Lookup for a request that only reads. It also finds a topic that is shared with the virtual host.
func LookupReadable(img *meta.Image, vhost, name, owner string) (*meta.Topic, error) {
	return found(img.Readable(vhost, name), vhost, name, owner)
}

// found completes a lookup whose result is t, which may be nil.
func found(t *meta.Topic, vhost, name, owner string) (*meta.Topic, error) {
	if t == nil {
		return nil, refusal.NoQueue(vhost, name)
	}
	return t, CheckOwner(t, owner)
}

// CreateVHost creates a virtual host unless it exists.
func (s *Topology) CreateVHost(ctx context.Context, name string) error {
	return s.change(ctx, meta.SetVHost{Name: name, Exists: true})
}

// DeleteVHost deletes a virtual host with its queues, declared streams, exchanges, bindings and policies, and
// with what its team owns. Topics of the default virtual host are kept, whatever their names.
func (s *Topology) DeleteVHost(ctx context.Context, name string) error {
	if err := s.CheckVHost(name); err != nil {
		return err
	}
	return s.change(ctx, meta.SetVHost{Name: name})
}

// VHosts lists the virtual hosts in the order of their names.
func (s *Topology) VHosts() []string { return s.Node.Image().VHostNames() }

// CheckVHost refuses a virtual host that does not exist.
func (s *Topology) CheckVHost(name string) error {
	if !s.Node.Image().HasVHost(name) {
		return refusal.Errorf(refusal.NoVHost, "vhost %s not found", name)
	}
	return nil
}

// change changes the metadata, and returns when the change is in effect on every broker (rule Q9).
func (s *Topology) change(ctx context.Context, c meta.Command) error {
	return refusal.Of(s.propose(ctx, c))
}

// checkCommand is the dry run of change.
func checkCommand(img *meta.Image, c meta.Command) error {
	_, err := meta.NewDraft(img).Apply(c)
	return refusal.Of(err)
}

// propose is like change, but returns the metadata's errors unconverted.
func (s *Topology) propose(ctx context.Context, c meta.Command) error {
	if err := s.Node.Metadata.Change(ctx, c)[0]; err != nil {
		return err
	}
	return s.awaitEffect(ctx, c)
}

// awaitEffect waits until a command that this broker's metadata reflects is in effect on every broker. It does not wait
// if the command's object has not changed recently. A repeated command must wait otherwise, because the request that
// has made the change may still be in progress.
func (s *Topology) awaitEffect(ctx context.Context, c meta.Command) error {
	return s.Node.Lease.EverywhereUnless(ctx, func(old, now *meta.Image) bool { return now.Unchanged(old, c) })
}

// awaitQueue is like awaitEffect for a queue that exists.
func (s *Topology) awaitQueue(ctx context.Context, id meta.TopicID) error {
	return refusal.Of(s.Node.Lease.EverywhereUnless(ctx, func(old, _ *meta.Image) bool {
		return old.TopicByID(id) != nil
	}))
}

// awaitNoQueue is like awaitEffect for a queue that does not exist. It misses a queue that was both declared and
// deleted since the last complete image. A message for such a queue counts as preceding the deletion.
func (s *Topology) awaitNoQueue(ctx context.Context, vhost, name string) error {
	return refusal.Of(s.Node.Lease.EverywhereUnless(ctx, func(old, _ *meta.Image) bool {
		return old.Queue(vhost, name) == nil
	}))
}

// Declared is a queue or stream as it was declared.
type Declared struct {
	VHost, Name                    string
	Type                           string // classic, quorum or stream
	Durable, Exclusive, AutoDelete bool
	Arguments                      map[string]any // numbers are int64 or float64
	Policy                         string         // the name of the policy that matches
	Topic                          *meta.Topic
}

// Queue returns a queue or stream, or false if it does not exist.
func (s *Topology) Queue(vhost, name string) (Declared, bool) {
	img := s.Node.Image()
	if t := img.SharedTopic(vhost, name); t != nil {
		return Declared{VHost: vhost, Name: name, Type: "stream", Durable: true, Topic: t}, true
	}
	t := img.Queue(vhost, name)
	if t == nil {
		return Declared{}, false
	}
	d := Declared{VHost: vhost, Name: NameIn(vhost, t), Type: "stream", Durable: true, Topic: t}
	if q := t.Queue; q != nil {
		d.Type, d.Durable, d.Exclusive, d.AutoDelete, d.Arguments = q.Type(), q.Durable, q.Exclusive, q.AutoDelete, q.Arguments
		d.Policy, _ = img.PolicyOf(t)
	}
	return d, true
}

// Name returns the name of a queue, stream or topic in its virtual host. It is also the routing key of the
// records that Kafka clients write.
func Name(t *meta.Topic) string { return NameIn(meta.DefaultVHost, t) }

// NameIn returns the name by which the clients of a virtual host know the queue or stream of a topic.
func NameIn(vhost string, t *meta.Topic) string {
	switch {
	case t == nil:
		return ""
	case t.Queue != nil:
		return t.Queue.Name
	case t.VHost() != meta.DefaultVHost:
		return meta.PlainName(t.Name)
	case vhost != meta.DefaultVHost:
		return strings.TrimPrefix(t.Name, vhost+".")
	}
	return t.Name
}

// hasLineBreak reports whether a name contains a carriage return or a line feed. No new queue or exchange gets such a name.
func hasLineBreak(name string) bool { return strings.ContainsAny(name, "\r\n") }

var lineBreaks = strings.NewReplacer("\r", "", "\n", "")

// CleanName removes line breaks from the name of a queue or exchange, as RabbitMQ does when one is declared, bound or
// deleted. It returns the name unchanged if a queue or exchange already has that name, which an older version of Balsa
// may have allowed. Permissions must be checked on the result.
func (s *Topology) CleanName(vhost, name string) string {
	if img := s.Node.Image(); !hasLineBreak(name) || img.Queue(vhost, name) != nil || img.Exchange(vhost, name) != nil {
		return name
	}
	return lineBreaks.Replace(name)
}

func lineBreakInName(what, name string) error {
	return refusal.Errorf(refusal.Invalid, "the %s name %q contains a line break", what, name)
}

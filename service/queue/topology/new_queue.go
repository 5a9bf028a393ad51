package topology

import (
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// CheckNewQueue refuses a queue or stream that a client of any protocol wants to create, if its virtual host has
// reached max-queues, or if it would share its dead-letter queue with a RocketMQ group. The argument pending counts the
// queues of that virtual host that the same request creates first. Concurrent requests are not counted.
func CheckNewQueue(img *meta.Image, q *meta.Queue, pending int) error {
	limit, limited := img.VHostLimit(q.VHost, meta.MaxQueuesLimit)
	if limited && img.QueueCountIn(q.VHost)+pending >= limit {
		return refusal.Errorf(refusal.Invalid, "cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached",
			q.Name, q.VHost, limit)
	}

	// A group has a retry topic from its first failed message on.
	if !q.Stream && img.HasRetryTopic(q.VHost, q.Name) {
		return refusal.Errorf(refusal.Invalid, "cannot declare queue '%s': a RocketMQ consumer group has this name, "+
			"and both would dead-letter to '%s'", q.Name, options.DerivedName(options.DLQPrefix, q.Name))
	}
	return nil
}

// newQueues holds the queues that this broker is creating, so that concurrent declarations cannot exceed the limit of a
// virtual host together.
type newQueues struct {
	mu      sync.Mutex             // guards pending
	pending map[meta.QueueName]int // the number of declarations; only in virtual hosts with a limit
}

// admit applies CheckNewQueue, and counts the queue until the caller calls release.
func (n *newQueues) admit(image func() *meta.Image, q *meta.Queue) (release func(), err error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	// Read the metadata under the lock, so that it has every queue that was released.
	img, key := image(), q.Key()
	if _, limited := img.VHostLimit(q.VHost, meta.MaxQueuesLimit); !limited {
		return func() {}, CheckNewQueue(img, q, 0)
	}
	others := 0
	for name := range n.pending {
		if name.VHost == q.VHost && name != key && img.DeclaredQueue(name) == nil {
			others++
		}
	}
	if err := CheckNewQueue(img, q, others); err != nil {
		return nil, err
	}

	if n.pending == nil {
		n.pending = map[meta.QueueName]int{}
	}
	n.pending[key]++
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.pending[key]--
		if n.pending[key] == 0 {
			delete(n.pending, key)
		}
	}, nil
}

package queue

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// checkQueueLimit refuses a new queue in a virtual host that has as many as its limit max-queues allows. Declarations that
// are under way at the same time are not counted.
func checkQueueLimit(img *meta.Image, d *Declare) error {
	limit, ok := img.VHostLimit(d.VHost, meta.MaxQueuesLimit)
	if !ok || d.byBroker { // dead letters and delayed messages must not be lost for lack of their queue
		return nil
	}
	queues := 0
	for name := range img.Queues {
		if name.VHost == d.VHost {
			queues++
		}
	}
	if queues >= limit {
		return refusal.Errorf(refusal.Invalid, "cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", d.Name, d.VHost, limit)
	}
	return nil
}

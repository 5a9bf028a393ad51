package auth

// The broker keeps some queues for a RocketMQ consumer group or producer group, which is called their owner. The
// owner's deny rules apply to those queues in every protocol (rule R13).

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// ownedQueues lists the prefixes of such queues. The rest of a queue's name is the name of its owner.
var ownedQueues = [...]struct {
	prefix string
	owner  kmsg.ACLResourceType
}{
	{rocketmq.RetryPrefix, kmsg.ACLResourceTypeGroup},
	{rocketmq.DLQPrefix, kmsg.ACLResourceTypeGroup},
	{rocketmq.HalfPrefix, kmsg.ACLResourceTypeTransactionalId},
	{rocketmq.CheckPrefix, kmsg.ACLResourceTypeTransactionalId},
}

// eachOwnerACL calls visit with each name or prefix whose ACLs apply to the owner of a queue, if it has an owner.
func eachOwnerACL(img *meta.Image, queue meta.QueueName, visit func(meta.ACLResource)) {
	acls := img.ACLs
	if acls == nil || queue.VHost != meta.DefaultVHost {
		return
	}
	for _, kind := range ownedQueues {
		name, ok := strings.CutPrefix(queue.Name, kind.prefix)
		if !ok {
			continue
		}
		for s := range acls.About(kind.owner, name) {
			if s.Name != "*" || kind.prefix != rocketmq.DLQPrefix || !isOnlyAQueue(img, name) {
				visit(s)
			}
		}
		// Groups are not in the metadata, so a truncated name stands for all names that start alike.
		if kept, truncated := options.Truncated(queue.Name); truncated {
			for s := range acls.ByResource.Keys() {
				if s.Type == kind.owner && strings.HasPrefix(s.Name, kept[len(kind.prefix):]) {
					visit(s)
				}
			}
		}
	}
}

// hasOwner reports whether the broker keeps a queue for a RocketMQ group.
func hasOwner(img *meta.Image, queue meta.QueueName) bool {
	if queue.VHost != meta.DefaultVHost || !strings.HasPrefix(queue.Name, "%") {
		return false
	}
	if name, ok := strings.CutPrefix(queue.Name, rocketmq.DLQPrefix); ok {
		retries := rocketmq.RetryPrefix + name
		if len(retries) > rocketmq.MaxTopic { // such a group has no retry topic
			origin, _ := topology.Origin(img, queue.VHost, queue.Name)
			return img.DeclaredQueue(meta.QueueName{VHost: queue.VHost, Name: origin}) == nil
		}
		return img.Queue(queue.VHost, retries) != nil
	}
	for _, kind := range ownedQueues {
		if strings.HasPrefix(queue.Name, kind.prefix) {
			return true
		}
	}
	return false
}

// isRocketMQTopic reports whether a declared stream stores a RocketMQ topic whose name Kafka does not allow. A stream
// that an AMQP client declares always has its own retention.
func isRocketMQTopic(t *meta.Topic) bool {
	_, hasRetention := t.Configs["cleanup.policy"]
	q := t.Queue
	return q.Stream && q.VHost == meta.DefaultVHost && strings.ContainsAny(q.Name, "%|") && !hasRetention
}

// namesOwner reports whether a resource pattern that matches the queue of a group is specific to some groups.
func namesOwner(s meta.ACLResource) bool {
	name := s.Name
	if scope, ok := s.Scope(); ok {
		name = scope.Name
	}
	return strings.LastIndexByte(name, '%') > 0 && !strings.HasSuffix(name, "%")
}

// isOnlyAQueue reports whether a name is that of a queue, and not also that of a group with dead letters. %DLQ%name can
// belong to either, and rules for all groups must not lock applications out of their own queue's dead letters. A group
// is recognized by its retry topic, which it has unless its name is too long for one.
func isOnlyAQueue(img *meta.Image, name string) bool {
	t, retries := img.Queue(meta.DefaultVHost, name), rocketmq.RetryPrefix+name
	return t != nil && t.HasLedger() && len(retries) <= rocketmq.MaxTopic && img.Queue(meta.DefaultVHost, retries) == nil
}

// decidesOwner reports whether creating or deleting a queue can change the owner of an existing dead-letter queue.
func decidesOwner(img *meta.Image, queue meta.QueueName) bool {
	deadLetters := rocketmq.DLQPrefix + strings.TrimPrefix(queue.Name, rocketmq.RetryPrefix)
	return queue.VHost == meta.DefaultVHost && img.Queue(queue.VHost, deadLetters) != nil
}

// ownerOperation returns the operation on an owner that stands for an operation on one of its queues. Consumers use
// their group with Read, and producers use their transactional ID with Write.
func ownerOperation(owner kmsg.ACLResourceType, op kmsg.ACLOperation) kmsg.ACLOperation {
	switch {
	case op != kmsg.ACLOperationRead && op != kmsg.ACLOperationWrite && op != kmsg.ACLOperationCreate:
		return op
	case owner == kmsg.ACLResourceTypeGroup:
		return kmsg.ACLOperationRead
	}
	return kmsg.ACLOperationWrite
}

// onOwner applies the ACLs of a queue's owner.
func (q evaluator) onOwner(op kmsg.ACLOperation, queue meta.QueueName) (v verdict) {
	eachOwnerACL(q.img, queue, func(s meta.ACLResource) {
		q.applyACLs(&v, ownerOperation(s.Type, op), s)
		// Otherwise the client could make a group's dead letters look like those of a queue, and then read them.
		if op == kmsg.ACLOperationDelete && s.Name == "*" && strings.HasPrefix(queue.Name, rocketmq.RetryPrefix) &&
			decidesOwner(q.img, queue) {
			q.applyACLs(&v, kmsg.ACLOperationRead, s)
		}
	})
	return v
}

// deniesWrites reports whether a rule can deny Write on a topic or queue, directly or through its owner.
func deniesWrites(s meta.ACLResource, r meta.ACLRule) bool {
	switch s.Type {
	case kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId:
		return !r.Allow && implied(r.Operation).Has(ownerOperation(s.Type, kmsg.ACLOperationWrite))
	}
	return false
}

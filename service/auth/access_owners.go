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
	if acls == nil || !strings.HasPrefix(queue.Name, "%") {
		return
	}
	for _, kind := range ownedQueues {
		name, ok := strings.CutPrefix(queue.Name, kind.prefix)
		if !ok {
			continue
		}
		for s := range acls.About(kind.owner, meta.Qualify(queue.VHost, name)) {
			if queue.VHost != meta.DefaultVHost && meta.QualifierOf(s.Name) != queue.VHost {
				continue // Wider patterns belong to the default virtual host.
			}
			if s.Local().Name != "*" || kind.prefix != rocketmq.DLQPrefix || !isOnlyAQueue(img, queue.VHost, name) {
				visit(s)
			}
		}
		// Groups are not in the metadata, so a truncated name stands for all names that start alike.
		if kept, truncated := options.Truncated(queue.Name); truncated {
			start := meta.Qualify(queue.VHost, kept[len(kind.prefix):])
			for s := range acls.ByResource.Keys() {
				if s.Type == kind.owner && strings.HasPrefix(s.Name, start) {
					visit(s)
				}
			}
		}
	}
}

// hasOwner reports whether the broker keeps a queue for a RocketMQ group.
func hasOwner(img *meta.Image, queue meta.QueueName) bool {
	if !strings.HasPrefix(queue.Name, "%") {
		return false
	}
	if queue.VHost != meta.DefaultVHost {
		return hasOwnerInTeam(img, queue)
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

// hasOwnerInTeam is hasOwner outside the default virtual host. AMQP clients may have used any name there before there
// were teams, so the name alone does not decide.
func hasOwnerInTeam(img *meta.Image, queue meta.QueueName) bool {
	if group, ok := strings.CutPrefix(queue.Name, rocketmq.DLQPrefix); ok {
		return img.HasRetryTopic(queue.VHost, group)
	}
	if group, ok := strings.CutPrefix(queue.Name, rocketmq.RetryPrefix); ok {
		return img.HasRetryTopic(queue.VHost, group)
	}
	t := img.DeclaredQueue(queue)
	return t != nil && t.Queue.BrokerOnly
}

// namesOwner reports whether a resource pattern that matches the queue of a group is specific to some groups.
func namesOwner(s meta.ACLResource) bool {
	name := s.Local().Name
	if scope, ok := s.Scope(); ok {
		name = scope.Name
	}
	return strings.LastIndexByte(name, '%') > 0 && !strings.HasSuffix(name, "%")
}

// isOnlyAQueue reports whether a name is that of a queue, and not also that of a group with dead letters. %DLQ%name can
// belong to either, and rules for all groups must not lock applications out of their own queue's dead letters. A group
// is recognized by its retry topic, which it has unless its name is too long for one.
func isOnlyAQueue(img *meta.Image, vhost, name string) bool {
	t, retries := img.Queue(vhost, name), rocketmq.RetryPrefix+name
	return t != nil && t.HasLedger() && len(retries) <= rocketmq.MaxTopic && !img.HasRetryTopic(vhost, name)
}

// decidesOwner reports whether creating or deleting a queue can change the owner of an existing dead-letter queue.
func decidesOwner(img *meta.Image, queue meta.QueueName) bool {
	deadLetters := rocketmq.DLQPrefix + strings.TrimPrefix(queue.Name, rocketmq.RetryPrefix)
	return img.DeclaredQueue(meta.QueueName{VHost: queue.VHost, Name: deadLetters}) != nil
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
		deletesRetries := op == kmsg.ACLOperationDelete && strings.HasPrefix(queue.Name, rocketmq.RetryPrefix)
		if deletesRetries && s.Local().Name == "*" && decidesOwner(q.img, queue) {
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

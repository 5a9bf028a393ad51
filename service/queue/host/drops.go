package host

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// OwnerOf returns the name under which the drops of a topic are counted. The argument q is the topic's declaration as a
// queue or stream, or nil.
func OwnerOf(q *meta.Queue, topic string) drops.Owner {
	if q == nil {
		return drops.Owner{Kind: drops.Topic, Name: topic}
	}
	return drops.Owner{Kind: drops.Queue, VHost: q.VHost, Name: q.Name}
}

// DropReplies counts direct replies in a virtual host that have not reached their client.
func (h *Host) DropReplies(vhost string, replies int) {
	h.Drops.Add(drops.Owner{Kind: drops.Queue, VHost: vhost, Name: message.ReplyTo}, drops.ReplyLost, int64(replies))
}

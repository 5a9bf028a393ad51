package rocketmq

import (
	"context"
	"errors"
	"net/netip"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// A position holds only a part of its topic's ID, so several topics can have a message at the same position.

// topicsAt returns all of the client's topics to which a position can refer.
func (r *request) topicsAt(p wire.Position) (topics []*meta.Topic) {
	for t := range r.conn.s.node.Image().Topics() {
		if !canHold(t, p) {
			continue
		}
		if _, visible := r.nameOf(t); visible {
			topics = append(topics, t)
		}
	}
	return topics
}

// viewer is gateway.Session.View or ViewToCopy.
type viewer func(context.Context, string, *meta.Topic, wire.Position, netip.AddrPort) (wire.Message, error)

// messageIn returns the message at a position in those of the topics that the client may read (rule R11). If there are
// several, the message must have the given ID. If there is none, the error is a refusal or reader.ErrNoMessage.
func (r *request) messageIn(view viewer, topics []*meta.Topic, p wire.Position, id string) (wire.Message, error) {
	var found []wire.Message
	missing := reader.ErrNoMessage
	for _, t := range topics {
		m, err := view(r.ctx, r.handler.name, t, p, r.conn.gateway)
		switch {
		case refusal.KindOf(err) == refusal.Denied:
			missing = refuse(wire.NoPermission, "the user may not read the topic of this message")
			if name, _ := r.nameOf(t); name == r.Text("originTopic") { // the error reveals no name
				missing = err
			}
		case errors.Is(err, reader.ErrNoMessage):
		case err != nil || m.Properties.Text(wire.PropertyID) == id:
			return m, err
		case len(found) < 2:
			found = append(found, m)
		}
	}
	switch len(found) {
	case 0:
		return wire.Message{}, missing
	case 1:
		return found[0], nil
	}
	return wire.Message{}, refuse(wire.SystemError, "the ID fits messages in the topics %q and %q: "+
		"look the message up by its topic and its unique key", found[0].Topic, found[1].Topic)
}

// canHold reports whether a position can refer to a record of a topic.
func canHold(t *meta.Topic, p wire.Position) bool {
	return p.Fits(t.ID) && p.Retry() == isRetryTopic(t) && int(p.Partition()) < len(t.Partitions)
}

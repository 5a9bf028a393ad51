package kafka

// ConsumerGroupHeartbeat (key 68, versions 0 to 1)
//
// With it, a member of a KIP-848 group joins, stays alive, receives its assignment and leaves. As in Kafka, members'
// racks are stored but not used.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator/group"
)

func handleConsumerGroupHeartbeat(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	id := r.identity // copied, because the group retains the function Sees, which must not reference the request
	client := group.Client{ID: r.clientID, Host: "/" + id.Host, Sees: func(topic string) bool { return s.guard.Allows(id, opDescribe, aTopic, topic) }}
	return s.groups.ConsumerGroupHeartbeat(r.ctx, client, kreq.(*kmsg.ConsumerGroupHeartbeatRequest)), nil
}

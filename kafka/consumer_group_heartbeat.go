package kafka

// ConsumerGroupHeartbeat (key 68, versions 0 to 1)
//
// A member of a KIP-848 group joins, lives, leaves, and hears of its partitions. Racks of members are noted and not looked at,
// as in Kafka.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/coordinator/group"
)

func handleConsumerGroupHeartbeat(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	id := r.identity // the group keeps Sees, which must not hold the request
	client := group.Client{ID: r.clientID, Host: "/" + id.Host, Sees: func(topic string) bool { return s.guard.Allows(id, opDescribe, aTopic, topic) }}
	return s.groups.ConsumerGroupHeartbeat(r.ctx, client, kreq.(*kmsg.ConsumerGroupHeartbeatRequest)), nil
}

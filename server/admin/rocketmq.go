package admin

import (
	"context"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

// RocketMQ gives access to the consumer groups of RocketMQ clients. Its methods may be called concurrently.
type RocketMQ interface {
	// Groups returns the groups of the whole cluster, sorted by name. The caller owns the result.
	Groups(ctx context.Context) []api.RocketMQGroup
	// Backlogs returns the retries and dead letters in the queues that this broker leads, by group.
	Backlogs() map[string]api.GroupBacklog
}

// rocketMQGroups lists the groups that the client may describe, as Kafka's ListGroups does.
func (s *Server) rocketMQGroups(w http.ResponseWriter, r *http.Request) {
	groups := s.o.RocketMQ.Groups(r.Context())
	g, id := s.o.Guard, auth.IdentityOfRequest(r)
	groups = slices.DeleteFunc(groups, func(group api.RocketMQGroup) bool {
		return !g.Allows(id, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, group.Group)
	})
	writeCompact(w, groupsIn(spaceOf(r), groups))
}

var (
	kafkaRetrying    = kafkaDesc("consumergroup_retrying_messages", "Messages that wait until a RocketMQ consumer group retries them.", "consumergroup")
	kafkaDeadLetters = kafkaDesc("consumergroup_dead_letters", "Messages in the dead-letter queue of a RocketMQ consumer group.", "consumergroup")
)

// backlogs adds the series of the wanted groups. A group's two queues may have different leaders, and each broker
// counts only what it leads, so sums over all brokers are correct.
func (c *kafkaCollector) backlogs(all map[string]api.GroupBacklog, wanted func(group string) bool) {
	for group, b := range all {
		if wanted(group) {
			c.gauge(kafkaRetrying, b.Retrying, group)
			c.gauge(kafkaDeadLetters, b.DeadLetters, group)
		}
	}
}

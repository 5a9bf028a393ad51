package kafka

// Kafka clients share topics with AMQP clients. These checks prevent them from bypassing AMQP's authorization.

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	amqp "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// amqpHeader is the first header of a record that stores an AMQP message, with its routing key and properties.
const amqpHeader = "amqp"

// minInspectBytes is the decompressed record size that can always be inspected, even if max.message.bytes is lower.
const minInspectBytes = 17 << 20

// checkMessages checks the records of a batch as AMQP consumers will see them. A record must not have another user's
// name in user_id. Its routing key must not dead-letter it to a queue on which the client is denied Write. The batch is
// decoded only if one of these checks applies to the client.
func (s *Server) checkMessages(id auth.Identity, t *meta.Topic, tc *config.Topic, batch record.Batch, hasAMQPHeader bool) error {
	claims, routes := hasAMQPHeader && !s.guard.MayCopy(id), s.guard.ChecksRecords(id, t)
	if !claims && !routes {
		return nil
	}
	var parser message.Parser
	if t.Queue != nil {
		parser.Queue = t.Queue.Name
	}
	var refused error
	err := record.ForEach(batch, record.Limits{MaxRecordBytes: max(tc.MaxMessageBytes, minInspectBytes)}, func(r *record.Record) bool {
		m := parser.Parse(r)
		properties, _ := amqp.ScanProperties(m.Properties) // Parse returns well-formed properties
		if user := properties[amqp.UserID]; claims && len(user) > 0 && !s.guard.MayClaim(id, string(user)) {
			refused = fmt.Errorf("%w: the header amqp sets user_id to %q, but the client is %s; remove the header, or use a super user",
				record.ErrInvalid, user, id.Principal)
		} else if routes && !s.guard.CheckRecord(id, "Produce", t, &m) {
			refused = errDeniedTarget
		}
		return refused == nil
	})
	if err != nil {
		return err
	}
	return refused
}

var errDeniedTarget = errors.New("the queue can pass the record on to a topic that the client is denied")

// checkShadowing rejects a new queue or stream if AMQP clients already use its name for an existing topic. The queue
// would otherwise receive the messages that are meant for that topic.
func checkShadowing(img *meta.Image, spec *cluster.TopicSpec) error {
	q, _ := meta.ParseQueue(spec.Name, spec.Configs) // a malformed setting is refused when the topic is created
	if q == nil {
		return nil
	}
	if t := img.Queue(q.VHost, q.Name); t != nil && t.Queue == nil && t.Name != spec.Name {
		return apiError(protocol.InvalidConfig, fmt.Sprintf("The queue name '%s' is taken: AMQP clients use it for the topic %s.", q.Name, t.Name))
	}
	return nil
}

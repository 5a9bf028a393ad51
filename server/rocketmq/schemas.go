package rocketmq

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// checkSchemas validates the decompressed messages of a send, if their topic requires registered schemas. t may be nil.
// While it waits for the registry, the connection's later requests wait too, so that its sends keep their order.
func (s *Server) checkSchemas(r *request, m *send, t *meta.Topic) error {
	img := s.node.Image()
	if t == nil || !validate.Applies(img, t) {
		return nil
	}
	check := s.queues.Schemas.Begin(img, t)
	for i := range m.messages {
		parts := records.SchemaParts(&m.messages[i])
		check.Add(&parts)
	}
	err := check.Wait(r.conn.ctx)
	if _, rejected := errors.AsType[*validate.Rejection](err); rejected {
		return refuse(wire.MessageIllegal, "%v", err)
	}
	return err
}

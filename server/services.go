package server

import (
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/backup"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/mirror"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/schema"
	"github.com/balsa-broker/balsa/service/storemaint"
)

// Services are the parts of a broker that tests call directly. They are not public API.
type Services struct {
	Node             *cluster.Node
	Guard            *auth.Guard
	Gateway          *gateway.Gateway
	Groups           *group.Coordinator
	Queues           *queue.Service
	Mirrors          *mirror.Service
	Backups          *backup.Service
	StoreMaintenance *storemaint.Service
	Schemas          *schema.Service
}

// Services returns the broker's services. The broker still owns them, and closes them when it stops.
func (s *Server) Services() Services {
	return Services{
		Node: s.node.Load(), Guard: s.guard, Gateway: s.gateway, Groups: s.groups, Queues: s.queues,
		Mirrors: s.mirrors.Load(), Backups: s.backups.Load(), StoreMaintenance: s.storeMaintenance.Load(), Schemas: s.schemas.Load(),
	}
}

package server

import (
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/backup"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/coordinator/group"
	"github.com/balsa-broker/balsa/keeper"
	"github.com/balsa-broker/balsa/mirror"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/schema"
)

// Services are the parts of a broker that tests call directly. They are not public API.
type Services struct {
	Node    *cluster.Node
	Guard   *auth.Guard
	Groups  *group.Coordinator
	Queues  *queue.Service
	Mirrors *mirror.Service
	Backups *backup.Service
	Keeper  *keeper.Keeper
	Schemas *schema.Service
}

// Services returns the broker's services. The broker still owns them, and closes them when it stops.
func (s *Server) Services() Services {
	return Services{
		Node: s.node.Load(), Guard: s.guard, Groups: s.groups, Queues: s.queues,
		Mirrors: s.mirrors.Load(), Backups: s.backups.Load(), Keeper: s.keeper.Load(), Schemas: s.schemas.Load(),
	}
}

package rocketmq

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
)

// Replies, locks and the requests of administrators are addressed to client IDs, which clients choose themselves. An ID
// therefore belongs to the user who has announced it first, for as long as one of that user's connections has it.

// maxClientID limits the ID of a client.
const maxClientID = 1024

func foreignClientID(id string) error {
	return refuse(wire.NoPermission, "the client ID %.200q belongs to another user", id)
}

// checkClientID refuses an ID that is invalid, or that another user has announced to this broker.
func (s *Server) checkClientID(r *request, id string) error {
	if id == "" || len(id) > maxClientID {
		return refuse(wire.SystemError, "a client ID must have 1 to %d bytes", maxClientID)
	}
	if err := checkPlain("client ID", id); err != nil {
		return err
	}
	if owner, ok := s.members.Owner(r.stored(id)); ok && owner != r.identity.Principal {
		return foreignClientID(id)
	}
	return nil
}

// checkClientIDInCluster refuses an ID that is new to this broker, and that another user has announced to another one.
func (s *Server) checkClientIDInCluster(r *request, id string) error {
	if _, known := s.members.Owner(r.stored(id)); known || r.conn.link != nil { // Nothing is addressed to a link's ID.
		return nil
	}
	settings := s.node.Config()
	authenticates := func(l config.Listener) bool { return !settings.IsOpen(l) }
	if r.identity.Principal == auth.Anonymous && !slices.ContainsFunc(settings.ClientListeners(), authenticates) {
		return nil // there is only one user
	}
	owners, err := callEvery(r.ctx, s, methodClientOwner, r.stored(id))
	for _, owner := range owners {
		if owner != "" && owner != r.identity.Principal {
			return foreignClientID(id)
		}
	}
	return err
}

func (s *Server) clientOwner(_ context.Context, id string) (string, error) {
	owner, _ := s.members.Owner(id)
	return owner, nil
}

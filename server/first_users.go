package server

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	// firstUsersTime is how long a broker waits for the controller to create the initial users. After that the broker
	// creates them itself, because the controller may not have the file.
	firstUsersTime = 5 * time.Second
	firstUsersSize = 1 << 20 // limit on the file size
)

// createFirstUsers creates the users in balsa.first.users.location, or the administrator of a shared secret, if the
// cluster has never had a user. They can log in once it returns nil.
func (s *Server) createFirstUsers(ctx context.Context, node *cluster.Node) error {
	file := s.o.Config.FirstUsers()
	if file == "" && !s.derivesAdministrator() {
		return nil
	}

	timeout := time.NewTimer(firstUsersTime)
	defer timeout.Stop()
	for late := false; ; {
		changed := node.Changed()
		switch {
		case node.Image().Users != nil:
			return nil
		case late || node.Controller() == s.o.Config.NodeID():
			return s.readFirstUsers(ctx, node, file)
		}
		select {
		case <-changed:
		case <-timeout.C:
			late = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func firstUsersError(file string, err error) error {
	return &SettingError{Flag: "set", Value: "balsa.first.users.location=" + file, Problem: err.Error()}
}

func readUsers(file string) ([]meta.UserChange, error) {
	b, err := readFile(file, firstUsersSize)
	if err != nil {
		return nil, err
	}
	return auth.ParseUsers(b)
}

func (s *Server) readFirstUsers(ctx context.Context, node *cluster.Node, file string) error {
	if file == "" {
		return node.Admin.ChangeUsers(ctx, s.derivedAdministrator())
	}
	users, err := readUsers(file)
	if err == nil {
		err = node.Admin.CreateUsers(ctx, users, true)
	}
	if err != nil {
		return firstUsersError(file, err)
	}
	s.o.Logger.Info("created the first users", "file", file, "credentials", len(users))
	return nil
}

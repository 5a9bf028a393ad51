package schema

import (
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

// This file answers the validation of records. A topic uses the registry of its virtual host. The queues of all virtual
// hosts used the cluster's registry before there were teams, so each does that until its team has a subject for it.

// Known reports whether this broker already knows that a schema is registered for a use. It does not block.
func (s *Service) Known(ref frame.Ref, use frame.Use) bool {
	in := s.in(use.VHost)
	if in == nil {
		return false
	}

	view := in.follower.Recent()
	unused := view == nil && use.Former != "" && in.follower.Topic() == nil
	if unused || (view != nil && staysInCluster(view, use)) {
		return s.Known(ref, use.InCluster())
	}
	return view != nil && registry.Known(view.State, ref, use)
}

func staysInCluster(team *topiclog.View, use frame.Use) bool {
	return use.Former != "" && !registry.Covers(team.State, use)
}

// CheckUse returns nil if a schema is registered for a use, and frame.ErrNotRegistered if it certainly is not. After
// any other error, the caller may try again.
func (s *Service) CheckUse(ctx context.Context, ref frame.Ref, use frame.Use) error {
	if s.Known(ref, use) {
		return nil
	}
	in := s.in(use.VHost)
	if in == nil {
		return fmt.Errorf("the virtual host %q was deleted", use.VHost)
	}

	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	view, err := in.follower.CatchUp(ctx)
	if err != nil {
		return fmt.Errorf("the schema registry is unavailable: %w", err)
	}
	if staysInCluster(view, use) {
		return s.CheckUse(ctx, ref, use.InCluster())
	}
	session := &registry.Session{State: view.State}
	return session.Run(ctx, s.limiter, func() error { return session.CheckUse(ref, use) })
}

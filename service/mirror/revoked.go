package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file refuses the reversals that would bring back a revoked permission (rule M15).

// permissions are the ACLs and definitions of a cluster, by their keys. A map is nil if it is unknown.
type permissions struct {
	acls        map[string]meta.ACL
	definitions map[string]definition
}

func permissionsOf(img *meta.Image) permissions { return permissions{aclsOf(img), definitionsOf(img)} }

func (s *source) permissions(ctx context.Context, img *meta.Image) (p permissions, _ error) {
	switch acls, _, err := s.acls(ctx, config.ResolveMirror(nil)); {
	case err == nil:
		p.acls = aclsByKey(acls)
	case !errors.Is(err, errNoACLs):
		return p, s.explain(err)
	}
	switch read, err := s.api().MirrorDefinitions(ctx, 0); {
	case err == nil:
		p.definitions, _ = decodeDefinitions(img, read.Definitions)
	case !isRefusal(err):
		return p, s.explain(err)
	}
	return p, nil
}

// revokedIn names the users and ACLs that a mirror has copied, and that p has but other lacks. If changed is true, it
// includes the users that differ.
func (p permissions) revokedIn(other permissions, m *meta.Mirror, changed bool) (names []string) {
	for key, a := range p.acls {
		if _, exists := other.acls[key]; !exists && other.acls != nil && a.Allow && owns(m, key) {
			names = append(names, humanize.Name(a.String()))
		}
	}
	for key, d := range p.definitions {
		theirs, exists := other.definitions[key]
		_, isUser := d.create.(meta.SetUsers)
		if isUser && other.definitions != nil && owns(m, key) && (!exists || (changed && !d.equal(theirs))) {
			names = append(names, d.name)
		}
	}
	slices.Sort(names)
	return names
}

// checkMissedRevocations refuses a reversal after a failover that has kept users or ACLs which the source has deleted.
func (s *source) checkMissedRevocations(ctx context.Context, img *meta.Image, m *meta.Mirror) error {
	failedOver := func(t *meta.Topic) bool { return t.Mirror.FailedOver }
	if !s.balsa || m.Phase.Copies() || !slices.ContainsFunc(slices.Collect(img.MirrorTopics(m.Name)), failedOver) {
		return nil
	}
	theirs, err := s.permissions(ctx, img)
	if revoked := permissionsOf(img).revokedIn(theirs, m, false); len(revoked) > 0 {
		return fmt.Errorf("the source has revoked %s, which this cluster has kept since the failover. Delete these here, "+
			"or add --force to copy them back", humanize.List(revoked, 10))
	}
	return err
}

// checkNoneReturns refuses a switch back to an older version that still has users, passwords or ACLs that were revoked
// in this cluster. Such a version ignores changes to what it had as the primary, so they would be copied back.
func (s *Service) checkNoneReturns(ctx context.Context, name string, req api.MirrorReversal) error {
	img := s.node.Image()
	m := img.Mirror(name)
	if m == nil || m.Phase != meta.MirrorPromoted || countOwned(m) == 0 {
		return nil
	}
	settings := meta.Altered(m.Settings, req.Settings, false) // a dry run has not stored them
	src, err := s.connect(ctx, name, settings, m.SourceClusterID)
	if err != nil {
		return err
	}
	defer src.Close()
	theirs, err := src.permissions(ctx, img)
	if revoked := theirs.revokedIn(permissionsOf(img), m, true); len(revoked) > 0 {
		return fmt.Errorf("the standby runs an older version, and has kept what was deleted or changed in the primary: "+
			"%s. Delete these in the standby, or upgrade it", humanize.List(revoked, 10))
	}
	return err
}

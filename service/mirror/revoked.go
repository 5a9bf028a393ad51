package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file refuses the reversals that would bring back a revoked permission (rule M15), or an outdated
// retention (rule M17).

// permissions are the ACLs and definitions of a cluster, by their keys. A map is nil if it is unknown.
type permissions struct {
	acls        aclSet
	definitions map[string]definition
}

func permissionsOf(img *meta.Image) permissions { return permissions{aclsOf(img), definitionsOf(img)} }

func (s *source) permissions(ctx context.Context, img *meta.Image) (p permissions, err error) {
	if p.acls, _, err = s.acls(ctx, config.ResolveMirror(nil)); err != nil && !errors.Is(err, errNoACLs) {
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

// revokedIn names the users and ACLs that a mirror has copied, and that p has but other lacks. It includes the
// users that differ, if changed is true or p has not changed them since a failover.
func (p permissions) revokedIn(other permissions, m *meta.Mirror, changed bool) (names []string) {
	copied := func(key string) bool { return owns(m, key) || owns(m, seenInSource+key) }
	for key, a := range p.acls {
		if _, exists := other.acls[key]; !exists && other.acls != nil && a.Allow && copied(key) {
			names = append(names, humanize.Name(a.String()))
		}
	}
	for key, d := range p.definitions {
		theirs, exists := other.definitions[key]
		outdated := !exists || ((changed || owns(m, d.contentKey())) && !d.equal(theirs))
		if d.isUser() && other.definitions != nil && copied(key) && outdated {
			names = append(names, d.name)
		}
	}
	slices.Sort(names)
	return names
}

// checkMissedChanges refuses a reversal after a failover that has missed a revocation or a longer retention.
func (s *source) checkMissedChanges(ctx context.Context, img *meta.Image, m *meta.Mirror, b *config.Broker) error {
	var failedOver []string
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.FailedOver {
			failedOver = append(failedOver, t.Name)
		}
	}
	if !s.balsa || m.Phase.Copies() || len(failedOver) == 0 {
		return nil
	}
	theirs, err := s.permissions(ctx, img)
	missed, copies := permissionsOf(img).revokedIn(theirs, m, false), config.ResolveMirror(m.Settings).CopiesProperty
	settings, _, unread := s.settings(ctx, failedOver)
	limit := func(value string) uint64 { // A negative value is the highest.
		n, _ := strconv.ParseInt(value, 10, 64)
		return uint64(max(n, -1))
	}
	for _, topic := range failedOver {
		for _, name := range []string{"retention.bytes", "retention.ms"} {
			there := valueOf(settings[topic], name)
			if copies(name) && limit(there) > limit(cmp.Or(img.Topic(topic).Configs[name], config.InheritedByTopic(name, b))) {
				missed = append(missed, "the higher "+name+" of topic "+topic)
			}
		}
	}
	if len(missed) > 0 {
		return fmt.Errorf("the failover may have missed changes or revocations in the source, which a reversal would "+
			"undo: %s. Make these changes here, or add --force", humanize.List(missed, 10))
	}
	return cmp.Or(err, unread)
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

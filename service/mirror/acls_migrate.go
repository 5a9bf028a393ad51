package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// migrateACLs returns the ACLs that mean in this cluster what acls mean in the source. They differ if the source is a
// Balsa cluster whose rules for topics still cover exchanges and virtual hosts.
func (s *source) migrateACLs(ctx context.Context, img *meta.Image, acls aclSet) (aclSet, error) {
	if !s.balsa || s.names.renames() || s.hasScopes || !img.HasScopes() || len(acls) == 0 {
		return acls, nil
	}

	// The level is read after the ACLs, so that migrated ones are never migrated again.
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "balsa"
	req.ClientSoftwareVersion = "mirror"
	answer, err := s.askAny(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, f := range answer.(*kmsg.ApiVersionsResponse).FinalizedFeatures {
		if f.Name == meta.FeatureBalsa && f.MaxVersionLevel >= meta.ClosedLevel {
			s.hasScopes = true
			return acls, nil
		}
	}

	migrated := aclSet{}
	for _, a := range img.MigrateACLs(slices.Collect(maps.Values(acls))) {
		migrated[aclKey(a)] = a
	}
	return migrated, nil
}

// selectsACL reports whether a mirror's patterns for resources and principals match a rule of this cluster.
func selectsACL(m *config.Mirror, a meta.ACL) bool {
	a, translatable := renamingOf(m).plainACL(a, m.VHost)
	return translatable && m.CopiesACL(byTopicName(a).Name, a.Principal)
}

// byTopicName returns a rule for the topics that store the queues, or have the names of the exchanges, that a rule
// covers. It returns other rules unchanged.
func byTopicName(a meta.ACL) meta.ACL {
	s, scoped := a.Scope()
	switch {
	case !scoped:
	case s.Name != "*" || s.Prefixed:
		a.Name = meta.QueueName{VHost: s.VHost, Name: s.Name}.Resource()
	case s.In(meta.DefaultVHost):
		a.Name = "*"
	default:
		a.Name = meta.QueueName{VHost: s.VHost}.Resource()
		a.Prefixed = true
	}
	return a
}

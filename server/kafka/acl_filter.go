package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// aclFilter selects ACLs. A nil field and ANY match everything.
type aclFilter struct {
	t          kmsg.ACLResourceType
	name       *string
	pattern    kmsg.ACLResourcePatternType // MATCH selects all ACLs that apply to the name
	principal  *string
	host       *string
	operation  kmsg.ACLOperation
	permission kmsg.ACLPermissionType
}

func newACLFilter(f kmsg.DeleteACLsRequestFilter) (aclFilter, error) {
	switch {
	case f.ResourceType < kmsg.ACLResourceTypeAny || f.ResourceType > kmsg.ACLResourceTypeUser,
		f.ResourcePatternType < kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType > kmsg.ACLResourcePatternTypePrefixed:
		return aclFilter{}, apiError(protocol.InvalidRequest, "Unknown patternFilter: the type of the resource or of the pattern is unknown.")
	case f.Operation < kmsg.ACLOperationAny || f.Operation > meta.ACLOperationTwoPhaseCommit,
		f.PermissionType < kmsg.ACLPermissionTypeAny || f.PermissionType > kmsg.ACLPermissionTypeAllow:
		return aclFilter{}, apiError(protocol.InvalidRequest, "Unknown entryFilter: the operation or the permission is unknown.")
	}
	if f.ResourceName != nil {
		f.ResourceName = new(detach(*f.ResourceName)) // copy the name, because it outlives the request frame
	}
	if f.Host != nil {
		f.Host = new(auth.NormalHost(*f.Host))
	}
	return aclFilter{f.ResourceType, f.ResourceName, f.ResourcePatternType, f.Principal, f.Host, f.Operation, f.PermissionType}, nil
}

// resources returns the matching resources, sorted. A filter with a name avoids scanning all ACLs.
func (f aclFilter) resources(acls *meta.ACLs) []meta.ACLResource {
	if acls == nil {
		return nil
	}
	var found []meta.ACLResource
	if f.name == nil {
		for r := range acls.ByResource.Keys() {
			if (f.t == kmsg.ACLResourceTypeAny || f.t == r.Type) && f.fitsPattern(r) {
				found = append(found, r)
			}
		}
		slices.SortFunc(found, meta.CompareACLResources)
		return found
	}
	for t := kmsg.ACLResourceTypeTopic; t <= kmsg.ACLResourceTypeUser; t++ {
		if f.t != kmsg.ACLResourceTypeAny && f.t != t {
			continue
		}
		candidates := []meta.ACLResource{{Type: t, Name: *f.name}, {Type: t, Name: *f.name, Prefixed: true}}
		if f.pattern == kmsg.ACLResourcePatternTypeMatch {
			candidates = applyingTo(acls, candidates[0])
		}
		for _, r := range candidates {
			if f.fitsPattern(r) && len(acls.ByResource.Get(r)) > 0 {
				found = append(found, r)
			}
		}
	}
	return found
}

// applyingTo returns the resource patterns that can match a literal name, which may stand for a queue or an exchange.
func applyingTo(acls *meta.ACLs, name meta.ACLResource) []meta.ACLResource {
	s, scoped := name.Scope()
	if !scoped {
		return slices.SortedFunc(acls.About(name.Type, name.Name), meta.CompareACLResources)
	}
	found := slices.Collect(acls.InVHost(s.Kind, meta.QueueName{VHost: s.VHost, Name: s.Name}))
	if s.Kind == meta.ScopeQueue && s.VHost == meta.DefaultVHost {
		found = slices.AppendSeq(found, acls.About(name.Type, s.Name))
	}
	slices.SortFunc(found, meta.CompareACLResources)
	return slices.Compact(found)
}

func (f aclFilter) fitsPattern(r meta.ACLResource) bool {
	return f.pattern <= kmsg.ACLResourcePatternTypeMatch || f.pattern == patternOf(r)
}

func (f aclFilter) fits(r meta.ACLRule) bool {
	return (f.principal == nil || *f.principal == r.Principal) && (f.host == nil || *f.host == r.Host) &&
		(f.operation == kmsg.ACLOperationAny || f.operation == r.Operation) &&
		(f.permission == kmsg.ACLPermissionTypeAny || f.permission == permissionOf(r))
}

package kafka

// DescribeAcls (key 29), CreateAcls (key 30) and DeleteAcls (key 31), versions 1 to 3
//
// Any broker can serve them. Without an authorizer, Kafka returns SECURITY_DISABLED for all three. Balsa does so only
// while no ACLs exist, which MirrorMaker and UIs expect. It always accepts CreateAcls, so that ACLs can be prepared
// before the authorizer is enabled.

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

const noAuthorizer = "No Authorizer is configured on the broker"

// withoutACLs returns SECURITY_DISABLED if the broker has neither an authorizer nor ACLs.
func (s *Server) withoutACLs(acls *meta.ACLs) error {
	if on, _ := s.config().Authorizer(); on || acls != nil {
		return nil
	}
	return apiError(protocol.SecurityDisabled, noAuthorizer)
}

func handleDescribeACLs(s *Server, r *requestContext, req *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse) {
	f, err := newACLFilter(kmsg.DeleteACLsRequestFilter{
		ResourceType: req.ResourceType, ResourceName: req.ResourceName, ResourcePatternType: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, PermissionType: req.PermissionType,
	})
	acls := r.space.ACLs(s.node.Image())
	if disabled := s.withoutACLs(acls); disabled != nil {
		err = disabled
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = adminError(err)
		return
	}
	for _, resource := range f.resources(acls) {
		out := kmsg.NewDescribeACLsResponseResource()
		out.ResourceType, out.ResourceName, out.ResourcePatternType = resource.Type, resource.Name, patternOf(resource)
		for _, rule := range acls.ByResource.Get(resource) {
			if f.fits(rule) {
				a := kmsg.NewDescribeACLsResponseResourceACL()
				a.Principal, a.Host, a.Operation, a.PermissionType = rule.Principal, rule.Host, rule.Operation, permissionOf(rule)
				out.ACLs = append(out.ACLs, a)
			}
		}
		if len(out.ACLs) > 0 {
			resp.Resources = append(resp.Resources, out)
		}
	}
}

func patternOf(r meta.ACLResource) kmsg.ACLResourcePatternType {
	if r.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

func permissionOf(r meta.ACLRule) kmsg.ACLPermissionType {
	if r.Allow {
		return kmsg.ACLPermissionTypeAllow
	}
	return kmsg.ACLPermissionTypeDeny
}

// handleCreateACLs adds all valid ACLs in one change, and returns an error for each invalid one.
func handleCreateACLs(s *Server, r *requestContext, req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) error {
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	acls := make([]gateway.NewACL, len(req.Creations))
	for i, c := range req.Creations {
		acls[i].ACL, acls[i].Malformed = newACL(c)
		acls[i].ACL = r.space.ACL(acls[i].ACL)
	}

	errs, refused := r.admin(req.Key(), false, nil).LoggedAs("CreateAcls").AddACLs(ctx, acls)
	for _, err := range errs {
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = adminError(err)
		resp.Results = append(resp.Results, result)
	}
	return refused
}

// newACL copies a rule out of the request.
func newACL(c kmsg.CreateACLsRequestCreation) (meta.ACL, error) {
	a := meta.ACL{
		Type: c.ResourceType, Name: detach(c.ResourceName),
		Prefixed:  c.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
		Principal: detach(c.Principal), Host: detach(auth.NormalHost(c.Host)), Operation: c.Operation,
		Allow: c.PermissionType == kmsg.ACLPermissionTypeAllow,
	}
	if !a.Prefixed && c.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral {
		return a, apiError(protocol.InvalidRequest, "Invalid patternType: an ACL is LITERAL or PREFIXED")
	}
	if !a.Allow && c.PermissionType != kmsg.ACLPermissionTypeDeny {
		return a, apiError(protocol.InvalidRequest, "Invalid permissionType: an ACL is ALLOW or DENY")
	}
	return a, nil
}

func handleDeleteACLs(s *Server, r *requestContext, req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) error {
	ctx, cancel := r.adminTimeout(0)
	defer cancel()

	// Matching the filters is costly, so the permission comes first.
	admin := r.admin(req.Key(), false, nil).LoggedAs("DeleteAcls")
	return admin.OperateInTeam(ctx, func() ([]string, error) {
		s.deleteACLs(ctx, admin, r.space, req, resp)
		return nil, nil
	})
}

func (s *Server) deleteACLs(
	ctx context.Context, admin *gateway.Admin, space gateway.Space,
	req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse,
) {
	d := deletion{acls: space.ACLs(s.node.Image()), claimed: map[meta.ACL]bool{}}
	disabled := s.withoutACLs(d.acls)
	found := make([][]meta.ACL, len(req.Filters))
	errs := make([]error, len(req.Filters))
	for i := range req.Filters {
		if errs[i] = disabled; disabled == nil {
			found[i], errs[i] = d.match(req.Filters[i])
		}
	}
	var err error
	if len(d.all) > 0 {
		stored := make([]meta.ACL, len(d.all))
		for i, a := range d.all {
			stored[i] = space.ACL(a)
		}
		err = admin.ReplaceACLs(ctx, stored, nil)
	}
	for i := range errs {
		if errs[i] == nil {
			errs[i] = err
		}
		result := kmsg.NewDeleteACLsResponseResult()
		if result.ErrorCode, result.ErrorMessage = adminError(errs[i]); errs[i] == nil {
			for _, a := range found[i] {
				result.MatchingACLs = append(result.MatchingACLs, matchingACL(a))
			}
		}
		resp.Results = append(resp.Results, result)
	}
}

func matchingACL(a meta.ACL) kmsg.DeleteACLsResponseResultMatchingACL {
	m := kmsg.NewDeleteACLsResponseResultMatchingACL()
	m.ResourceType, m.ResourceName, m.ResourcePatternType = a.Type, a.Name, patternOf(a.ACLResource)
	m.Principal, m.Host, m.Operation, m.PermissionType = a.Principal, a.Host, a.Operation, permissionOf(a.ACLRule)
	return m
}

// deletion collects the ACLs that the filters of one request match. Each ACL is reported only for the first matching
// filter, which bounds the size of the response.
type deletion struct {
	acls    *meta.ACLs
	claimed map[meta.ACL]bool
	all     []meta.ACL
	walks   int // the number of filters without a name; each of them scans all ACLs
}

// maxWalks bounds the filters without a name in one request.
const maxWalks = 100

func (d *deletion) match(filter kmsg.DeleteACLsRequestFilter) ([]meta.ACL, error) {
	f, err := newACLFilter(filter)
	if err != nil {
		return nil, err
	}
	if f.name == nil {
		if d.walks++; d.walks > maxWalks {
			return nil, apiError(protocol.InvalidRequest, "A request may have at most 100 filters without a resource name. Send the others separately.")
		}
	}
	first := len(d.all)
	for _, resource := range f.resources(d.acls) {
		for _, rule := range d.acls.ByResource.Get(resource) {
			if a := (meta.ACL{ACLResource: resource, ACLRule: rule}); f.fits(rule) && !d.claimed[a] {
				d.claimed[a] = true
				d.all = append(d.all, a)
			}
		}
	}
	return d.all[first:], nil
}

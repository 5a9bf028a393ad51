package operations

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// ACLFilter selects stored ACLs.
type ACLFilter = kmsg.DeleteACLsRequestFilter

// FilterOf returns the filter that selects only the given ACL.
func FilterOf(r meta.ACL) ACLFilter {
	permission := kmsg.ACLPermissionTypeDeny
	if r.Allow {
		permission = kmsg.ACLPermissionTypeAllow
	}
	return ACLFilter{
		ResourceType: r.Type, ResourceName: &r.Name, ResourcePatternType: patternType(r.Prefixed),
		Principal: &r.Principal, Host: &r.Host, Operation: r.Operation, PermissionType: permission,
	}
}

func patternType(prefixed bool) kmsg.ACLResourcePatternType {
	if prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

func aclResource(t kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType) meta.ACLResource {
	return meta.ACLResource{Type: t, Name: name, Prefixed: pattern == kmsg.ACLResourcePatternTypePrefixed}
}

func aclRule(principal, host string, op kmsg.ACLOperation, p kmsg.ACLPermissionType) meta.ACLRule {
	return meta.ACLRule{Principal: principal, Host: host, Operation: op, Allow: p == kmsg.ACLPermissionTypeAllow}
}

// AddACLs stores the rules from ACLSelection.NewRules.
func AddACLs(ctx context.Context, adm Client, rules []meta.ACL) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, r := range rules {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: r.Type, ResourceName: r.Name, ResourcePatternType: patternType(r.Prefixed),
			Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: FilterOf(r).PermissionType,
		})
	}
	resp, err := adm.askAnyBroker(ctx, req)
	if err != nil {
		return err
	}
	for i, r := range resp.(*kmsg.CreateACLsResponse).Results {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil && i < len(rules) {
			return BrokerError(rules[i].String(), err, TextOf(r.ErrorMessage))
		}
	}
	return nil
}

// AllACLs returns every stored rule.
func AllACLs(ctx context.Context, adm Client) ([]meta.ACL, error) {
	return ListACLs(ctx, adm, ACLSelection{}.filters(nil))
}

// ListACLs returns the rules that any of the filters finds.
func ListACLs(ctx context.Context, adm Client, filters []ACLFilter) ([]meta.ACL, error) {
	var rules []meta.ACL
	found := map[meta.ACL]bool{}
	for _, f := range filters {
		req := &kmsg.DescribeACLsRequest{
			ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
			Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
		}
		kresp, err := adm.askAnyBroker(ctx, req)
		if err != nil {
			return nil, err
		}
		resp := kresp.(*kmsg.DescribeACLsResponse)
		if resp.ErrorCode == kerr.SecurityDisabled.Code {
			return nil, nil // No ACLs exist, and the authorizer is off.
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return nil, BrokerError("ACLs", err, TextOf(resp.ErrorMessage))
		}
		for _, r := range resp.Resources {
			for _, a := range r.ACLs {
				rule := meta.ACL{
					ACLResource: aclResource(r.ResourceType, r.ResourceName, r.ResourcePatternType),
					ACLRule:     aclRule(a.Principal, a.Host, a.Operation, a.PermissionType),
				}
				if !found[rule] {
					found[rule] = true
					rules = append(rules, rule)
				}
			}
		}
	}
	return rules, nil
}

// RemoveACLs removes the rules that any of the filters finds, and returns them.
func RemoveACLs(ctx context.Context, adm Client, filters []ACLFilter) ([]meta.ACL, error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Filters = filters
	kresp, err := adm.askAnyBroker(ctx, req)
	if err != nil {
		return nil, err
	}
	var rules []meta.ACL
	for _, r := range kresp.(*kmsg.DeleteACLsResponse).Results {
		if r.ErrorCode == kerr.SecurityDisabled.Code {
			continue // No ACLs exist.
		}
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return nil, BrokerError("ACLs", err, TextOf(r.ErrorMessage))
		}
		for _, m := range r.MatchingACLs {
			rules = append(rules, meta.ACL{
				ACLResource: aclResource(m.ResourceType, m.ResourceName, m.ResourcePatternType),
				ACLRule:     aclRule(m.Principal, m.Host, m.Operation, m.PermissionType),
			})
		}
	}
	return rules, nil
}

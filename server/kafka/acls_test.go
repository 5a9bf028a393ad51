package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// Without an authorizer or ACLs, a description and a deletion get Kafka's response.
func TestACLsAreDisabled(t *testing.T) {
	adm, _ := kadmClient(t)
	acls := kadm.NewACLs().Topics("t").Allow("User:a").AllowHosts("*").Operations(kadm.OpRead)
	described, err := adm.DescribeACLs(t.Context(), acls)
	if err != nil || len(described) != 1 || !errors.Is(described[0].Err, kerr.SecurityDisabled) {
		t.Errorf("described: %+v, %v", described, err)
	}
	deleted, err := adm.DeleteACLs(t.Context(), acls)
	if err != nil || len(deleted) != 1 || !errors.Is(deleted[0].Err, kerr.SecurityDisabled) {
		t.Errorf("deleted: %+v, %v", deleted, err)
	}
}

// newRule reads "allow alice read topic orders" or "deny * all group bills* 10.0.0.1".
func newRule(t *testing.T, text string) kmsg.CreateACLsRequestCreation {
	t.Helper()
	f := append(strings.Fields(text), "*")
	c := kmsg.NewCreateACLsRequestCreation()
	c.Principal, c.Host = "User:"+f[1], f[5]
	c.ResourceName = f[4]
	if name, prefixed := strings.CutSuffix(f[4], "*"); prefixed && name != "" {
		c.ResourceName, c.ResourcePatternType = name, kmsg.ACLResourcePatternTypePrefixed
	}
	var errs [3]error
	c.PermissionType, errs[0] = kmsg.ParseACLPermissionType(f[0])
	c.Operation, errs[1] = kmsg.ParseACLOperation(f[2])
	c.ResourceType, errs[2] = kmsg.ParseACLResourceType(f[3])
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(text, err)
	}
	return c
}

func createRules(t *testing.T, s *Server, rules ...string) {
	t.Helper()
	req := kmsg.NewPtrCreateACLsRequest()
	for _, r := range rules {
		req.Creations = append(req.Creations, newRule(t, r))
	}
	for i, r := range call[*kmsg.CreateACLsResponse](t, s, req, 3).Results {
		if r.ErrorCode != 0 {
			t.Fatalf("%s: %d %s", rules[i], r.ErrorCode, *r.ErrorMessage)
		}
	}
}

// oneLine is a rule as newRule reads it.
func oneLine(r kmsg.DescribeACLsResponseResource, a kmsg.DescribeACLsResponseResourceACL) string {
	name := r.ResourceName
	if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
		name += "*"
	}
	line := fmt.Sprintf("%s %s %s %s %s", a.PermissionType, strings.TrimPrefix(a.Principal, "User:"), a.Operation, r.ResourceType, name)
	if a.Host != "*" {
		line += " " + a.Host
	}
	return strings.ToLower(line)
}

// every returns a filter that matches all rules, narrowed by change.
func every(change func(f *kmsg.DeleteACLsRequestFilter)) kmsg.DeleteACLsRequestFilter {
	f := kmsg.NewDeleteACLsRequestFilter()
	f.ResourceType, f.ResourcePatternType, f.Operation, f.PermissionType = 1, 1, 1, 1
	change(&f)
	return f
}

func describeRules(t *testing.T, s *Server, f kmsg.DeleteACLsRequestFilter) (lines []string) {
	t.Helper()
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourceName, req.ResourcePatternType = f.ResourceType, f.ResourceName, f.ResourcePatternType
	req.Principal, req.Host, req.Operation, req.PermissionType = f.Principal, f.Host, f.Operation, f.PermissionType
	resp := call[*kmsg.DescribeACLsResponse](t, s, req, 3)
	if resp.ErrorCode != 0 {
		t.Fatalf("%+v: %d %s", req, resp.ErrorCode, *resp.ErrorMessage)
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			lines = append(lines, oneLine(r, a))
		}
	}
	return lines
}

// The filters of Kafka's AclBindingFilter. DeleteAcls removes what DescribeAcls shows.
func TestACLFilters(t *testing.T) {
	rules := []string{
		"allow alice read topic *", "allow alice read topic orders", "deny bob write topic orders 10.0.0.1", "allow alice all topic ord*", "allow alice read topic orders-2*",
		"allow alice read group orders", "allow * describe cluster kafka-cluster 2001:db8::1",
	}
	for name, c := range map[string]struct {
		filter func(*kmsg.DeleteACLsRequestFilter)
		want   []int
	}{
		"everything":  {func(*kmsg.DeleteACLsRequestFilter) {}, []int{0, 3, 1, 2, 4, 5, 6}},
		"a type":      {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceType = kmsg.ACLResourceTypeGroup }, []int{5}},
		"a name":      {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceName = new("orders") }, []int{1, 2, 5}},
		"the name *":  {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceName = new("*") }, []int{0}},
		"a prefix":    {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceName = new("ord") }, []int{3}},
		"an operator": {func(f *kmsg.DeleteACLsRequestFilter) { f.Operation = kmsg.ACLOperationAll }, []int{3}},
		"deny":        {func(f *kmsg.DeleteACLsRequestFilter) { f.PermissionType = kmsg.ACLPermissionTypeDeny }, []int{2}},
		"a principal": {func(f *kmsg.DeleteACLsRequestFilter) { f.Principal = new("User:*") }, []int{6}},
		"a host":      {func(f *kmsg.DeleteACLsRequestFilter) { f.Host = new("2001:db8:0:0:0:0:0:1") }, []int{6}},
		"any host":    {func(f *kmsg.DeleteACLsRequestFilter) { f.Host = new("*") }, []int{0, 3, 1, 4, 5}},
		"prefixed":    {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed }, []int{3, 4}},
		"match without a name": {func(f *kmsg.DeleteACLsRequestFilter) {
			f.ResourceType, f.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeMatch
		}, []int{0, 3, 1, 2, 4}},
		"match": {func(f *kmsg.DeleteACLsRequestFilter) {
			f.ResourceName, f.ResourcePatternType = new("orders"), kmsg.ACLResourcePatternTypeMatch
		}, []int{0, 3, 1, 2, 5}},
		"a literal name": {func(f *kmsg.DeleteACLsRequestFilter) {
			f.ResourceName, f.ResourcePatternType = new("ord"), kmsg.ACLResourcePatternTypeLiteral
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := adminServer(t, newMetaNode(1).secured(t), nil)
			createRules(t, s, rules...)
			var want []string
			for _, i := range c.want {
				want = append(want, rules[i])
			}
			if got := describeRules(t, s, every(c.filter)); strings.Join(got, "\n") != strings.Join(want, "\n") {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			req := kmsg.NewPtrDeleteACLsRequest()
			req.Filters = []kmsg.DeleteACLsRequestFilter{every(c.filter), every(c.filter)}
			deleted := call[*kmsg.DeleteACLsResponse](t, s, req, 3).Results
			if len(deleted) != 2 || len(deleted[0].MatchingACLs) != len(want) || len(deleted[1].MatchingACLs) != 0 {
				t.Fatalf("deleted %+v", deleted)
			}
			rest := 0
			if acls := s.node.Image().ACLs; acls != nil {
				rest = acls.Count
			}
			if rest != len(rules)-len(want) {
				t.Errorf("%d rules are left", rest)
			}
		})
	}
}

// An invalid rule gets its own error, and the request's other rules are added.
func TestCreateACLsRefusesSingleRules(t *testing.T) {
	s := adminServer(t, newMetaNode(1).secured(t), nil)
	good := "allow alice read topic orders"
	req := kmsg.NewPtrCreateACLsRequest()
	req.Creations = append(req.Creations, newRule(t, good), newRule(t, good))
	for _, wrong := range []func(c *kmsg.CreateACLsRequestCreation){
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourceType = kmsg.ACLResourceTypeAny },
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourceType = 8 },
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourceType = kmsg.ACLResourceTypeCluster },
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourceName = "" },
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourcePatternType = kmsg.ACLResourcePatternTypeMatch },
		func(c *kmsg.CreateACLsRequestCreation) { c.ResourcePatternType = kmsg.ACLResourcePatternTypeAny },
		func(c *kmsg.CreateACLsRequestCreation) { c.Operation = kmsg.ACLOperationAny },
		func(c *kmsg.CreateACLsRequestCreation) { c.PermissionType = kmsg.ACLPermissionTypeAny },
		func(c *kmsg.CreateACLsRequestCreation) { c.Principal = "alice" },
		func(c *kmsg.CreateACLsRequestCreation) { c.Host = "" },
	} {
		c := newRule(t, good)
		wrong(&c)
		req.Creations = append(req.Creations, c)
	}
	for i, r := range call[*kmsg.CreateACLsResponse](t, s, req, 1).Results {
		want := int16(0)
		if i >= 2 {
			want = protocol.InvalidRequest
		}
		if r.ErrorCode != want {
			t.Errorf("%+v: %d", req.Creations[i], r.ErrorCode)
		}
	}
	if got := describeRules(t, s, every(func(*kmsg.DeleteACLsRequestFilter) {})); len(got) != 1 || got[0] != good {
		t.Errorf("%q", got)
	}
}

// A filter with an unknown value is rejected. So are too many filters that each scan all rules.
func TestACLFiltersAreBounded(t *testing.T) {
	s := adminServer(t, newMetaNode(1).secured(t), nil)
	createRules(t, s, "allow alice read topic orders")
	req := kmsg.NewPtrDeleteACLsRequest()
	for i := range maxWalks + 1 {
		req.Filters = append(req.Filters, every(func(f *kmsg.DeleteACLsRequestFilter) { f.Principal = new(fmt.Sprint("User:", i)) }))
	}
	for _, wrong := range []func(f *kmsg.DeleteACLsRequestFilter){
		func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceType = 0 },
		func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType = 5 },
		func(f *kmsg.DeleteACLsRequestFilter) { f.Operation = 0 },
		func(f *kmsg.DeleteACLsRequestFilter) { f.PermissionType = 4 },
	} {
		req.Filters = append(req.Filters, every(wrong))
	}
	for i, r := range call[*kmsg.DeleteACLsResponse](t, s, req, 3).Results {
		if refused := r.ErrorCode == protocol.InvalidRequest; refused != (i >= maxWalks) {
			t.Errorf("filter %d: %d", i, r.ErrorCode)
		}
	}
}

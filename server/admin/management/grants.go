package management

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Permissions as ACLs
//
// The authorizer reads only ACLs. A RabbitMQ permission is therefore stored as a user's allow rules, for all hosts, on
// the topic resources of one virtual host. The resources of the virtual host "shop" begin with "shop.", and all other
// names belong to "/". A rule that grants everything in "/" would thus also cover "shop". To prevent that, such a user
// gets deny rules on the prefix "shop.". This package calls these deny rules fences.

// permissionsComponent names the runtime parameters that store one permissionRecord per virtual host and user. The user
// need not exist, because a certificate or a token can name the principal.
const permissionsComponent = "permissions"

// permissionRecord records the changes that this API has made for a user in a virtual host.
type permissionRecord struct {
	// Given holds the patterns as the client submitted them. The API shows them until the ACLs are changed by other
	// means.
	Given  *patterns           `json:"given,omitempty"`
	Fences []kmsg.ACLOperation `json:"fences,omitempty"` // the operations denied on the virtual host's prefix
}

func permissionKey(vhost, user string) meta.ParameterKey {
	return meta.ParameterKey{Component: permissionsComponent, VHost: vhost, Name: user}
}

// patterns holds the regular expressions of RabbitMQ's three permissions.
type patterns struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// permissionOperations are the operations that RabbitMQ's permissions grant.
var permissionOperations = []kmsg.ACLOperation{
	kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationWrite, kmsg.ACLOperationRead,
}

// of returns the name and the pattern of the permission that grants an operation.
func (p *patterns) of(op kmsg.ACLOperation) (name, pattern string) {
	switch op {
	case kmsg.ACLOperationWrite:
		return "write", p.Write
	case kmsg.ACLOperationRead:
		return "read", p.Read
	}
	return "configure", p.Configure
}

// rules translates the patterns to ACLs. It also returns a note for each pattern that grants less than it would in
// RabbitMQ.
func (p *patterns) rules(img *meta.Image, vhost, user string) (rules []meta.ACL, notes []string, err error) {
	for _, op := range permissionOperations {
		name, pattern := p.of(op)
		selectors, narrowed, err := selectorsOf(pattern)
		if err != nil {
			return nil, nil, badRequest(fmt.Sprintf("the %s pattern '%.200s' cannot be expressed as ACLs: %v", name, pattern, err))
		}
		if narrowed && op != kmsg.ACLOperationDelete {
			notes = append(notes, fmt.Sprintf("the %s pattern '%s' applies as '%s'", name, pattern, patternOf(selectors)))
		}
		for _, s := range selectors {
			resource := resourceOf(vhost, s)
			if owner, selected := locate(img, resource); owner != vhost || selected != s {
				return nil, nil, badRequest(fmt.Sprintf(
					"the %s pattern '%.200s' cannot be expressed as ACLs: a rule for '%s' applies to '%s' in virtual host '%s'",
					name, pattern, resource.Name, patternOf([]selector{selected}), owner))
			}
			rules = append(rules, meta.ACL{ACLResource: resource, ACLRule: ruleFor(user, op, true)})
		}
	}
	return rules, notes, nil
}

func ruleFor(user string, op kmsg.ACLOperation, allow bool) meta.ACLRule {
	return meta.ACLRule{Principal: "User:" + user, Host: "*", Operation: op, Allow: allow}
}

var everything = selector{prefix: true}

func resourceOf(vhost string, s selector) meta.ACLResource {
	if vhost == meta.DefaultVHost && s == everything {
		return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "*"}
	}
	name := meta.QueueName{VHost: vhost, Name: s.name}.Resource()
	return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name, Prefixed: s.prefix}
}

// locate is the inverse of resourceOf. A resource belongs to the virtual host with the longest matching name.
func locate(img *meta.Image, r meta.ACLResource) (vhost string, s selector) {
	if r.Name == "*" && !r.Prefixed {
		return meta.DefaultVHost, everything
	}
	name := img.OwnerOf(r.Name)
	return name.VHost, selector{name.Name, r.Prefixed}
}

// grant is an allow rule that is part of a permission.
type grant struct {
	meta.ACL
	vhost string
	selector
}

func (g *grant) allows(op kmsg.ACLOperation) bool {
	return g.Operation == op || g.Operation == kmsg.ACLOperationAll
}

func grantOf(img *meta.Image, rule meta.ACL) grant {
	vhost, s := locate(img, rule.ACLResource)
	return grant{rule, vhost, s}
}

// grantsByUser returns the rules that make up the permissions of all users.
func grantsByUser(img *meta.Image) map[string][]grant {
	all := map[string][]grant{}
	if img.ACLs == nil {
		return all
	}
	for resource, rules := range img.ACLs.ByResource {
		for _, r := range rules {
			user := strings.TrimPrefix(r.Principal, "User:")
			relevant := r.Operation == kmsg.ACLOperationAll || slices.Contains(permissionOperations, r.Operation)
			if resource.Type == kmsg.ACLResourceTypeTopic && relevant && r.Allow && r.Host == "*" && user != "*" {
				all[user] = append(all[user], grantOf(img, meta.ACL{ACLResource: resource, ACLRule: r}))
			}
		}
	}
	return all
}

// aclChange collects the ACLs and records that a change of permissions adds or removes. The caller must hold
// handlers.changingACLs from creating the aclChange until it is committed.
type aclChange struct {
	img         *meta.Image
	remove, add []meta.ACL
	records     map[meta.ParameterKey]permissionRecord // the records that were changed
}

func newACLChange(img *meta.Image) *aclChange {
	return &aclChange{img: img, records: map[meta.ParameterKey]permissionRecord{}}
}

func (c *aclChange) record(vhost, user string) permissionRecord {
	key := permissionKey(vhost, user)
	if changed, ok := c.records[key]; ok {
		return changed
	}
	return parameterValue[permissionRecord](c.img, key)
}

func (c *aclChange) exists(rule meta.ACL) bool {
	return c.img.ACLs != nil && slices.Contains(c.img.ACLs.ByResource[rule.ACLResource], rule.ACLRule)
}

// replace replaces the permission of a user in a virtual host, and returns the grants that the user then has.
func (c *aclChange) replace(grants []grant, vhost, user string, given *patterns, rules []meta.ACL) (next []grant) {
	for _, g := range grants {
		if g.vhost != vhost {
			next = append(next, g)
		} else if !slices.Contains(rules, g.ACL) {
			c.remove = append(c.remove, g.ACL)
		}
	}
	for _, rule := range rules {
		next = append(next, grantOf(c.img, rule))
	}
	c.add = append(c.add, rules...)
	record := c.record(vhost, user)
	record.Given = given
	c.records[permissionKey(vhost, user)] = record
	return next
}

func fence(vhost, user string, op kmsg.ACLOperation) meta.ACL {
	return meta.ACL{ACLResource: resourceOf(vhost, everything), ACLRule: ruleFor(user, op, false)}
}

// isolate adds the deny rules (fences) that keep a user's permissions for other virtual hosts from applying to vhost.
//
// If a deny rule would also override something that the user was granted in vhost, isolate returns an error that
// describes the conflict. It still adds the rule, so a caller that commits the change anyway leaves the user with less
// access, never with more.
func (c *aclChange) isolate(grants []grant, vhost, user string) (conflict error) {
	if vhost == meta.DefaultVHost {
		return nil
	}
	prefix := resourceOf(vhost, everything).Name
	var needed []kmsg.ACLOperation
	for _, op := range permissionOperations {
		var from string   // another virtual host whose permission also covers vhost
		var inside string // a resource granted in vhost that the deny rule would block
		var all bool
		for _, g := range grants {
			switch {
			case !g.allows(op):
			case strings.HasPrefix(g.Name, prefix):
				inside = max(inside, g.Name) // max makes the choice independent of the order
				all = all || (g.Prefixed && g.Name == prefix)
			case (g.Name == "*" && !g.Prefixed) || (g.Prefixed && strings.HasPrefix(prefix, g.Name)):
				if c.record(g.vhost, user).Given != nil { // ACLs created with `balsa acl` are not restricted by deny rules
					from = g.vhost
				}
			}
		}
		if from == "" || all {
			continue
		}
		needed = append(needed, op)
		if inside != "" {
			name, _ := (&patterns{}).of(op)
			conflict = badRequest(fmt.Sprintf("the %s permissions of user '%s' cannot be expressed as ACLs: the one in virtual host '%s' "+
				"also covers virtual host '%s', and a deny rule for that would override the user's rule for '%s'; "+
				"do without that rule, or narrow the permission in '%s'", name, user, from, vhost, inside, from))
		}
	}
	if len(needed) == len(permissionOperations) {
		needed = []kmsg.ACLOperation{kmsg.ACLOperationAll} // denying All also hides the names of the resources
	}
	c.setFences(vhost, user, needed)
	return conflict
}

// setFences replaces the deny rules (fences) that isolate vhost from the user's other permissions. An existing deny
// rule that this API did not create is not recorded as a fence, so this API never removes it.
func (c *aclChange) setFences(vhost, user string, needed []kmsg.ACLOperation) {
	record := c.record(vhost, user)
	var fences []kmsg.ACLOperation
	for _, op := range needed {
		if rule := fence(vhost, user, op); !c.exists(rule) || slices.Contains(record.Fences, op) {
			c.add, fences = append(c.add, rule), append(fences, op)
		}
	}
	for _, op := range record.Fences {
		if !slices.Contains(fences, op) {
			c.remove = append(c.remove, fence(vhost, user, op))
		}
	}
	if !slices.Equal(fences, record.Fences) {
		record.Fences = fences
		c.records[permissionKey(vhost, user)] = record
	}
}

// commit stores a change. It writes an audit line for each rule, as the Kafka API does.
func (a *handlers) commit(r *http.Request, c *aclChange) error {
	var parameters []meta.Parameter
	for _, key := range slices.SortedFunc(maps.Keys(c.records), func(a, b meta.ParameterKey) int {
		return cmp.Or(strings.Compare(a.VHost, b.VHost), strings.Compare(a.Name, b.Name))
	}) {
		parameters = append(parameters, parameter(key, c.records[key]))
	}
	if err := a.setParameters(r.Context(), parameters...); err != nil {
		return err
	}
	remove := slices.DeleteFunc(c.remove, func(rule meta.ACL) bool { return !c.exists(rule) })
	add := slices.DeleteFunc(c.add, c.exists)
	if len(remove)+len(add) == 0 {
		return nil
	}
	if err := a.Node.Admin.ChangeACLs(r.Context(), remove, add); err != nil {
		return err
	}
	for _, rule := range remove {
		a.audit(r, "removed "+rule.String())
	}
	for _, rule := range add {
		a.audit(r, "added "+rule.String())
	}
	return nil
}

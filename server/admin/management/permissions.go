package management

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// permission is a user's permission in a virtual host, as it appears in the API and in a definitions file.
type permission struct {
	User      string  `json:"user"`
	VHost     string  `json:"vhost"`
	Configure *string `json:"configure"`
	Write     *string `json:"write"`
	Read      *string `json:"read"`
}

// permissions presents the ACLs as RabbitMQ permissions. A non-empty vhost or user filters the list.
func permissions(img *meta.Image, vhost, user string) []object {
	found := map[meta.ParameterKey][]grant{}
	for _, p := range img.Parameters.Of(permissionsComponent) {
		if parameterValue[permissionRecord](img, p.ParameterKey).Given != nil {
			found[p.ParameterKey] = nil // a permission that grants nothing has no rules
		}
	}
	for name, grants := range grantsByUser(img) {
		for _, g := range grants {
			key := permissionKey(g.vhost, name)
			found[key] = append(found[key], g)
		}
	}
	list := []object{}
	for key, grants := range found {
		if (vhost == "" || key.VHost == vhost) && (user == "" || key.Name == user) {
			p := patternsOf(img, key, grants)
			list = append(list, object{"user": key.Name, "vhost": key.VHost, "configure": p.Configure, "write": p.Write, "read": p.Read})
		}
	}
	sortBy(list, "user", "vhost")
	return list
}

// patternsOf returns the patterns of a permission. A pattern is returned as the client submitted it if it still matches
// the ACLs. Otherwise it is derived from the ACLs.
func patternsOf(img *meta.Image, key meta.ParameterKey, grants []grant) patterns {
	given := parameterValue[permissionRecord](img, key).Given
	pattern := func(op kmsg.ACLOperation) string {
		var selectors []selector
		for _, g := range grants {
			if g.allows(op) {
				selectors = append(selectors, g.selector)
			}
		}
		actual := patternOf(selectors)
		if given != nil {
			_, text := given.of(op)
			if meant, _, err := selectorsOf(text); err == nil && patternOf(meant) == actual {
				return text
			}
		}
		return actual
	}
	return patterns{pattern(kmsg.ACLOperationCreate), pattern(kmsg.ACLOperationWrite), pattern(kmsg.ACLOperationRead)}
}

func (a *handlers) listPermissions(r *http.Request, vhost string) (any, error) {
	img, user := a.Node.Image(), pathValue(r, "user")
	list := permissions(img, vhost, user)
	if user != "" && len(list) == 0 && credentialsOf(img, user) == nil {
		return nil, errNotFound
	}
	return list, nil
}

func (a *handlers) getPermission(r *http.Request) (any, error) {
	list := permissions(a.Node.Image(), pathValue(r, "vhost"), pathValue(r, "user"))
	if len(list) == 0 {
		return nil, errNotFound
	}
	return list[0], nil
}

func (a *handlers) putPermission(r *http.Request) (any, error) {
	var p permission
	if err := decodeBody(r, &p); err != nil {
		return nil, err
	}
	p.VHost, p.User = pathValue(r, "vhost"), pathValue(r, "user")
	_, missing := a.getPermission(r)
	_, err := a.setPermission(r, &p)
	return putStatus(missing != nil), err
}

// setPermission replaces a permission. It returns a note for each pattern that grants less than it would in RabbitMQ.
func (a *handlers) setPermission(r *http.Request, p *permission) (notes []string, err error) {
	if p.Configure == nil || p.Write == nil || p.Read == nil {
		return nil, badRequest("key_missing: a permission has the patterns configure, write and read")
	}
	if err := meta.CheckUserName(p.User); err != nil {
		return nil, err
	}
	return a.changePermission(r, p.VHost, p.User, &patterns{*p.Configure, *p.Write, *p.Read})
}

func (a *handlers) deletePermission(r *http.Request) (any, error) {
	if _, err := a.getPermission(r); err != nil {
		return nil, err
	}
	_, err := a.changePermission(r, pathValue(r, "vhost"), pathValue(r, "user"), nil)
	return noBody, err
}

// changePermission replaces the ACLs of a user in a virtual host. If the argument given is nil, it removes those ACLs.
func (a *handlers) changePermission(r *http.Request, vhost, user string, given *patterns) (notes []string, err error) {
	a.changingACLs.Lock()
	defer a.changingACLs.Unlock()
	img := a.Node.Image()
	if !img.HasVHost(vhost) {
		return nil, badRequest("there is no vhost '" + vhost + "'")
	}
	var rules []meta.ACL
	if given != nil {
		if rules, notes, err = given.rules(img, vhost, user); err != nil {
			return nil, err
		}
	}
	c := newACLChange(img)
	grants := c.replace(grantsByUser(img)[user], vhost, user, given, rules)
	for _, other := range img.VHostNames() {
		// A conflict rejects a revocation only if it is in the virtual host of the revoked permission. In other virtual
		// hosts the deny rule wins.
		if err := c.isolate(grants, other, user); err != nil && (given != nil || other == vhost) {
			return nil, err
		}
	}
	if err := a.commit(r, c); err != nil {
		return nil, err
	}
	return notes, a.isolateUser(r, user)
}

// createVHost creates a virtual host unless it exists, and adds the deny rules that keep the permissions for other
// virtual hosts from applying to it.
func (a *handlers) createVHost(r *http.Request, vhost string) error {
	if img := a.Node.Image(); !img.HasVHost(vhost) {
		if err := checkIsolation(img, vhost); err != nil {
			return err
		}
	}
	err := a.Queues.CreateVHost(r.Context(), vhost)
	a.changingACLs.Lock()
	defer a.changingACLs.Unlock()
	return cmp.Or(err, a.isolateVHost(r, vhost)) // the virtual host may exist even after an error
}

// deleteVHostWithPermissions deletes a virtual host, and then the ACLs that this API has created for it.
func (a *handlers) deleteVHostWithPermissions(r *http.Request, vhost string) error {
	a.changingACLs.Lock()
	defer a.changingACLs.Unlock()
	c := newACLChange(a.Node.Image())
	grants := grantsByUser(c.img)
	for _, p := range c.img.Parameters.Of(permissionsComponent) {
		if p.VHost != vhost {
			continue
		}
		if c.record(vhost, p.Name).Given != nil {
			c.replace(grants[p.Name], vhost, p.Name, nil, nil)
		}
		c.setFences(vhost, p.Name, nil)
	}
	clear(c.records) // the records are deleted together with the virtual host
	if err := sessionOf(r.Context()).DeleteVHost(r.Context(), vhost); err != nil {
		return err
	}
	if err := a.commit(r, c); err != nil {
		return err
	}
	return a.isolateVHost(r, vhost) // another broker may have recreated the virtual host
}

// revokeAll removes every allow rule of a user, and the deny rules that this API added to isolate virtual hosts. The
// caller holds changingACLs.
func (a *handlers) revokeAll(r *http.Request, user string) error {
	c := newACLChange(a.Node.Image())
	for _, p := range c.img.Parameters.Of(permissionsComponent) {
		if p.Name == user {
			c.setFences(p.VHost, user, nil)
			c.records[p.ParameterKey] = permissionRecord{}
		}
	}
	if acls := c.img.ACLs; acls != nil {
		for resource, rules := range acls.ByResource {
			for _, rule := range rules {
				if rule.Allow && rule.Principal == "User:"+user {
					c.remove = append(c.remove, meta.ACL{ACLResource: resource, ACLRule: rule})
				}
			}
		}
	}
	if err := a.commit(r, c); err != nil {
		return err
	}
	return a.isolateUser(r, user)
}

// topicPermission restricts the routing keys that a user may publish and bind with on a topic exchange.
type topicPermission struct {
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// check accepts only a topic permission that restricts nothing, because an ACL cannot name routing keys.
func (p *topicPermission) check() error {
	for _, pattern := range []string{p.Write, p.Read} {
		if selectors, _, _ := selectorsOf(pattern); !slices.Contains(selectors, everything) {
			return badRequest("the routing key pattern '" + pattern + "' cannot be expressed as ACLs: they apply to an exchange as a whole")
		}
	}
	return nil
}

func (a *handlers) putTopicPermission(r *http.Request) (any, error) {
	var p topicPermission
	if err := decodeBody(r, &p); err != nil {
		return nil, err
	}
	return noBody, p.check()
}

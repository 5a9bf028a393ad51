package auth

// This file enforces the permissions that come from RabbitMQ, with the meaning that they have there.

import (
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// ServerNamedQueue is the name with which a client asks for a queue that the broker names.
const ServerNamedQueue = "amq.gen-"

// namePattern matches names or routing keys. The zero value matches nothing.
type namePattern struct {
	all bool // the common pattern .* needs no search
	re  *regexp.Regexp
}

func (p namePattern) matches(name string) bool {
	return p.all || (p.re != nil && p.re.MatchString(name))
}

// CheckPattern returns an error for a pattern of a permission that matches nothing because it cannot be compiled.
func CheckPattern(text string) error {
	_, err := regexp.Compile(text)
	return err
}

type permission struct {
	configure, write, read namePattern
	writesToQueues         bool
}

type topicPermission struct{ write, read namePattern }

type principalOnExchange struct{ principal, vhost, exchange string }

// permissions are the compiled permissions of one version of the runtime parameters. They are immutable.
type permissions struct {
	parameters *meta.Parameters
	byVHost    map[string]map[string]*permission // by virtual host and principal
	principals map[string]bool                   // those in byVHost
	topics     map[principalOnExchange]topicPermission
	limited    map[string]bool        // the principals in topics
	compiled   map[string]namePattern // by their text, for the next version
}

// permissionCache compiles the permissions on first use after the runtime parameters change.
type permissionCache struct {
	mu  sync.Mutex // held while compiling, so that concurrent clients compile once
	now atomic.Pointer[permissions]
}

var noPermissions permissions

func (c *permissionCache) of(img *meta.Image) *permissions {
	if img.Parameters == nil {
		return &noPermissions
	}
	now := c.now.Load()
	if now == nil || now.parameters != img.Parameters {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now = c.now.Load(); now == nil || now.parameters != img.Parameters {
			now = newPermissions(img, now)
			c.now.Store(now)
		}
	}
	return now
}

// newPermissions compiles the patterns that the previous version, which may be nil, does not have.
func newPermissions(img *meta.Image, previous *permissions) *permissions {
	all := &permissions{
		parameters: img.Parameters, byVHost: map[string]map[string]*permission{}, principals: map[string]bool{},
		topics: map[principalOnExchange]topicPermission{}, limited: map[string]bool{},
		compiled: map[string]namePattern{},
	}
	compile := func(text string) namePattern {
		p, known := all.compiled[text]
		if !known && previous != nil {
			p, known = previous.compiled[text]
		}
		if !known {
			p = compilePattern(text)
		}
		all.compiled[text] = p
		return p
	}

	for _, p := range img.Permissions() {
		if all.byVHost[p.VHost] == nil {
			all.byVHost[p.VHost] = map[string]*permission{}
		}
		principal := userPrefix + p.User
		all.principals[principal] = true
		all.byVHost[p.VHost][principal] = &permission{
			compile(p.Configure), compile(p.Write), compile(p.Read), p.WritesToQueues,
		}
	}

	// The names are quoted, so that a user cannot widen a pattern by the choice of a name.
	for _, p := range img.TopicPermissions() {
		expand := strings.NewReplacer("{username}", regexp.QuoteMeta(p.User), "{vhost}", regexp.QuoteMeta(p.VHost))
		key := principalOnExchange{userPrefix + p.User, p.VHost, p.Exchange}
		all.limited[key.principal] = true
		all.topics[key] = topicPermission{compile(expand.Replace(p.Write)), compile(expand.Replace(p.Read))}
	}
	return all
}

func compilePattern(text string) namePattern {
	switch text {
	case ".*":
		return namePattern{all: true}
	case "": // as in RabbitMQ
		text = "^$"
	}
	re, _ := regexp.Compile(text) // nil if it is invalid
	return namePattern{re: re}
}

// grants reports whether the permission allows a request for a queue or an exchange.
func (p *permission) grants(r Right, res resource) bool {
	name := res.scoped.Name
	switch r.Operation {
	case kmsg.ACLOperationCreate, kmsg.ACLOperationDelete:
		if name == ServerNamedQueue { // RabbitMQ checks the generated name
			name = ServerNamedQueue + "AAAAAAAAAAAAAAAAAAAAAA"
		}
		return p.configure.matches(name)
	case kmsg.ACLOperationRead:
		return p.read.matches(name)
	case kmsg.ACLOperationDescribe:
		return p.mentions(name)
	case kmsg.ACLOperationWrite:
		switch {
		case res.kind == meta.ScopeExchange || r.binds:
			return p.write.matches(name)
		case r.direct || r.route != nil: // in RabbitMQ, write on a queue only allows binding it
			return p.writesTo(name)
		}
		return p.writesTo(name) && p.write.matches(name) // a way of writing that RabbitMQ does not have
	}
	return false
}

// writesTo reports whether the user may publish to a queue without an exchange of its own.
func (p *permission) writesTo(queue string) bool {
	return p.write.matches(DefaultExchange) || (p.writesToQueues && p.write.matches(queue))
}

func (p *permission) mentions(name string) bool {
	return p.configure.matches(name) || p.write.matches(name) || p.read.matches(name)
}

// byPermission amends the verdict v of the ACLs, which does not deny, by the permissions in the virtual host.
func (q evaluator) byPermission(r Right, res resource, v verdict) verdict {
	users := q.g.permitted.of(q.img).byVHost[res.scoped.VHost]
	if users == nil || res.isForeign(q.img) {
		return v
	}
	if p := users[q.principal]; p != nil && p.grants(r, res) {
		return verdict{ground: allowedByPermission}
	}

	// Like a rule, any user's permission ends the effect of allow.everyone.if.no.acl.found.
	if v.ground == openToAll {
		for _, p := range users {
			if p.mentions(res.scoped.Name) {
				return verdict{ground: notAllowed}
			}
		}
	}
	return v
}

// topicPermission returns the client's topic permission for an exchange. As in RabbitMQ, it applies only to an exchange
// of the type topic.
func (q evaluator) topicPermission(vhost, exchange string) (topicPermission, bool) {
	p, found := q.g.permitted.of(q.img).topics[principalOnExchange{q.principal, vhost, exchange}]
	if !found {
		return p, false
	}
	x := q.img.Exchange(vhost, exchange)
	return p, x != nil && x.Type == "topic"
}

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
	limited    map[string]bool // the principals in topics
	roles      roleIndex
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
		compiled: map[string]namePattern{}, roles: newRoleIndex(img),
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

// grants reports whether the permission allows a request for a queue or an exchange.
func (p *permission) grants(img *meta.Image, r Right, res resource) bool {
	switch r.Operation {
	case kmsg.ACLOperationCreate, kmsg.ACLOperationDelete:
		if res.scoped.Name == ServerNamedQueue { // RabbitMQ checks the generated name
			return p.configure.matches(ServerNamedQueue + "AAAAAAAAAAAAAAAAAAAAAA")
		}
		return p.configure.covers(img, res)
	case kmsg.ACLOperationRead:
		return p.read.covers(img, res)
	case kmsg.ACLOperationDescribe:
		return p.configure.covers(img, res) || p.write.covers(img, res) || p.read.covers(img, res)
	case kmsg.ACLOperationWrite:
		switch {
		case res.kind == meta.ScopeExchange || r.binds:
			return p.write.covers(img, res)
		case r.direct || r.route != nil: // in RabbitMQ, write on a queue only allows binding it
			return p.writesTo(img, res)
		}
		return p.writesTo(img, res) && p.write.covers(img, res) // a way of writing that RabbitMQ does not have
	}
	return false
}

// writesTo reports whether the user may publish to a queue without an exchange of its own.
func (p *permission) writesTo(img *meta.Image, queue resource) bool {
	return p.write.matches(DefaultExchange) || (p.writesToQueues && p.write.covers(img, queue))
}

func (p *permission) mentions(name string) bool {
	return p.configure.matches(name) || p.write.matches(name) || p.read.matches(name)
}

// byPermission amends the verdict v of the ACLs, which does not deny, by the permissions in the virtual host.
func (q evaluator) byPermission(r Right, res resource, v verdict) verdict {
	users := q.g.permitted.of(q.img).byVHost[res.scoped.VHost]
	if users == nil {
		return v
	}
	if p := users[q.principal]; p != nil && !res.isForeign(q.img) && p.grants(q.img, r, res) {
		return verdict{ground: allowedByPermission}
	}

	// Like a rule, any user's permission ends the effect of allow.everyone.if.no.acl.found, also for derived queues.
	if v.ground != openToAll {
		return v
	}
	for from := range res.withOrigins(q.img) {
		if hasOwner(q.img, from.queue) { // the rest of the name is that of a group
			break
		}
		if from.isForeign(q.img) {
			continue
		}
		for _, p := range users {
			if p.mentions(from.scoped.Name) {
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

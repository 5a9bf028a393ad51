package auth

// A member of a team has a principal with the qualifier of its virtual host, such as User:@shop@alice. No rule, setting
// or dry run gives it anything outside that virtual host. See docs/design/teams.md.

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Home returns the virtual host to which the client is confined, or meta.DefaultVHost if it is no member of a team.
func (id Identity) Home() string { return meta.HomeOf(id.Principal) }

// IsMember reports whether the client is confined to a virtual host.
func (id Identity) IsMember() bool { return id.Home() != meta.DefaultVHost }

// LocalName returns the client's user name without a qualifier, as its team knows it.
func (id Identity) LocalName() string { return meta.PlainName(id.name()) }

// OnVHost is the permission for an operation on the cluster as the clients of a virtual host see it. Alter makes a
// client an administrator of that team. The same permission on the real cluster implies it.
func OnVHost(op kmsg.ACLOperation, vhost string) Right {
	return Right{Operation: op, Type: kmsg.ACLResourceTypeCluster, Name: meta.Qualify(vhost, ClusterName)}
}

// vhost returns the virtual host that owns the resource.
func (r resource) vhost(img *meta.Image) string {
	if r.kind != "" {
		return r.scoped.VHost
	}
	return img.VHostOfName(r.name)
}

// isOutside reports whether the client is a member of a team that does not own the resource. A suspended team
// has nothing inside.
func (q evaluator) isOutside(res resource) bool {
	return q.home != meta.DefaultVHost &&
		(res.vhost(q.img) != q.home || !q.img.HasVHost(q.home) || IsSuspended(q.img, q.home))
}

// asShared returns the resource whose rules decide about reading a shared topic: the taker's own name for it. Any other
// resource is returned unchanged, so that no rule of the taker allows a change of the topic.
func (q evaluator) asShared(r Right, res resource) resource {
	reads := r.Operation == kmsg.ACLOperationRead || r.Operation == kmsg.ACLOperationDescribe ||
		r.Operation == kmsg.ACLOperationDescribeConfigs
	taker, t := q.home, res.topic
	if r.kind == queueName {
		taker = r.vhost
	}
	if !reads || r.Type != kmsg.ACLResourceTypeTopic || taker == meta.DefaultVHost {
		return res
	}

	if r.kind == queueName {
		t = q.img.Readable(taker, r.Name)
	}
	if t == nil {
		return res
	}
	if name := q.img.SharedAs(t, taker); name != "" {
		return resource{t: r.Type, name: meta.Qualify(taker, name)}
	}
	return res
}

// eachTeamACL is eachACL for a qualified name. Wider patterns such as * belong to the default virtual host.
func eachTeamACL(img *meta.Image, t kmsg.ACLResourceType, stored string, visit func(meta.ACLResource, bool)) {
	vhost := meta.QualifierOf(stored)
	for s := range img.ACLs.About(t, stored) {
		if meta.QualifierOf(s.Name) == vhost {
			visit(s, false)
		}
	}
}

// eachWholeVHostACL visits the rules for everything in a virtual host. They do not make a client its administrator.
func eachWholeVHostACL(img *meta.Image, r resource, vhost string, visit func(meta.ACLResource, bool)) {
	if r.t == kmsg.ACLResourceTypeCluster {
		return
	}
	for s := range img.ACLs.WholeVHosts(vhost) {
		visit(s, false)
	}
}

// isOfTeam reports whether a queue is derived from a topic or a RocketMQ group that its own virtual host owns.
func (r resource) isOfTeam(img *meta.Image) bool {
	if r.scoped.VHost == meta.DefaultVHost {
		return false
	}
	for from := range r.withOrigins(img) {
		if from.topic.IsRocketMQStream() || hasOwner(img, from.queue) {
			return true
		}
		if from.topic != nil && strings.HasPrefix(from.topic.Name, meta.Qualify(r.scoped.VHost, "")) {
			return true
		}
	}
	return false
}

package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// The brokers translate the names in a member's requests. This file does the same for the places at which the console
// reads the metadata itself, or asks with the broker's own identity.

// teamPages are the views and actions for which a member needs the permission on its virtual host instead of on the
// cluster.
var teamPages = []string{
	"connections", "connection", "do/close-connection",
	"users", "do/create-user", "do/set-password", "do/delete-user",
	"acls", "do/add-acl", "do/remove-acl",
	"policies", "do/set-policy", "do/delete-policy",
	"links", "do/set-link", "do/control-link", "do/delete-link",
	"rabbitmq-mirror", "do/create-rabbitmq-mirror", "do/control-rabbitmq-mirror", "do/delete-rabbitmq-mirror",
	"usage", "quotas", "do/set-quota", "do/remove-quota",
}

// space returns the space of the visitor's home. A broker that serves no clients yet shows a member nothing.
func (v *visit) space() gateway.Space {
	if !v.id.IsMember() || v.c.o.Kafka() == nil {
		return gateway.Space{}
	}
	return v.c.o.Space(v.id.Home())
}

// topic returns the topic that the visitor calls name, or nil.
func (v *visit) topic(name string) *meta.Topic {
	return v.c.o.Node().Image().Topic(v.space().Topic(name))
}

// localTopics returns the visitor's names for some stored topics, without those that are outside its team.
func (v *visit) localTopics(stored []string) (names []string) {
	space := v.space()
	for _, topic := range stored {
		if name, ok := space.LocalTopic(topic); ok {
			names = append(names, name)
		}
	}
	return names
}

// nameIn returns the visitor's name for a user or a role of a virtual host. A member names only those of its home.
func (v *visit) nameIn(vhost, name string) string {
	if v.id.IsMember() {
		return name
	}
	return meta.Qualify(vhost, name)
}

// stored translates the name in a permission. Queues and exchanges have the same names for all visitors.
func (v *visit) stored(r auth.Right) auth.Right {
	switch {
	case r.VHost() != "" || r.Type == kmsg.ACLResourceTypeCluster:
	case r.Type == kmsg.ACLResourceTypeTopic:
		r.Name = v.space().Topic(r.Name)
	default:
		r.Name = v.space().Name(r.Name)
	}
	return r
}

// onHome is the permission for an operation on the cluster as the visitor sees it.
func (v *visit) onHome(op kmsg.ACLOperation) auth.Right { return auth.OnVHost(op, v.id.Home()) }

// needs is neededFor for this visitor.
func (v *visit) needs(page string, in url.Values) (auth.Right, bool) {
	right, known := neededFor(page, in)
	if slices.Contains(teamPages, page) && in.Get("kind") != "operator" {
		right = v.onHome(cmp.Or(right.Operation, kmsg.ACLOperationDescribe))
	}
	return right, known
}

// confine prepares a member's request for a view or an action. It replaces the default virtual host by the member's
// home, and refuses any other one. It also refuses the pages about the cluster, some of which read the metadata.
func (v *visit) confine(page string, fields []field, in url.Values) error {
	if !v.id.IsMember() {
		return nil
	}

	home, named := v.id.Home(), vhostOf(in)
	if named != home && named != meta.DefaultVHost {
		return forbidden("you belong to the virtual host %s", humanize.Name(home))
	}
	hasVHost := slices.ContainsFunc(fields, func(f field) bool { return f.name == "vhost" })
	if resource := in.Get("resource"); hasVHost && (resource == "" || resource == "queue" || resource == "exchange") {
		in.Set("vhost", home)
	}

	if right, known := v.needs(page, in); known && right.Type == kmsg.ACLResourceTypeCluster {
		return v.require(strings.TrimPrefix(page, "do/"), right)
	}
	return nil
}

package admin

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// teamRoutes are the routes for which the member of a team needs the permission on its virtual host instead of on the
// cluster. Their handlers show and change only what belongs to that team. Any other route that needs a permission is
// closed to members.
var teamRoutes = map[string]bool{
	"GET /v1/clients": true, "DELETE /v1/clients/{name}": true, "GET /metrics/kafka": true,
}

// connectionsFor returns the connections that a client may see. For a member, those are the ones of its team.
func (s *Server) connectionsFor(id auth.Identity) []api.Connection {
	all := s.o.Clients.Connections()
	if !id.IsMember() {
		return all
	}

	own := []api.Connection{}
	for _, c := range all {
		if home, user := meta.SplitQualified(c.User); home == id.Home() {
			c.User = user
			c.VHost = home
			own = append(own, c)
		}
	}
	return own
}

// mayClose reports whether a connection is within the reach of a client that may close connections.
func (s *Server) mayClose(id auth.Identity, name string) bool {
	isNamed := func(c api.Connection) bool { return c.Name == name }
	return !id.IsMember() || slices.ContainsFunc(s.connectionsFor(id), isNamed)
}

// explainInTeam serves a member's question to /v1/access. Members may ask about themselves. Other users of the team
// need Describe on its virtual host.
func (s *Server) explainInTeam(w http.ResponseWriter, r *http.Request) {
	id, query := auth.IdentityOfRequest(r), r.URL.Query()
	home := id.Home()
	vhost := cmp.Or(query.Get("vhost"), home)
	if !query.Has("user") || (vhost != home && vhost != meta.DefaultVHost) {
		writeDenial(w, id, kmsg.ACLOperationDescribe)
		return
	}
	if query.Get("user") != id.LocalName() {
		if _, ok := s.o.Guard.Authorize(id, r.Pattern, auth.OnVHost(kmsg.ACLOperationDescribe, home)); !ok {
			writeDenial(w, id, kmsg.ACLOperationDescribe)
			return
		}
	}

	query.Set("user", meta.Qualify(home, query.Get("user")))
	query.Set("vhost", home)
	s.writeExplanation(w, query, home)
}

// inStoredNames rewrites a question to /v1/access. A member's login stands for its stored name, and the resource is
// in the member's home unless the question has another virtual host or a qualified name. For other users, the
// virtual host applies to topics and groups only with enter=true.
func inStoredNames(img *meta.Image, query url.Values) {
	user, name := img.StoredUser(query.Get("user")), query.Get("name")
	vhost := cmp.Or(query.Get("vhost"), meta.QualifierOf(user))
	query.Set("user", user)
	query.Set("vhost", vhost)

	switch resource := query.Get("resource"); {
	case resource == "queue", resource == "exchange", resource == "rocketmq-topic":
	case meta.QualifierOf(name) != meta.DefaultVHost:
	case meta.QualifierOf(user) == meta.DefaultVHost && query.Get("enter") != "true": // It uses stored names.
	case resource == "topic":
		query.Set("name", img.StoredTopicName(vhost, name))
	default:
		query.Set("name", meta.Qualify(vhost, name))
	}
}

// spaceOf returns the virtual host whose names a client uses: its home, or the one that it has entered.
func spaceOf(r *http.Request) string {
	if id := auth.IdentityOfRequest(r); id.IsMember() {
		return id.Home()
	}
	return meta.QualifierOf(r.Header.Get(api.ClientIDHeader))
}

// groupsIn returns the groups that the clients of a virtual host see, with their names for them.
func groupsIn(vhost string, all []api.RocketMQGroup) []api.RocketMQGroup {
	if vhost == meta.DefaultVHost {
		return all
	}

	own := []api.RocketMQGroup{}
	for _, g := range all {
		owner, name := meta.SplitQualified(g.Group)
		if owner != vhost {
			continue
		}
		g.Group = name
		for i, member := range g.Members {
			g.Members[i].Topics = nil
			for _, topic := range member.Topics {
				g.Members[i].Topics = append(g.Members[i].Topics, strings.TrimPrefix(topic, meta.Qualify(vhost, "")))
			}
		}
		for i, p := range g.Partitions { // A shared topic has another name in the team.
			name, owned := strings.CutPrefix(p.Topic, meta.Qualify(vhost, ""))
			g.Partitions[i].Topic = ""
			if owned {
				g.Partitions[i].Topic = name
			}
		}
		own = append(own, g)
	}
	return own
}

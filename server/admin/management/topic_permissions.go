package management

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// topicPermission restricts the routing keys that a user may publish and bind with on a topic exchange.
type topicPermission struct {
	User     string  `json:"user"`
	VHost    string  `json:"vhost"`
	Exchange string  `json:"exchange"`
	Write    *string `json:"write"`
	Read     *string `json:"read"`
}

func (p *topicPermission) faults() []string {
	return slices.Concat(faultOf("write", p.Write), faultOf("read", p.Read))
}

// topicPermissions lists the topic permissions. A non-empty vhost or user filters the list.
func topicPermissions(img *meta.Image, vhost, user string) []object {
	list := []object{}
	for _, p := range img.TopicPermissions() {
		if (vhost == "" || p.VHost == vhost) && (user == "" || p.User == user) {
			list = append(list, object{
				"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Write, "read": p.Read,
			})
		}
	}
	return list
}

// getTopicPermissions lists the topic permissions of one user in one virtual host.
func (a *handlers) getTopicPermissions(r *http.Request) (any, error) {
	list := topicPermissions(a.Node.Image(), pathValue(r, "vhost"), pathValue(r, "user"))
	if len(list) == 0 {
		return nil, errNotFound
	}
	return list, nil
}

func (a *handlers) putTopicPermission(r *http.Request) (any, error) {
	var p topicPermission
	if err := decodeBody(r, &p); err != nil {
		return nil, err
	}
	p.VHost, p.User = pathValue(r, "vhost"), pathValue(r, "user")
	if p.Write == nil || p.Read == nil {
		return nil, badRequest("key_missing: a topic permission has the patterns write and read")
	}
	if faults := p.faults(); len(faults) > 0 {
		return nil, badRequest(faults[0])
	}
	_, missing := a.getTopicPermissions(r)
	return putStatus(missing != nil), a.setTopicPermission(r, &p)
}

// setTopicPermission replaces a topic permission. A pattern that cannot be used allows no routing key, because without
// the restriction the user could use all of them.
func (a *handlers) setTopicPermission(r *http.Request, p *topicPermission) error {
	img := a.Node.Image()
	if err := checkPermission(img, p.VHost, p.User); err != nil {
		return err
	}
	next := meta.TopicPermission{
		VHost: p.VHost, User: p.User, Exchange: p.Exchange, Write: storedPattern(p.Write), Read: storedPattern(p.Read),
	}
	if img.Parameters.Get(next.Key()) == next.Parameter().Value {
		return nil
	}

	what := fmt.Sprintf("set the topic permission of user %s for exchange %s in vhost %s to write %q, read %q",
		p.User, p.Exchange, p.VHost, next.Write, next.Read)
	if err := adminOf(r.Context()).SetParameters(r.Context(), []meta.Parameter{next.Parameter()}, what); err != nil {
		return err
	}
	return nil
}

// deleteTopicPermissions deletes a user's topic permission for the exchange in the path, or else for all exchanges.
func (a *handlers) deleteTopicPermissions(r *http.Request) (any, error) {
	vhost, user, exchange := pathValue(r, "vhost"), pathValue(r, "user"), pathValue(r, "exchange")
	var deleted []meta.Parameter
	for _, p := range a.Node.Image().TopicPermissions() {
		if p.VHost == vhost && p.User == user && (exchange == "" || p.Exchange == exchange) {
			deleted = append(deleted, meta.Parameter{ParameterKey: p.Key()})
		}
	}
	if len(deleted) == 0 {
		return nil, errNotFound
	}
	return noBody, a.setParameters(r.Context(), deleted...)
}

package management

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// This file confines the members of a team to their virtual host. Every request of a member acts in that virtual host,
// and names users without the qualifier. Routes that need a permission on the cluster are closed to members, except for
// teamRoutes.

// teamRoutes are the routes for which a member needs the permission on its virtual host instead of on the cluster. The
// value is the field of the response that names a user, if there is one. Objects of other users are omitted.
var teamRoutes = func() map[string]string {
	all := map[string]string{"POST " + policyPreviewPath: ""}
	add := func(method, userField, paths string) {
		for path := range strings.FieldsSeq(paths) {
			all[method+" /api/"+path] = userField
		}
	}

	add("GET", "name", "users users/without-permissions users/{user}")
	add("GET", "user", `permissions permissions/{vhost}/{user} users/{user}/permissions vhosts/{vhost}/permissions
		topic-permissions topic-permissions/{vhost}/{user} users/{user}/topic-permissions
		vhosts/{vhost}/topic-permissions`)
	add("GET", "", `overview cluster-name feature-flags vhosts vhosts/{vhost} vhosts/{vhost}/contents
		definitions definitions/{vhost} vhost-limits vhost-limits/{vhost}
		policies policies/{vhost} policies/{vhost}/{name}
		operator-policies operator-policies/{vhost} operator-policies/{vhost}/{name}
		connections connections/{name} connections/{name}/{channels} connections/username/{user}
		channels channels/{name} vhosts/{vhost}/connections vhosts/{vhost}/channels`)

	const replaceable = `users/{user} permissions/{vhost}/{user} topic-permissions/{vhost}/{user}
		policies/{vhost}/{name}`
	add("PUT", "", replaceable)
	add("DELETE", "", replaceable)
	add("DELETE", "", "topic-permissions/{vhost}/{user}/{exchange} connections/{name} connections/username/{user}")
	add("POST", "", "users/bulk-delete")
	for pattern := range new(handlers).linkRoutes() {
		all[pattern] = ""
	}
	return all
}()

// onHome requires a permission on the cluster as the client sees it, which for a member is its virtual host.
func onHome(op kmsg.ACLOperation) permissionFunc {
	return func(r *http.Request) []auth.Right {
		return []auth.Right{auth.OnVHost(op, auth.IdentityOfRequest(r).Home())}
	}
}

// homeOf returns the space of the client's home.
func homeOf(ctx context.Context) gateway.Space { return sessionOf(ctx).Space() }

// topicsOf returns the space in which the client names topics.
func topicsOf(r *http.Request) gateway.Space {
	return sessionOf(r.Context()).SpaceFor(r.Header.Get(api.ClientIDHeader))
}

// confined wraps the handler of a route, including its check of permissions.
func confined(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	userField := teamRoutes[pattern]
	return func(r *http.Request) (any, error) {
		home := homeOf(r.Context())
		if !home.IsTeam() {
			return f(r)
		}

		// A route without a virtual host gets one too, so that it lists only that one.
		vhost, err := ownVHost(r.Context(), pathValue(r, "vhost"))
		if err != nil {
			return nil, err
		}
		r.SetPathValue("vhost", url.PathEscape(vhost))
		r.SetPathValue("user", url.PathEscape(home.Name(pathValue(r, "user"))))

		result, err := f(r)
		if err != nil || userField == "" {
			return result, err
		}
		return withLocalUsers(home, userField, result)
	}
}

// ownVHost returns the virtual host that a client means by a name. A member can name only its home, for which the
// default virtual host is another name.
func ownVHost(ctx context.Context, named string) (string, error) {
	home := homeOf(ctx)
	if !home.IsTeam() {
		return named, nil
	}
	if named != "" && named != meta.DefaultVHost && named != home.VHost() {
		user := auth.IdentityOf(ctx).LocalName()
		return "", &httpError{http.StatusForbidden, "user '" + user + "' belongs to vhost '" + home.VHost() + "'"}
	}
	return home.VHost(), nil
}

// withLocalUsers removes the objects of strangers from a result, and the qualifier from the remaining ones.
func withLocalUsers(home gateway.Space, userField string, result any) (any, error) {
	isStranger := func(o object) bool {
		name, isMember := home.LocalName(o[userField].(string))
		o[userField] = name
		return !isMember
	}

	if list, ok := result.([]object); ok {
		return slices.DeleteFunc(list, isStranger), nil
	}
	if isStranger(result.(object)) {
		return nil, errNotFound
	}
	return result, nil
}

// connectionsIn keeps the connections of a team's members, and gives them plain user names.
func connectionsIn(home gateway.Space, all []Connection) []Connection {
	if !home.IsTeam() {
		return all
	}

	var own []Connection
	for _, c := range all {
		if name, isMember := home.LocalName(c.User); isMember && name != "" {
			c.User = name
			own = append(own, c)
		}
	}
	return own
}

// userInPath returns the user that the path names, as connectionsIn names it.
func userInPath(r *http.Request) string {
	name, _ := homeOf(r.Context()).LocalName(pathValue(r, "user"))
	return name
}

// showsVHost reports whether the client's lists and totals include a virtual host.
func showsVHost(ctx context.Context, vhost string) bool {
	home := homeOf(ctx)
	return !home.IsTeam() || home.VHost() == vhost
}

// showsTarget reports whether a client may learn the destination of a binding. An operator can bind a team's exchange
// to a topic of the default virtual host.
func showsTarget(ctx context.Context, img *meta.Image, b *meta.Binding) bool {
	t := img.TopicByID(b.Topic)
	return t == nil || showsVHost(ctx, t.VHost())
}

// checkTagsOfMember refuses a tag with which a team's administrator would grant more than the team has.
func checkTagsOfMember(ctx context.Context, img *meta.Image, u *user) error {
	if !homeOf(ctx).IsTeam() || u.Tags == nil || !slices.Contains(*u.Tags, auth.ImpersonatorTag) ||
		slices.Contains(parameterValue[[]string](img, auth.TagsKey(u.Name)), auth.ImpersonatorTag) {
		return nil
	}
	return &httpError{http.StatusForbidden, "only an administrator of the cluster can grant the tag impersonator"}
}

// getEntry serves api.Client.EnterVHost.
func (a *handlers) getEntry(r *http.Request) (any, error) {
	// The permission comes first, so that a stranger does not learn which virtual hosts exist.
	id, vhost := auth.IdentityOfRequest(r), pathValue(r, "vhost")
	if !a.Guard.MayEnter(id, vhost) {
		if err := sessionOf(r.Context()).Authorize(requestName(r), auth.OnCluster(describe)); err != nil {
			return nil, err
		}
	}

	img := a.Node.Image()
	if !img.HasVHost(vhost) {
		return nil, errNotFound
	}
	isTeam := id.IsMember() || len(membersOf(img, vhost))+len(plainTopicsOf(img, vhost)) > 0
	return api.VHostEntry{Name: vhost, IsTeam: isTeam}, nil
}

// setSuspension suspends a virtual host with PUT, and resumes it with DELETE.
func (a *handlers) setSuspension(r *http.Request, vhost string) (any, error) {
	return noBody, adminOf(r.Context()).SetSuspended(r.Context(), vhost, r.Method == http.MethodPut)
}

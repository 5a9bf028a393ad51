package management

// RabbitMQ's permissions are stored as they are given, and package auth enforces them beside the ACLs.

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// maxPatternBytes limits a pattern, so that the three of a permission fit into one runtime parameter.
const maxPatternBytes = 8 << 10

// permission is a user's permission in a virtual host, as it appears in the API and in a definitions file.
type permission struct {
	User      string  `json:"user"`
	VHost     string  `json:"vhost"`
	Configure *string `json:"configure"`
	Write     *string `json:"write"`
	Read      *string `json:"read"`
}

// permissions lists the permissions. A non-empty vhost or user filters the list.
func permissions(img *meta.Image, vhost, user string) []object {
	list := []object{}
	for _, p := range slices.Concat(img.Permissions(), img.TranslatedPermissions()) {
		if (vhost == "" || p.VHost == vhost) && (user == "" || p.User == user) {
			list = append(list, object{
				"user": p.User, "vhost": p.VHost, "configure": p.Configure, "write": p.Write, "read": p.Read,
			})
		}
	}
	sortBy(list, "user", "vhost")
	return list
}

// listOfUsers returns the handler for a list that the path can restrict to a user.
func (a *handlers) listOfUsers(
	list func(img *meta.Image, vhost, user string) []object,
) func(*http.Request, string) (any, error) {
	return func(r *http.Request, vhost string) (any, error) {
		img, user := a.Node.Image(), pathValue(r, "user")
		found := list(img, vhost, user)
		if user != "" && len(found) == 0 && img.User(user) == nil {
			return nil, errNotFound
		}
		return found, nil
	}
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
	if faults := p.faults(); len(faults) > 0 {
		return nil, badRequest(faults[0])
	}
	_, missing := a.getPermission(r)
	_, err := a.setPermission(r, &p)
	return putStatus(missing != nil), err
}

// faults describes each pattern that matches nothing here, although it may be valid in RabbitMQ.
func (p *permission) faults() []string {
	return slices.Concat(faultOf("configure", p.Configure), faultOf("write", p.Write), faultOf("read", p.Read))
}

// faultOf returns one description if a pattern cannot be used, and otherwise none.
func faultOf(name string, pattern *string) []string {
	if pattern == nil {
		return nil
	}
	if len(*pattern) > maxPatternBytes {
		return []string{fmt.Sprintf("the %s pattern matches nothing: it has over %d bytes", name, maxPatternBytes)}
	}
	if err := auth.CheckPattern(*pattern); err != nil {
		return []string{fmt.Sprintf("the %s pattern '%.200s' matches nothing: %.300v", name, *pattern, err)}
	}
	return nil
}

// storedPattern returns the text to store for a pattern. A missing or oversized one becomes the empty pattern.
func storedPattern(pattern *string) string {
	if pattern == nil || len(*pattern) > maxPatternBytes {
		return ""
	}
	return *pattern
}

// setPermission replaces a permission. It returns a note for each pattern that grants less than it would in RabbitMQ.
func (a *handlers) setPermission(r *http.Request, p *permission) (notes []string, err error) {
	if p.Configure == nil || p.Write == nil || p.Read == nil {
		return nil, badRequest("key_missing: a permission has the patterns configure, write and read")
	}
	img := a.Node.Image()
	if err := checkPermission(img, p.VHost, p.User); err != nil {
		return nil, err
	}
	next := meta.Permission{
		VHost: p.VHost, User: p.User,
		Configure: storedPattern(p.Configure), Write: storedPattern(p.Write), Read: storedPattern(p.Read),
	}

	// Repeating a permission must not change what it allows.
	old, existed := img.Permission(p.VHost, p.User)
	next.WritesToQueues = old.WritesToQueues && old.Write == next.Write
	if existed && next == old {
		return p.faults(), nil
	}

	what := fmt.Sprintf("set the permission of user %s in vhost %s to configure %q, write %q, read %q",
		p.User, p.VHost, next.Configure, next.Write, next.Read)
	if err := adminOf(r.Context()).SetParameters(r.Context(), []meta.Parameter{next.Parameter()}, what); err != nil {
		return nil, err
	}
	return p.faults(), nil
}

// checkPermission returns an error unless a user's permissions in a virtual host can be changed.
func checkPermission(img *meta.Image, vhost, user string) error {
	if err := meta.CheckUserName(user); err != nil {
		return err
	}
	if !img.HasVHost(vhost) {
		return badRequest("there is no vhost '" + vhost + "'")
	}
	return img.NeedsLevel(meta.ClosedLevel, "Changes of permissions")
}

func (a *handlers) deletePermission(r *http.Request) (any, error) {
	if _, err := a.getPermission(r); err != nil {
		return nil, err
	}
	p := meta.Permission{VHost: pathValue(r, "vhost"), User: pathValue(r, "user")}
	if err := checkPermission(a.Node.Image(), p.VHost, p.User); err != nil {
		return nil, err
	}
	return noBody, a.setParameters(r.Context(), meta.Parameter{ParameterKey: p.Key()})
}

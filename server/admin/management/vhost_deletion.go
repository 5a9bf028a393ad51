package management

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// deleteVHost deletes a virtual host with everything that it has.
func (a *handlers) deleteVHost(r *http.Request, name string) (any, error) {
	ctx := r.Context()
	groups, err := a.checkVHostDeletion(r, name)
	if err != nil {
		return nil, err
	}

	// The groups are not in the metadata. They come first, so that the request can be repeated after a failure.
	if err := a.deleteGroups(ctx, groups); err != nil {
		return nil, err
	}
	if err := sessionOf(ctx).DeleteVHost(ctx, name); err != nil {
		return nil, err
	}

	// A member may have created a group meanwhile.
	groups, err = a.groupsOf(ctx, name)
	if err := cmp.Or(err, a.deleteGroups(ctx, groups)); err != nil {
		a.Logger.Warn("A deleted virtual host may have left groups; see balsa group list", "vhost", name, "err", err)
	}
	return noBody, nil
}

// checkVHostDeletion returns the reason why a virtual host cannot be deleted, or else its groups. It changes nothing.
func (a *handlers) checkVHostDeletion(r *http.Request, name string) ([]Group, error) {
	ctx, img := r.Context(), a.Node.Image()
	if err := sessionOf(ctx).CheckVHostDeletion(ctx, name); err != nil {
		return nil, err
	}
	if img.VHostSettings(name).Protected {
		return nil, &httpError{http.StatusPreconditionFailed, "virtual host '" + name + "' is protected from deletion"}
	}
	if err := checkVHostChange(img); err != nil {
		return nil, err
	}
	if err := a.checkNoSchemas(ctx, name); err != nil {
		return nil, err
	}

	groups, err := a.groupsOf(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := checkConsent(r, img, name, groups); err != nil {
		return nil, err
	}

	// A coordinator deletes only empty groups, and a later team of the same name must not inherit one.
	for _, g := range groups {
		if g.HasMembers {
			return nil, &httpError{http.StatusPreconditionFailed, fmt.Sprintf("group '%s' of virtual host '%s' has "+
				"members; stop them, or run `balsa vhost suspend` and wait until their sessions have expired",
				meta.PlainName(g.Name), name)}
		}
	}
	return groups, nil
}

// checkConsent refuses to delete more than RabbitMQ's tools expect, unless the request has everything=true.
func checkConsent(r *http.Request, img *meta.Image, vhost string, groups []Group) error {
	everything, err := condition(r, "everything")
	topics, users := len(plainTopicsOf(img, vhost)), len(membersOf(img, vhost))
	if err != nil || everything || topics+users+len(groups) == 0 {
		return err
	}
	return &httpError{http.StatusPreconditionFailed, fmt.Sprintf("virtual host '%s' has %s, %s and %s; to delete "+
		"them too, run `balsa vhost delete --everything`, or add ?everything=true", vhost,
		humanize.Plural(topics, "topic"), humanize.Plural(users, "user"), humanize.Plural(len(groups), "group"))}
}

// deleteGroups deletes the groups of a virtual host. The permission to delete the virtual host covers them.
func (a *handlers) deleteGroups(ctx context.Context, groups []Group) error {
	if len(groups) == 0 {
		return nil
	}
	return adminOf(ctx).Operate(ctx, func() (audit []string, failure error) {
		for i, err := range a.Groups.Delete(ctx, groups) {
			if err == nil {
				audit = append(audit, "deleted group "+groups[i].Name)
			} else if failure == nil {
				failure = unavailable(fmt.Sprintf("group '%s' cannot be deleted now: %v", groups[i].Name, err))
			}
		}
		return audit, failure
	})
}

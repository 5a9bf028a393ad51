package console

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func vhostActions() []*action {
	const section, list = "operations", "vhost"
	limit := field{name: "limit", label: "Limit", required: true, kind: fixed}
	for _, l := range operations.TeamLimits {
		limit.choices = append(limit.choices, l.Name)
	}
	return []*action{
		{
			name: "create-vhost", section: section, list: "vhosts", title: "Create a virtual host", verb: "Create",
			prepare: createVHost, fields: []field{{name: "vhost", label: "Name", required: true, isName: true}},
		},
		{
			name: "add-administrator", section: section, list: list, title: "Add an administrator", verb: "Add",
			prepare: addAdministrator,
			fields: []field{teamParam, {
				name: "user", label: "User", required: true, isName: true,
				help: "A member of the virtual host, a user of /, or Role:NAME.",
			}},
		},
		{
			name: "set-limit", section: section, list: list, title: "Set a limit", verb: "Set", prepare: setLimit,
			fields: []field{teamParam, limit, {
				name: "value", label: "Value", required: true, isName: true,
				help: "For all brokers together. Bytes may have a unit: 500GB.",
			}},
		},
		{
			name: "remove-limit", section: section, list: list, title: "Remove a limit", verb: "Remove",
			prepare: removeLimit, fields: []field{teamParam, limit},
		},
		{
			name: "suspend-vhost", section: section, list: list, title: "Suspend a virtual host", verb: "Suspend",
			danger: true, prepare: suspendVHost, fields: []field{teamParam},
		},
		{
			name: "resume-vhost", section: section, list: list, title: "Resume a virtual host", verb: "Resume",
			prepare: resumeVHost, fields: []field{teamParam},
		},
		{
			name: "delete-vhost", section: section, list: list, title: "Delete a virtual host", verb: "Delete",
			danger: true, prepare: deleteVHost, fields: []field{teamParam},
		},
	}
}

func createVHost(v *visit, in url.Values) (*Change, error) {
	vhost, img := in.Get("vhost"), v.c.o.Node().Image()
	name := humanize.Name(vhost)

	// The permission comes first, so that a stranger does not learn which virtual hosts exist.
	_, err := v.adm.API().VHost(v.ctx, vhost)
	switch {
	case err == nil:
		return nil, &statusError{http.StatusConflict, "the virtual host " + name + " exists already"}
	case statusOf(err) != http.StatusNotFound:
		return nil, err
	}
	if _, err := meta.NewDraft(img).Apply(meta.SetVHost{Name: vhost, Exists: true}); err != nil {
		return nil, invalidField("vhost", "%v", err)
	}

	return &Change{
		Says: "Create the virtual host " + name + ".", Command: v.command("vhost create", []string{vhost}),
		back: link("vhost", "vhost", vhost),
		do: func() (string, error) {
			_, err := v.adm.API().CreateVHost(v.ctx, vhost)
			return "The virtual host " + name + " was created.", err
		},
	}, nil
}

func addAdministrator(v *visit, in url.Values) (*Change, error) {
	vhost, user := vhostOf(in), in.Get("user")
	c, _, err := v.addRules(operations.ACLSelection{Form: true, User: &user, VHost: &vhost, Administrator: true}, true)
	if err != nil {
		return nil, err
	}

	c.Says = fmt.Sprintf("Let %s administer the virtual host %s, and use everything in it.",
		humanize.Name(user), humanize.Name(vhost))
	c.Command = v.command("acl allow", []string{user, operations.AdminWord}, vhostFlags(vhost)...)
	c.back = link("vhost", "vhost", vhost)
	return c, nil
}

func setLimit(v *visit, in url.Values) (*Change, error) {
	limit, err := operations.TeamLimitNamed(in.Get("limit"))
	if err != nil {
		return nil, err
	}
	value, err := limit.Parse(in.Get("value"))
	if err != nil {
		return nil, invalidField("value", "%v", err)
	}

	vhost := vhostOf(in)
	c := &Change{
		Says: fmt.Sprintf("Set the limit %s of the virtual host %s to %s. Nothing is deleted or disconnected if it "+
			"uses more.", limit.Name, humanize.Name(vhost), limit.Text(&value)),
		Command: v.command("quota set", []string{limit.Name + "=" + in.Get("value")}, vhostFlags(vhost)...),
	}
	return v.changeLimit(c, vhost, limit, &value)
}

func removeLimit(v *visit, in url.Values) (*Change, error) {
	limit, err := operations.TeamLimitNamed(in.Get("limit"))
	if err != nil {
		return nil, err
	}
	vhost := vhostOf(in)
	values, err := operations.ReadTeamLimits(v.ctx, v.adm.API(), vhost)
	if err != nil {
		return nil, missingVHost(err, vhost)
	}
	value, isSet := values[limit.Parameter]
	if !isSet {
		return nil, operations.Missing("the virtual host %s has no limit %s", humanize.Name(vhost), limit.Name)
	}

	c := &Change{
		Says: fmt.Sprintf("Remove the limit %s of the virtual host %s, which is %s.",
			limit.Name, humanize.Name(vhost), limit.Text(&value)),
		Command: v.command("quota remove", []string{limit.Name}, vhostFlags(vhost)...),
	}
	return v.changeLimit(c, vhost, limit, nil)
}

// changeLimit completes a change after the broker's dry run. A nil value removes the limit.
func (v *visit) changeLimit(c *Change, vhost string, limit operations.TeamLimit, value *int64) (*Change, error) {
	c.back = link("vhost", "vhost", vhost)
	c.do = func() (string, error) {
		return "The limit " + limit.Name + " was changed.", limit.Set(v.ctx, v.adm.API(), vhost, value, false)
	}
	return c, limit.Set(v.ctx, v.adm.API(), vhost, value, true)
}

func suspendVHost(v *visit, in url.Values) (*Change, error) {
	vhost := vhostOf(in)
	contents, err := v.contentsOf(vhost)
	if err != nil {
		return nil, err
	}

	c := &Change{
		Says: "Suspend the virtual host " + humanize.Name(vhost) + ". Its members are disconnected, and cannot log " +
			"in. Nothing is deleted, but retention and expiry continue.",
		Command: v.command("vhost suspend", []string{vhost}), back: link("vhost", "vhost", vhost),
		Columns: []string{"User"},
		do: func() (string, error) {
			return "The virtual host was suspended.", v.adm.API().SuspendVHost(v.ctx, vhost)
		},
	}
	for _, user := range contents.Users {
		c.row(user)
	}
	return c, nil
}

func resumeVHost(v *visit, in url.Values) (*Change, error) {
	vhost := vhostOf(in)
	if _, err := v.adm.API().VHost(v.ctx, vhost); err != nil {
		return nil, missingVHost(err, vhost)
	}
	return &Change{
		Says:    "Let the members of the virtual host " + humanize.Name(vhost) + " log in again.",
		Command: v.command("vhost resume", []string{vhost}), back: link("vhost", "vhost", vhost),
		do: func() (string, error) {
			return "The virtual host was resumed.", v.adm.API().ResumeVHost(v.ctx, vhost)
		},
	}, nil
}

func deleteVHost(v *visit, in url.Values) (*Change, error) {
	vhost := vhostOf(in)
	if err := v.adm.API().CheckDeletion(v.ctx, api.DeletableTeam, "", vhost); err != nil {
		return nil, err
	}
	contents, err := v.contentsOf(vhost)
	if err != nil {
		return nil, err
	}

	c := &Change{
		Says: "Delete the virtual host " + humanize.Name(vhost) + " with everything in it, including all messages. " +
			"This cannot be undone.",
		Command: v.command("vhost delete", []string{vhost}, "--everything"), back: link("vhosts"),
		do: func() (string, error) {
			return "The virtual host " + humanize.Name(vhost) + " was deleted.", v.adm.API().DeleteTeam(v.ctx, vhost)
		},
	}

	// The confirmation covers every name, although the table may not show them all.
	c.listContents(contents)
	c.dependsOn(operations.VHostParts(contents))
	c.endsShares(operations.SharesOfVHost(v.ctx, v.adm.API(), vhost))
	return c, nil
}

// listContents puts the objects of a virtual host into the preview.
func (c *Change) listContents(contents api.VHostContents) {
	c.Columns = []string{"Kind", "Count", "Names"}
	for _, part := range operations.VHostParts(contents) {
		if len(part.Names) > 0 {
			c.row(part.Kinds, len(part.Names), humanize.List(part.Names, maxPreview))
		}
	}
}

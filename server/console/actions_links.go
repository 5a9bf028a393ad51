package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func linkActions() []*action {
	kind := field{name: "kind", label: "Kind", choices: operations.LinkKinds}
	fixedKind := kind
	fixedKind.kind = fixed
	fixedName := field{name: "link", label: "Name", required: true, kind: fixed}
	return []*action{
		{
			name: "set-link", section: "queues", list: "links", title: "Set a shovel or an upstream", verb: "Set",
			prepare: setLink,
			fields: []field{
				vhostParam, kind,
				{name: "link", label: "Name", required: true, isName: true, help: "One with this name is replaced."},
				{
					name: "definition", label: "Definition", kind: area, required: true,
					help: "One KEY=VALUE in each line, such as src-uri=amqp://USER@HOST, src-queue=orders, " +
						"dest-uri=amqp:// and dest-queue=orders. An upstream needs uri. " +
						"The next page asks for passwords.",
				},
				{name: "source-password", label: "Password of the source, if new", kind: secret, mayBeEmpty: true},
				{name: "dest-password", label: "Password of the destination, if new", kind: secret, mayBeEmpty: true},
			},
		},
		{
			name: "control-link", section: "queues", list: "links", title: "Pause, resume or restart links",
			verb: "Continue", prepare: controlLink,
			fields: []field{fixedName, vhostParam, fixedKind, {
				name: "action", label: "Action", kind: fixed,
				choices: []string{api.PauseLinks, api.ResumeLinks, api.RestartLinks},
			}},
		},
		{
			name: "delete-link", section: "queues", list: "links", title: "Delete a shovel or an upstream",
			verb: "Delete", danger: true, prepare: deleteLink, fields: []field{fixedName, vhostParam, fixedKind},
		},
	}
}

// linkChange returns the definition that a form names, and the parts of a change that all actions on it share.
func (v *visit) linkChange(in url.Values, verb string, operands ...string) (api.LinkDefinition, *Change, error) {
	kind, vhost := cmp.Or(in.Get("kind"), operations.LinkKinds[0]), vhostOf(in)
	name, err := nameOf(in, "link")
	component, badKind := operations.LinkComponent(kind)

	flags := append(vhostFlags(vhost), "--kind", kind)
	c := &Change{
		Says: fmt.Sprintf("%s the %s %s%s.",
			strings.ToUpper(verb[:1])+verb[1:], kind, humanize.Name(name), inVHost(vhost)),
		Command: v.command("link "+verb, append([]string{name}, operands...), flags...),
		back:    link("links", "vhost", vhost),
	}
	return api.LinkDefinition{Component: component, VHost: vhost, Name: name}, c, cmp.Or(err, badKind)
}

// uriLogin matches the login of a URI, and has the user and the password as its groups.
var uriLogin = regexp.MustCompile(`://([^:@/"]*)(:[^@"]*)?@`)

// withPassword gives a password to each URI that has a user.
func withPassword(uris, password string) string {
	return uriLogin.ReplaceAllString(uris, "://${1}:"+strings.ReplaceAll(url.QueryEscape(password), "+", "%20")+"@")
}

func setLink(v *visit, in url.Values) (*Change, error) {
	pairs, err := trimmedPairsOf(in, "definition")
	if err != nil {
		return nil, err
	}

	// A page and a command never contain a password, so those come from fields of their own.
	var lines []string
	withPasswords := slices.Clone(pairs)
	for i, pair := range pairs {
		lines = append(lines, pair[0]+"="+pair[1])
		for _, login := range uriLogin.FindAllStringSubmatch(pair[1], -1) {
			if login[2] != "" && login[2] != ":"+api.HiddenPassword {
				return nil, invalidField("definition",
					"leave the password out of %s; the next page asks for it", pair[0])
			}
		}

		secret := map[string]string{"uri": "source", "src-uri": "source", "dest-uri": "dest"}[pair[0]] + "-password"
		if password := in.Get(secret); password != "" {
			if !uriLogin.MatchString(pair[1]) {
				return nil, invalidField(secret, "%s has no user for the password, as in amqp://USER@HOST", pair[0])
			}
			withPasswords[i][1] = withPassword(pair[1], password)
		}
	}

	d, c, err := v.linkChange(in, "set", lines...)
	if err != nil {
		return nil, err
	}
	d.Value = operations.LinkValue(d.Component, withPasswords)
	if err := v.adm.API().CheckLinkDefinition(v.ctx, d); err != nil {
		return nil, missingVHost(err, d.VHost)
	}
	c.Says += " Its links start at once, and have your permissions in this cluster."
	c.do = func() (string, error) {
		_, err := v.adm.API().SetLinkDefinition(v.ctx, d)
		return humanize.Name(d.Name) + " was set.", missingVHost(err, d.VHost)
	}
	return c, nil
}

// existingLinkChange is linkChange for a definition that must exist.
func (v *visit) existingLinkChange(in url.Values, verb string) (api.LinkDefinition, *Change, error) {
	d, c, err := v.linkChange(in, verb)
	if err != nil {
		return d, nil, err
	}
	stored, err := v.adm.API().LinkDefinition(v.ctx, d)
	if api.HasStatus(err, http.StatusNotFound) {
		err = operations.Missing("there is no %s %s in the virtual host %s",
			operations.LinkKind(d.Component), humanize.Name(d.Name), humanize.Name(d.VHost))
	}
	c.dependsOn(string(stored.Value))
	return d, c, err
}

func controlLink(v *visit, in url.Values) (*Change, error) {
	action := cmp.Or(in.Get("action"), api.PauseLinks)
	d, c, err := v.existingLinkChange(in, action)
	if err != nil {
		return nil, err
	}
	c.do = func() (string, error) {
		done := strings.TrimSuffix(action, "e") + "ed"
		return humanize.Name(d.Name) + " was " + done + ".", v.adm.API().ControlLinks(v.ctx, d, action)
	}
	return c, nil
}

func deleteLink(v *visit, in url.Values) (*Change, error) {
	d, c, err := v.existingLinkChange(in, "delete")
	if err != nil {
		return nil, err
	}
	c.Says += " Its links first finish the messages that they hold."
	c.do = func() (string, error) {
		return humanize.Name(d.Name) + " was deleted.", v.adm.API().DeleteLinkDefinition(v.ctx, d)
	}
	return c, nil
}

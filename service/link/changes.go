package link

// This file turns the requests of users into changes of the metadata. The caller has checked that the user administers
// the virtual host, and stores the changes with one command.

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link/definition"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

const (
	// These limits apply to each component of a virtual host. The definitions of all teams share the cluster's room for
	// runtime parameters, so a member has lower ones.
	maxDefinitions, maxTeamDefinitions = 1000, 100
	maxTeamBytes                       = 4 << 10
	maxHosts                           = 100
)

// Request asks to set a definition.
type Request struct {
	Key   meta.ParameterKey
	Value []byte
	By    auth.Identity
	// MayLackPasswords accepts a definition whose hidden passwords this cluster does not have. Its
	// links do not run until it is set with them.
	MayLackPasswords bool
	// Paused, unless it is nil, says whether a new or changed definition is paused.
	Paused *bool
}

// Set validates a request, and returns its changes. There are none if it repeats the definition, its passwords and its
// owner. A paused definition stays paused.
func Set(img *meta.Image, r Request) ([]meta.Parameter, *definition.Definition, error) {
	old, owned := img.Parameters.LinkState(r.Key)
	if err := cmp.Or(checkName(img, r), checkChange(old, r.By)); err != nil {
		return nil, nil, err
	}

	// For a member, the default virtual host is its home. Naming that keeps the meaning under any later owner.
	o := definition.Options{RenameVHost: func(vhost string) string {
		if vhost == meta.DefaultVHost {
			return r.By.Home()
		}
		return vhost
	}}
	if old != nil {
		o.Passwords = old.Passwords
	}
	d, err := definition.Parse(r.Key.Component, r.Value, o)
	if err == nil && len(d.Missing) > 0 && !r.MayLackPasswords {
		err = missingPasswords(d)
	}
	if err != nil {
		return nil, nil, invalid(err)
	}
	if err := checkRunnable(img, r.By, d); err != nil {
		return nil, nil, err
	}

	// A set dials nothing, so it needs no owner, and it applies in every cluster to which it is copied.
	changes := []meta.Parameter{{ParameterKey: r.Key, Value: d.Value}}
	if r.Key.Component == meta.UpstreamSetComponent {
		return changes, d, nil
	}

	state := &meta.LinkState{Digest: meta.LinkDigest(d.Value), Version: rand.Text(), Passwords: d.Passwords}
	state.Paused = *cmp.Or(r.Paused, new(old != nil && old.Paused))
	if old != nil && old.Digest == state.Digest {
		if owned && maps.Equal(old.Passwords, d.Passwords) && ownerOf(old).Principal == r.By.Principal {
			return nil, d, nil
		}
		state.Version = old.Version
	}
	setOwner(img, state, r.By)
	return append(changes, restarted(state, r.Key)...), d, nil
}

// Delete returns the changes that delete a definition.
func Delete(img *meta.Image, key meta.ParameterKey, by auth.Identity) ([]meta.Parameter, error) {
	state, _ := img.Parameters.LinkState(key)
	return append(replaceMovedQueues(img, key, nil), meta.Parameter{ParameterKey: key}), checkChange(state, by)
}

// Control returns the changes for one of the actions of api.Client.ControlLinks. The definition must exist.
func Control(img *meta.Image, key meta.ParameterKey, by auth.Identity, action string) ([]meta.Parameter, error) {
	state, owned := img.Parameters.LinkState(key)
	if err := cmp.Or(checkLevel(img), checkChange(state, by)); err != nil {
		return nil, err
	}
	if key.Component == meta.UpstreamSetComponent {
		return nil, refusal.Errorf(refusal.Invalid, "a set of upstreams has no links of its own; name an upstream")
	}

	runs := owned && !state.Paused
	switch {
	case action == api.ResumeLinks:
		return resume(img, key, by)
	case action == api.RestartLinks && !runs:
		return nil, refusal.Errorf(refusal.Invalid, "%s '%s' does not run; resume it",
			definition.Noun(key.Component), key.Name)
	case !runs:
		return nil, nil
	}
	state.Paused = action == api.PauseLinks
	return restarted(state, key), nil
}

// resume makes the links of a definition run. The user becomes their owner unless they have a named one.
func resume(img *meta.Image, key meta.ParameterKey, by auth.Identity) ([]meta.Parameter, error) {
	value := img.Parameters.Get(key)
	state, owned := img.Parameters.LinkState(key)
	if state == nil {
		state = &meta.LinkState{Digest: meta.LinkDigest(value), Version: rand.Text()}
	}
	owner := ownerOf(state)
	adopts := !owned || (owner.IsAnonymous() && !owner.Operator && !by.IsAnonymous())
	if adopts {
		owner = by
	}

	d, err := definition.Parse(key.Component, []byte(value), definition.Options{Passwords: state.Passwords})
	if err == nil && len(d.Missing) > 0 {
		err = missingPasswords(d)
	}
	if err != nil {
		return nil, invalid(err)
	}
	if !adopts && !state.Paused {
		return nil, nil
	}
	if err := checkRunnable(img, owner, d); err != nil {
		return nil, err
	}

	state.Paused = false
	if adopts {
		setOwner(img, state, by)
	}
	return restarted(state, key), nil
}

func setOwner(img *meta.Image, state *meta.LinkState, owner auth.Identity) {
	state.Owner, _ = json.Marshal(owner) // cannot fail
	state.User = ""
	if name := strings.TrimPrefix(owner.Principal, "User:"); !owner.Operator && img.User(name) != nil {
		state.User = name
	}
}

// restarted returns the changes that store a state, and make its links start again.
func restarted(state *meta.LinkState, key meta.ParameterKey) []meta.Parameter {
	state.Start = rand.Text()
	return state.Parameters(key)
}

// invalid returns an error with the words that RabbitMQ's clients look for.
func invalid(err error) error { return refusal.Errorf(refusal.Invalid, "Validation failed: %v", err) }

func checkLevel(img *meta.Image) error {
	return refusal.Of(img.NeedsLevel(meta.LinksLevel, "Shovels and federation"))
}

// checkName checks the name of a definition, and that its virtual host has room for it.
func checkName(img *meta.Image, r Request) error {
	if err := checkLevel(img); err != nil {
		return err
	}
	name, limit := r.Key.Name, maxDefinitions
	if r.By.IsMember() {
		limit = maxTeamDefinitions
	}

	switch {
	case name == "" || len(name) > meta.MaxQueueName || !utf8.ValidString(name) ||
		strings.ContainsFunc(name, unicode.IsControl):
		return invalid(fmt.Errorf("a name has 1 to %d bytes of UTF-8, and no control characters", meta.MaxQueueName))
	case r.Key.Component == meta.UpstreamSetComponent && name == allUpstreams:
		return invalid(errors.New("the set 'all' always has all upstreams"))
	case r.By.IsMember() && len(r.Value) > maxTeamBytes:
		return invalid(fmt.Errorf("a team's definition has at most %d bytes", maxTeamBytes))
	case img.Parameters.Get(r.Key) != "":
		return nil
	}

	isElsewhere := func(p meta.Parameter) bool { return p.VHost != r.Key.VHost }
	if len(slices.DeleteFunc(img.Parameters.Of(r.Key.Component), isElsewhere)) >= limit {
		return refusal.Errorf(refusal.Invalid, "vhost '%s' has %d parameters of the component %s, which is the limit",
			r.Key.VHost, limit, r.Key.Component)
	}
	return nil
}

// checkChange keeps a member from changing an operator's definition, and from using its passwords. state may be nil.
func checkChange(state *meta.LinkState, by auth.Identity) error {
	if state != nil && by.IsMember() && ownerOf(state).Home() != by.Home() {
		return refusal.Errorf(refusal.Denied, "only an administrator of the cluster can change a link that one has set")
	}
	return nil
}

// checkRunnable refuses a definition that cannot run for an owner.
func checkRunnable(img *meta.Image, owner auth.Identity, d *definition.Definition) error {
	if err := checkReach(img, owner, d); err != nil {
		return refusal.Errorf(refusal.Denied, "%v", err)
	}
	for _, u := range d.URIs {
		if u.Local && !img.HasVHost(u.VHost) {
			return invalid(fmt.Errorf("%s names the vhost '%s', which does not exist", u.Shown, u.VHost))
		}
	}
	return nil
}

// checkReach refuses the URIs that an owner may not use (rule K5). Only members are restricted.
func checkReach(img *meta.Image, owner auth.Identity, d *definition.Definition) error {
	if !owner.IsMember() {
		return nil
	}
	var hosts []string
	if json.Unmarshal([]byte(img.Parameters.Get(meta.LinkHostsKey(owner.Home()))), &hosts) != nil {
		return errors.New("an administrator of the cluster must first allow this team to have links: " +
			"balsa link allow")
	}

	for _, u := range d.URIs {
		switch {
		case u.Local && u.VHost != owner.Home():
			return fmt.Errorf("%s is outside the team's vhost", u.Shown)
		case u.Local:
		case !slices.Contains(hosts, u.Address()):
			return fmt.Errorf("an administrator of the cluster must first allow this team's links to dial %s: "+
				"balsa link allow", u.Address())
		case u.ReadsFiles():
			return errors.New("a team's link cannot use files on the brokers")
		}
	}
	return nil
}

// AllowHosts returns the change that lets a team have links, which may dial the addresses in a JSON list.
func AllowHosts(img *meta.Image, key meta.ParameterKey, value []byte) ([]meta.Parameter, error) {
	if err := checkLevel(img); err != nil {
		return nil, err
	}
	var hosts []string
	switch {
	case key != meta.LinkHostsKey(key.VHost):
		return nil, invalid(fmt.Errorf("this parameter has the name '%s'", meta.LinkHostsKey(key.VHost).Name))
	case key.VHost == meta.DefaultVHost:
		return nil, invalid(errors.New("the vhost '/' is no team; its administrators may dial any address"))
	case json.Unmarshal(value, &hosts) != nil || hosts == nil || len(hosts) > maxHosts:
		return nil, invalid(fmt.Errorf("the value is a list of up to %d addresses", maxHosts))
	}

	for i, address := range hosts {
		host, port, err := net.SplitHostPort(strings.ToLower(strings.TrimSpace(address)))
		if _, badPort := strconv.ParseUint(port, 10, 16); err != nil || badPort != nil || host == "" ||
			strings.Contains(host, "@") {
			return nil, invalid(fmt.Errorf("address %d of the list is not HOST:PORT", i+1))
		}
		hosts[i] = net.JoinHostPort(host, port)
	}
	encoded, _ := json.Marshal(hosts) // cannot fail
	return []meta.Parameter{{ParameterKey: key, Value: string(encoded)}}, nil
}

package management

// This file imports users, and finds the entries that would change the access of existing ones.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// tagNotes describes the tags that grant more or less than in RabbitMQ.
var tagNotes = map[string]string{
	administratorTag:   "lets the user administer the whole cluster, including the users and ACLs of Kafka clients",
	auth.MonitoringTag: "also lets the user list the users and their permissions",
	"management":       "grants nothing; the user sees only the queues and exchanges that its permissions cover",
	"policymaker":      "grants nothing; only an administrator can set policies",
}

// memberTagNotes replaces entries of tagNotes for a member of a team.
var memberTagNotes = map[string]string{
	administratorTag:   "lets the user administer only its own virtual host",
	auth.MonitoringTag: "shows the user only its own virtual host",
}

const defaultGuestReason = "the password is guest, which RabbitMQ accepts only from localhost and Balsa would accept " +
	"from anywhere"

// user creates a user, or makes an existing one match the entry.
func (i *importer) user(u *user) error {
	img := i.a.Node.Image()
	exists := img.User(u.Name) != nil
	if !exists && u.isDefaultGuest() {
		return skip(defaultGuestReason)
	}
	if exists {
		u = i.a.changedPart(img, u)
		if len(u.changes()) == 0 {
			return nil
		}
		if err := i.checkChangeable(u); err != nil {
			return err
		}
	}
	gained := i.a.gainedTags(img, u)
	if err := i.a.setUser(i.r, u); err != nil {
		return err
	}

	// Report what the operator would not expect from the file.
	note := func(text string) { i.add(&i.report.Notes, "users "+u.Name+": "+text) }
	if exists {
		note("the user exists, and now has the file's " + strings.Join(u.changes(), " and "))
	} else if !auth.HasPassword(i.a.Node.Image().User(u.Name)) {
		note("the file has no password for this user; `balsa user password` sets one")
	}
	for _, tag := range gained {
		text := tagNotes[tag]
		if meta.QualifierOf(u.Name) != meta.DefaultVHost {
			text = cmp.Or(memberTagNotes[tag], text)
		}
		if text != "" {
			note("the tag " + tag + " " + text)
		}
	}
	return nil
}

// checkChangeable skips a change of an existing user that could lock out the operator, or that sets a known password.
func (i *importer) checkChangeable(u *user) error {
	switch {
	case u.Name == userOf(i.r), slices.Contains(i.a.Node.Config().SuperUsers(), "User:"+u.Name):
		return skip("an import changes neither a super user nor the user who runs it")
	case u.isDefaultGuest():
		return skip("the user exists, and an import does not set the password guest")
	}
	return nil
}

func (u *user) isDefaultGuest() bool {
	switch login := meta.PlainName(u.Name); {
	case login != "guest":
		return false
	case u.Password != nil && *u.Password != "":
		return *u.Password == "guest"
	case u.Hash == nil:
		return false
	}
	c, err := auth.ImportedCredential(*u.Hash, u.Algorithm)
	return err == nil && auth.PasswordIs(meta.User{meta.PlainOnly: c}, "guest")
}

// changedPart returns the entry of an existing user without the fields that already have their values.
func (a *handlers) changedPart(img *meta.Image, u *user) *user {
	part := *u
	if !u.setsPassword() || u.hasPasswordOf(img.User(u.Name)) {
		part.Password, part.Hash = nil, nil
	}
	sorted := func(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
	if u.Tags != nil && slices.Equal(sorted(*u.Tags), sorted(a.tagsOf(img, u.Name))) {
		part.Tags = nil
	}
	part.Limits = maps.Clone(u.Limits)
	stored := userLimits.values(img, u.Name)
	maps.DeleteFunc(part.Limits, func(name string, value any) bool {
		return stored[name] != nil && fmt.Sprint(stored[name]) == fmt.Sprint(value)
	})
	return &part
}

// changes names the fields that the entry sets.
func (u *user) changes() (names []string) {
	if u.setsPassword() {
		names = append(names, "password")
	}
	if u.Tags != nil {
		names = append(names, "tags")
	}
	if len(u.Limits) > 0 {
		names = append(names, "limits")
	}
	return names
}

// gainedTags returns the tags of an entry that its user does not have yet.
func (a *handlers) gainedTags(img *meta.Image, u *user) []string {
	if u.Tags == nil {
		return nil
	}
	present := a.tagsOf(img, u.Name)
	return slices.DeleteFunc(slices.Clone(*u.Tags), func(tag string) bool { return slices.Contains(present, tag) })
}

// review returns a line for each entry that needs the operator's consent, because it replaces the password of an
// existing user or may give that user more access. It changes nothing. Malformed entries are left to the import.
func (i *importer) review() []string {
	img := i.a.Node.Image()
	reviewer := &importer{a: i.a, r: i.r, vhost: i.vhost, confined: i.confined, parts: maps.Clone(i.parts)}
	reviewer.chooseVHost()

	var lines []string
	importList(reviewer, "users", 1, func(u *user) error {
		lines = append(lines, reviewer.reviewUser(img, u)...)
		return nil
	})

	// A certificate or a token can name a user who has permissions but no credentials.
	stored, permitted := map[[2]any]object{}, map[any]bool{}
	for _, p := range permissions(img, "", "") {
		stored[[2]any{p["user"], p["vhost"]}], permitted[p["user"]] = p, true
	}
	for _, rule := range img.AllACLs() {
		permitted[strings.TrimPrefix(rule.Principal, "User:")] = true
	}
	importList(reviewer, "permissions", 1, func(p *permission) error {
		vhost := reviewer.vhostOf(p.VHost)
		exists := img.User(p.User) != nil || permitted[p.User]
		if exists && reviewer.checkConfined(p.VHost) == nil && p.mayExceed(stored[[2]any{p.User, vhost}]) {
			lines = append(lines, fmt.Sprintf("the existing user %s gets new permissions in vhost %s", p.User, vhost))
		}
		return nil
	})
	importList(reviewer, "topic_permissions", 1, func(p *topicPermission) error {
		next := meta.TopicPermission{
			VHost: reviewer.vhostOf(p.VHost), User: p.User, Exchange: p.Exchange,
			Write: storedPattern(p.Write), Read: storedPattern(p.Read),
		}.Parameter()
		present := img.Parameters.Get(next.ParameterKey)
		if present != "" && present != next.Value && reviewer.checkConfined(p.VHost) == nil {
			lines = append(lines, fmt.Sprintf("the existing user %s gets other routing keys on exchange %s in vhost %s",
				p.User, p.Exchange, next.VHost))
		}
		return nil
	})
	return lines
}

func (i *importer) reviewUser(img *meta.Image, entry *user) (lines []string) {
	if img.User(entry.Name) == nil {
		return nil
	}
	u := i.a.changedPart(img, entry)
	if i.checkChangeable(u) != nil {
		return nil
	}
	if u.setsPassword() {
		lines = append(lines, "the existing user "+u.Name+" may have another password, which the file replaces")
	}
	for _, tag := range i.a.gainedTags(img, u) {
		if tagOperations[tag] != nil || tag == auth.ImpersonatorTag {
			lines = append(lines, "the existing user "+u.Name+" gets the tag "+tag)
		}
	}
	return lines
}

// mayExceed reports whether a permission may allow more than the stored one, which is nil if there is none. Regular
// expressions are compared only in the cases that are certain.
func (p *permission) mayExceed(stored object) bool {
	for name, pattern := range map[string]*string{"configure": p.Configure, "write": p.Write, "read": p.Read} {
		if pattern != nil && *pattern != "" && *pattern != "^$" && stored[name] != *pattern && stored[name] != ".*" {
			return true
		}
	}
	return false
}

package management

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// hiddenHash replaces the password hash in responses. The API never reveals credentials.
const hiddenHash = "(hidden)"

// tagOperations maps a user tag to the operations that it grants on the cluster. A user counts as having the tag as
// long as an ACL allows the first of these operations. Package auth knows what else a tag grants.
var tagOperations = map[string][]kmsg.ACLOperation{
	administratorTag:   {kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs},
	auth.MonitoringTag: {kmsg.ACLOperationDescribe},
}

// tags is a list of tags. Clients also send it as one string with commas.
type tags []string

func (t *tags) UnmarshalJSON(b []byte) error {
	var joined string
	if json.Unmarshal(b, &joined) != nil {
		return json.Unmarshal(b, (*[]string)(t))
	}
	*t = tags{}
	for tag := range strings.SplitSeq(joined, ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			*t = append(*t, tag)
		}
	}
	return nil
}

// user is a user as it appears in a PUT and in a definitions file. Omitted fields stay unchanged.
type user struct {
	Name      string  `json:"name"`
	Password  *string `json:"password"`
	Hash      *string `json:"password_hash"`
	Algorithm string  `json:"hashing_algorithm"`
	Tags      *tags   `json:"tags"`
	Limits    fields  `json:"limits"`

	isAccount bool // the user is the broker's own account, which gets full access
}

// setsPassword reports whether the request sets or removes the password.
func (u *user) setsPassword() bool {
	if u.Hash != nil && *u.Hash == hiddenHash {
		return u.Password != nil && *u.Password != ""
	}
	return u.Hash != nil || u.Password != nil
}

// hasPasswordOf reports whether the password that the request sets is known to be the stored one.
func (u *user) hasPasswordOf(stored meta.User) bool {
	switch {
	case u.Password != nil && *u.Password != "":
		return auth.PasswordIs(stored, *u.Password)
	case u.Hash == nil || *u.Hash == "":
		return !auth.HasPassword(stored)
	}
	return auth.ImportedFrom(stored, *u.Hash)
}

// credentialsAfter returns the changes that set the password, or nil if the request has none. An empty password or hash
// leaves the user without a password. If the password is the stored one, so are the credentials, and the user's
// sessions continue.
func (u *user) credentialsAfter(stored meta.User) ([]meta.UserChange, error) {
	switch {
	case !u.setsPassword():
		return nil, nil
	case u.Password != nil && *u.Password != "":
		var changes []meta.UserChange
		for _, m := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
			c := auth.NextCredential(stored, m, *u.Password)
			changes = append(changes, meta.UserChange{Name: u.Name, Mechanism: m, Credential: &c})
		}
		return changes, nil
	case u.Hash == nil || *u.Hash == "":
		return withoutPassword(u.Name), nil
	}
	c, err := auth.ImportedCredential(*u.Hash, u.Algorithm)
	if err != nil {
		return nil, badRequest(err.Error())
	}
	if auth.ImportedFrom(stored, *u.Hash) {
		c = stored[meta.PlainOnly]
	}
	return []meta.UserChange{{Name: u.Name, Mechanism: meta.PlainOnly, Credential: &c}}, nil
}

func withoutPassword(name string) []meta.UserChange {
	return []meta.UserChange{{Name: name, Mechanism: meta.PlainOnly, Credential: new(auth.NoPassword())}}
}

// clusterRule returns a rule for the cluster as a user sees it, which for a member is its virtual host.
func clusterRule(user string, op kmsg.ACLOperation) meta.ACL {
	cluster := auth.OnVHost(op, meta.QualifierOf(user))
	return meta.ACL{Type: cluster.Type, Name: cluster.Name, ACLRule: ruleFor(user, op, true)}
}

// tagsOf returns the stored tags of a user. It adds or removes the tags in tagOperations so that they agree with the
// user's ACLs.
func (a *handlers) tagsOf(img *meta.Image, name string) []string {
	list := append([]string{}, parameterValue[[]string](img, auth.TagsKey(name))...)
	rules := newACLChange(img)
	for _, tag := range slices.Sorted(maps.Keys(tagOperations)) {
		granted := rules.exists(clusterRule(name, tagOperations[tag][0]))
		if tag == administratorTag {
			super := slices.Contains(a.Node.Config().SuperUsers(), "User:"+name)
			granted = granted || super || rules.exists(clusterRule(name, kmsg.ACLOperationAll))
		}
		if !granted {
			list = slices.DeleteFunc(list, func(t string) bool { return t == tag })
		} else if !slices.Contains(list, tag) {
			list = append(list, tag)
		}
	}
	return list
}

func (a *handlers) describeUser(img *meta.Image, name string) object {
	hash := ""
	if auth.HasPassword(img.User(name)) {
		hash = hiddenHash
	}
	return object{
		"name": name, "tags": a.tagsOf(img, name), "password_hash": hash, "hashing_algorithm": "rabbit_password_hashing_sha256",
		"limits": userLimits.values(img, name),
	}
}

func (a *handlers) users() []object {
	img, list := a.Node.Image(), []object{}
	if img.Users != nil {
		for _, name := range slices.Sorted(img.Users.ByName.Keys()) {
			list = append(list, a.describeUser(img, name))
		}
	}
	return list
}

func (a *handlers) listUsers(*http.Request) (any, error) { return a.users(), nil }

func (a *handlers) listUsersWithoutPermissions(*http.Request) (any, error) {
	permitted := map[any]bool{}
	for _, p := range permissions(a.Node.Image(), "", "") {
		permitted[p["user"]] = true
	}
	return slices.DeleteFunc(a.users(), func(u object) bool { return permitted[u["name"]] }), nil
}

func (a *handlers) getUser(r *http.Request) (any, error) {
	img, name := a.Node.Image(), pathValue(r, "user")
	if img.User(name) == nil {
		return nil, errNotFound
	}
	return a.describeUser(img, name), nil
}

func (a *handlers) putUser(r *http.Request) (any, error) {
	var u user
	if err := decodeBody(r, &u); err != nil {
		return nil, err
	}
	u.Name = pathValue(r, "user")
	_, missing := a.getUser(r)
	return putStatus(missing != nil), a.setUser(r, &u)
}

// setUser creates or changes a user. It checks everything before it changes anything.
func (a *handlers) setUser(r *http.Request, u *user) error {
	if err := meta.CheckUserName(u.Name); err != nil {
		return err
	}
	changes, err := u.credentialsAfter(a.Node.Image().User(u.Name))
	if err != nil {
		return err
	}
	parameters, err := userLimits.parameters(u.Name, u.Limits)
	if err != nil {
		return err
	}
	a.changingACLs.Lock()
	defer a.changingACLs.Unlock()
	img := a.Node.Image()
	if changes == nil && img.User(u.Name) == nil {
		changes = withoutPassword(u.Name)
	}
	if err := checkTagsOfMember(r.Context(), img, u); err != nil {
		return err
	}
	if homeOf(r.Context()).IsTeam() { // Tools repeat the limits, which a team's administrator cannot change.
		isStored := func(p meta.Parameter) bool { return img.Parameters.Get(p.ParameterKey) == p.Value }
		parameters = slices.DeleteFunc(parameters, isStored)
	}
	c := newACLChange(img)
	if u.Tags != nil {
		parameters = append(parameters, parameter(auth.TagsKey(u.Name), *u.Tags))
		c.setTags(u.Name, *u.Tags)
	}
	if u.isAccount {
		c.add = append(c.add, fullAccess(img, u.Name, a.Node.Config())...)
	}
	ctx, admin := r.Context(), adminOf(r.Context())
	if err := cmp.Or(c.commit(ctx, admin.DryRun()), admin.DryRun().SetParameters(ctx, parameters)); err != nil {
		return err
	}

	// The ACLs come last, so that they never apply to a password that is about to be replaced.
	if changes != nil {
		if err := admin.SetPassword(ctx, u.Name, changes); err != nil {
			return err
		}
	}
	if err := admin.SetParameters(ctx, parameters); err != nil {
		return err
	}
	return c.commit(ctx, admin)
}

// administratorTag lets a user administer the cluster. As in RabbitMQ, it gives no access to messages.
const administratorTag = "administrator"

// fullAccess returns the rules that let a user do everything. With allow.everyone.if.no.acl.found there are
// none, because a rule for all names would end the access of every user who relies on that setting.
func fullAccess(img *meta.Image, user string, settings *config.Broker) (rules []meta.ACL) {
	if settings.AllowWithoutACL() {
		return nil
	}
	for _, resource := range allResources(img) {
		rules = append(rules, meta.ACL{ACLResource: resource, ACLRule: ruleFor(user, kmsg.ACLOperationAll, true)})
	}
	return rules
}

func allResources(img *meta.Image) []meta.ACLResource {
	all := []meta.ACLResource{
		{Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName},
		{Type: kmsg.ACLResourceTypeTopic, Name: "*"},
		{Type: kmsg.ACLResourceTypeGroup, Name: "*"},
		{Type: kmsg.ACLResourceTypeTransactionalId, Name: "*"},
	}
	if img.HasScopes() {
		all = append(all, meta.WholeVHost(meta.EveryVHost).Resource())
	}
	return all
}

// setTags adds and removes the ACLs for the tags that a user gains or loses.
func (c *aclChange) setTags(user string, list []string) {
	wasAdministrator := c.exists(clusterRule(user, tagOperations[administratorTag][0]))
	for tag, operations := range tagOperations {
		wanted := slices.Contains(list, tag)
		if wanted == c.exists(clusterRule(user, operations[0])) {
			continue
		}
		for _, op := range operations {
			if wanted {
				c.add = append(c.add, clusterRule(user, op))
			} else {
				c.remove = append(c.remove, clusterRule(user, op))
			}
		}
	}

	// A former administrator may be the broker's account. Any other user keeps its rules for all topics or groups.
	switch {
	case slices.Contains(list, administratorTag):
	case wasAdministrator && meta.QualifierOf(user) == meta.DefaultVHost:
		for _, resource := range allResources(c.img) {
			all := ruleFor(user, kmsg.ACLOperationAll, true)
			c.remove = append(c.remove, meta.ACL{ACLResource: resource, ACLRule: all})
		}
	default:
		c.remove = append(c.remove, clusterRule(user, kmsg.ACLOperationAll))
	}
}

func (a *handlers) deleteUser(r *http.Request) (any, error) {
	return noBody, a.removeUser(r, pathValue(r, "user"))
}

func (a *handlers) deleteUsers(r *http.Request) (any, error) {
	var body struct {
		Users []string `json:"users"`
	}
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}
	for _, name := range body.Users {
		if err := a.removeUser(r, homeOf(r.Context()).Name(name)); err != nil && !errors.Is(err, errNotFound) {
			return nil, err
		}
	}
	return noBody, nil
}

// removeUser deletes a user with all permissions, so that a later user of the same name begins without any.
func (a *handlers) removeUser(r *http.Request, name string) error {
	a.changingACLs.Lock()
	defer a.changingACLs.Unlock()
	if len(a.Node.Image().User(name)) == 0 {
		return errNotFound
	}

	// The deletion itself removes the rules of a member, including those that only the cluster's administrators may.
	if meta.QualifierOf(name) == meta.DefaultVHost {
		if err := a.revokeAll(r, name); err != nil {
			return err
		}
	}
	return adminOf(r.Context()).DeleteUser(r.Context(), name)
}

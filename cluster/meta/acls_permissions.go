package meta

import (
	"encoding/json"
	"strings"
)

// RabbitMQ's permissions are stored as they were given, in runtime parameters. A key has the user in its Name, because
// a certificate or a token can name a user that is not stored. They need ClosedLevel.
const (
	PermissionComponent      = "vhost-permissions"
	TopicPermissionComponent = "topic-permissions"
)

// Permission is what a user may do with the queues, streams and exchanges of a virtual host. Each pattern is a regular
// expression for their names. An empty or invalid one matches no name.
type Permission struct {
	VHost     string `json:"-"`
	User      string `json:"-"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
	// WritesToQueues lets the user publish directly to the queues that Write matches, for which RabbitMQ needs a match
	// of amq.default. Only AccessMigration sets it, because the ACLs that it replaces allowed that.
	WritesToQueues bool `json:"writes_to_queues,omitempty"`
}

// Key is the key of the parameter that stores the permission.
func (p Permission) Key() ParameterKey {
	return ParameterKey{Component: PermissionComponent, VHost: p.VHost, Name: p.User}
}

// Parameter returns the change that stores the permission.
func (p Permission) Parameter() Parameter { return jsonParameter(p.Key(), p) }

// TopicPermission restricts the routing keys with which a user may publish to a topic exchange, and bind to it.
type TopicPermission struct {
	VHost    string `json:"-"`
	User     string `json:"-"`
	Exchange string `json:"-"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Key is the key of the parameter that stores the permission. The name of a user has no line break.
func (p TopicPermission) Key() ParameterKey {
	return ParameterKey{Component: TopicPermissionComponent, VHost: p.VHost, Name: p.User + "\n" + p.Exchange}
}

// Parameter returns the change that stores the permission.
func (p TopicPermission) Parameter() Parameter { return jsonParameter(p.Key(), p) }

func jsonParameter(key ParameterKey, value any) Parameter {
	b, _ := json.Marshal(value) // cannot fail for strings and booleans
	return Parameter{key, string(b)}
}

// Permission returns the permission of a user in a virtual host, and whether there is one.
func (i *Image) Permission(vhost, user string) (Permission, bool) {
	p := Permission{VHost: vhost, User: user}
	value := i.Parameters.Get(p.Key())
	_ = json.Unmarshal([]byte(value), &p) // an invalid value grants nothing
	return p, value != ""
}

// Permissions lists all permissions, ordered by virtual host and user.
func (i *Image) Permissions() (list []Permission) {
	for _, stored := range i.Parameters.Of(PermissionComponent) {
		p, _ := i.Permission(stored.VHost, stored.Name)
		list = append(list, p)
	}
	return list
}

// TopicPermissions lists all topic permissions, ordered by virtual host, user and exchange.
func (i *Image) TopicPermissions() (list []TopicPermission) {
	for _, stored := range i.Parameters.Of(TopicPermissionComponent) {
		p := TopicPermission{VHost: stored.VHost}
		p.User, p.Exchange, _ = strings.Cut(stored.Name, "\n")
		_ = json.Unmarshal([]byte(stored.Value), &p) // an invalid value allows no routing key
		list = append(list, p)
	}
	return list
}

// Revocation returns the changes that remove every grant of a user: the allow rules to remove, and the parameters that
// delete its permissions. Deny rules stay.
func (i *Image) Revocation(user string) (rules []ACL, parameters []Parameter) {
	principal := "User:" + user
	rules = i.ACLs.matching(func(a ACL) bool { return a.Allow && a.Principal == principal })
	for _, p := range i.Parameters.list(func(key ParameterKey) bool { return key.PermissionOf() == user }) {
		parameters = append(parameters, Parameter{ParameterKey: p.ParameterKey})
	}
	return rules, parameters
}

// PermissionOf returns the user whose permission or topic permission a parameter holds, or "" for other parameters.
func (k ParameterKey) PermissionOf() string {
	switch k.Component {
	case PermissionComponent, TopicPermissionComponent, translatedComponent:
		user, _, _ := strings.Cut(k.Name, "\n")
		return user
	}
	return ""
}

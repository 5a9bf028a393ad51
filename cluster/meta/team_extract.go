package meta

import (
	"crypto/sha256"
	"maps"
	"strings"
)

// outsiderComponent occurs only in the result of OnlyTeam. It is keyed by the name of a user who is no member, but has
// permissions in the virtual host. The value is a digest of its credentials, whose salts it does not reveal.
const outsiderComponent = "outsider"

// OnlyTeam returns the image that the backup of one virtual host stores. It is built from nothing, so that a new kind
// of metadata stays out until it is added here. Of the cluster, it has the ID, the feature levels, the counters, the
// internal topics and whether it is closed. Of others, it has only the names in the virtual host's rules and shares.
func (i *Image) OnlyTeam(vhost string) *Image {
	e := newEdit(NewImage())
	only := e.img
	only.Version, only.ClusterID, only.Features = i.Version, i.ClusterID, i.Features
	only.NextReplicaID, only.NextProducerID = i.NextReplicaID, i.NextProducerID
	only.VHosts = map[string]struct{}{vhost: {}}

	// Copy the topics. A mirror has the login for its source, so only the links remain.
	for t := range i.Topics() {
		if !t.Internal && t.VHost() != vhost {
			continue
		}
		copied := *t
		if t.Mirror != nil {
			copied.Mirror = new(*t.Mirror)
			copied.Mirror.Name = ""
		}
		e.putTopic(&copied)
	}
	if r := i.Restore; r.Running() && only.Topic(r.Topic) != nil {
		only.Restore = r
	}

	i.copyRouting(e, vhost)
	i.copyAccess(only, vhost)
	i.copyParameters(only, vhost)
	return only
}

// copyRouting copies the exchanges, bindings and policies of a virtual host.
func (i *Image) copyRouting(e *edit, vhost string) {
	for name, x := range i.Exchanges() {
		if name.VHost != vhost {
			continue
		}
		e.putExchange(name, new(*x))
		for b := range x.Bindings.All() {
			e.noteSource(name, b)
			e.img.countBinding(name, b, +1)
		}
	}
	for _, name := range i.Policies.Names() {
		if name.VHost == vhost {
			e.img.Policies = e.img.Policies.with(name, i.Policies.Get(name))
		}
	}
}

// copyAccess copies the members, rules, quotas and group settings of a virtual host.
func (i *Image) copyAccess(only *Image, vhost string) {
	if members := i.Members(vhost); len(members) > 0 {
		secret := sha256.Sum256([]byte(i.Users.Secret + vhost))
		only.Users = &Users{Secret: string(secret[:])}
		for _, name := range members {
			only.Users.put(name, i.User(name))
		}
	}
	only.ACLs = only.ACLs.changed(SetACLs{Add: i.ACLs.matching(func(a ACL) bool { return a.concerns(vhost) })})
	only.ClientQuotas = i.ClientQuotas.without(func(entity QuotaEntity) bool { return entity.VHost() != vhost })
	for group, configs := range i.groupConfigs.All() {
		if QualifierOf(group) == vhost {
			only.putGroupConfigs(group, configs)
		}
	}
}

// copyParameters copies the parameters of a virtual host. The topics and rules must have been copied.
func (i *Image) copyParameters(only *Image, vhost string) {
	parameters := &Parameters{}
	noteOutsider := func(name string) {
		if user := i.User(name); user != nil && QualifierOf(name) != vhost {
			parameters.set(outsiderParameter(name, user))
		}
	}
	for _, p := range i.Parameters.list(func(key ParameterKey) bool { return key.concerns(vhost) }) {
		parameters.set(p)
		noteOutsider(p.Grantee())
	}
	for _, a := range only.AllACLs() {
		if name, isUser := strings.CutPrefix(a.Principal, "User:"); isUser {
			noteOutsider(name)
		}
	}

	// Add what is stored elsewhere about its topics.
	for t := range only.Topics() {
		parameters.set(Parameter{ownFactorKey(t.ID), i.Parameters.Get(ownFactorKey(t.ID))})
	}
	for _, s := range i.Shares() {
		if s.Topic.VHost() == vhost && s.Name != "" {
			for _, p := range s.Take() {
				parameters.set(p)
			}
		}
	}

	// A restore warns if the other cluster is more open.
	if s := i.Security(); s.Closed || s.DenyByDefault {
		parameters.set(Security{Closed: s.Closed, DenyByDefault: s.DenyByDefault}.Parameter())
	}
	only.Parameters = parameters.orNil()
}

func outsiderParameter(name string, user User) Parameter {
	return jsonParameter(ParameterKey{Component: outsiderComponent, Name: name}, user.digest())
}

// CompareUser reports whether the image of a backup knows a user, and whether that user has the given credentials.
func (i *Image) CompareUser(name string, now User) (known, same bool) {
	if was := i.User(name); was != nil {
		return true, maps.Equal(was, now)
	}
	p := outsiderParameter(name, now)
	stored := i.Parameters.Get(p.ParameterKey)
	return stored != "", stored == p.Value
}

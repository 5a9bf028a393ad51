package meta

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// This file has what restores and mirrors need to move a team between clusters.

// Team returns the virtual host that is restored as a whole, or "" for any other restore.
func (r RestoreInfo) Team() string {
	if vhost, name := SplitQualified(r.Topic); vhost != DefaultVHost && name == "" {
		return vhost
	}
	return ""
}

// vhost returns the virtual host that would own the topic.
func (c CreateTopic) vhost() string {
	if q, _ := ParseQueue(c.Name, c.Configs); q != nil { // an invalid declaration is refused later
		return q.VHost
	}
	return QualifierOf(c.Name)
}

// IsVacant reports whether a virtual host has no topics, queues, members or rules for members. It need not exist.
func (i *Image) IsVacant(vhost string) bool {
	for range i.TopicsIn(vhost) {
		return false
	}
	rules := i.ACLs.matching(func(a ACL) bool { return HomeOf(a.Principal) == vhost })
	return len(rules) == 0 && len(i.Members(vhost)) == 0
}

// memberCommands returns a command for each member of a team that target lacks.
func (i *Image) memberCommands(target *Image, vhost string) (commands []Command) {
	for _, name := range i.Members(vhost) {
		if target.User(name) != nil {
			continue
		}
		c, user := SetUsers{Secret: i.Users.Secret}, i.User(name)
		for _, mechanism := range slices.Sorted(maps.Keys(user)) {
			credential := user[mechanism]
			c.Changes = append(c.Changes, UserChange{Name: name, Mechanism: mechanism, Credential: &credential})
		}
		commands = append(commands, c)
	}
	return commands
}

// TeamDefinitions is Definitions for one virtual host, which must exist. The commands must be applied in order, and
// replace nothing. They omit shares, which need the topics. A principal that is no member gets its permissions in
// the virtual host only if admits returns true for it.
func (i *Image) TeamDefinitions(target *Image, vhost string, admits func(principal string) bool) []Command {
	commands := i.memberCommands(target, vhost)
	isWelcome := func(principal string) bool { return HomeOf(principal) == vhost || admits(principal) }

	// Add the rules, quotas and group settings.
	rules := i.ACLs.matching(func(a ACL) bool {
		return a.concerns(vhost) && (!a.Allow || isWelcome(a.Principal))
	})
	size := func(a ACL) int { return len(EncodeCommand(SetACLs{Add: []ACL{a}})) }
	for _, some := range ChunksBySize(rules, MaxCommand/8, size) {
		commands = append(commands, SetACLs{Add: some})
	}
	if i.ClientQuotas != nil {
		for entity, values := range i.ClientQuotas.Values.All() {
			exists := target.ClientQuotas != nil && target.ClientQuotas.Values.Get(entity) != nil
			if QualifierOf(entity.User.Name) == vhost && !exists {
				commands = append(commands, SetClientQuotas{Entity: entity, Set: AsChanges(values)})
			}
		}
	}
	for group, configs := range i.groupConfigs.All() {
		if QualifierOf(group) == vhost && len(target.GroupConfig(group)) == 0 {
			commands = append(commands, SetGroupConfigs{Group: group, Set: AsChanges(configs)})
		}
	}

	// Add the policies, and the parameters of the virtual host and its members.
	for _, name := range i.Policies.Names() {
		if name.VHost == vhost && target.Policies.Get(name) == nil {
			commands = append(commands, SetPolicy{Name: name, Policy: *i.Policies.Get(name)})
		}
	}
	parameters := i.Parameters.list(func(key ParameterKey) bool {
		return key.concerns(vhost) && !key.isShare() && target.Parameters.Get(key) == ""
	})
	for _, p := range parameters {
		if user := p.Grantee(); user == "" || isWelcome("User:"+user) {
			commands = append(commands, SetParameters{Changes: []Parameter{p}})
		}
	}
	return commands
}

// concerns reports whether a rule names a resource or a member of a virtual host.
func (a ACL) concerns(vhost string) bool { return a.VHost() == vhost || HomeOf(a.Principal) == vhost }

// concerns reports whether a parameter belongs to a virtual host or to one of its members.
func (k ParameterKey) concerns(vhost string) bool {
	isRestriction := k.Component == securityComponent && HomeOf(k.Name) == vhost
	return k.VHost == vhost || QualifierOf(k.User) == vhost || isRestriction
}

// TakenBy returns the IDs of the topics that a team has taken, by its names for them. The topics need not exist.
func (i *Image) TakenBy(taker string) map[string]TopicID {
	taken := map[string]TopicID{}
	for _, p := range i.Parameters.Of(takenComponent) {
		if p.VHost == taker {
			taken[p.Name] = i.topicInParameter(p.ParameterKey)
		}
	}
	return taken
}

// TeamExchanges returns the commands that create the exchanges of a virtual host which target lacks.
func (i *Image) TeamExchanges(target *Image, vhost string) []Command {
	_, commands := i.BasicDefinitions(target)
	return slices.DeleteFunc(commands, func(c Command) bool {
		x, isExchange := c.(SetExchange)
		return !isExchange || x.Name.VHost != vhost
	})
}

func (k ParameterKey) isShare() bool {
	return k.Component == offerComponent || k.Component == takenComponent || k.Component == takenByIDComponent
}

// SharedTopicOf returns the topic that a parameter of a share names, which may be nil. The second result is false for
// any other parameter.
func (i *Image) SharedTopicOf(p Parameter) (_ *Topic, isShare bool) {
	if !p.isShare() {
		return nil, false
	}
	if p.Component != takenByIDComponent {
		return i.TopicByID(i.topicInParameter(p.ParameterKey)), true
	}

	taken := Share{Taker: p.VHost}
	_ = json.Unmarshal([]byte(p.Value), &taken.Name) // an invalid value names no topic
	if t := i.TopicByID(i.topicInParameter(taken.takenKey())); t != nil && t.ID.String() == p.Name {
		return t, true
	}
	return nil, true
}

// ForTopic returns the parameter of a share with the ID that its topic has in another cluster. It returns false for any
// other parameter.
func (p Parameter) ForTopic(id TopicID) (Parameter, bool) {
	switch p.Component {
	case offerComponent:
		_, taker, _ := strings.Cut(p.Name, " ")
		p.Name = id.String() + " " + taker
		return jsonParameter(p.ParameterKey, id[:]), true
	case takenComponent:
		return jsonParameter(p.ParameterKey, id[:]), true
	case takenByIDComponent:
		p.Name = id.String()
		return p, true
	}
	return p, false
}

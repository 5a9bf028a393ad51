package meta

import (
	"strings"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// This file counts what each virtual host has in the metadata, so that team_bounds.go needs to visit nothing.

// amount is a number of objects, with the bytes of the names and values that clients have chosen for them.
type amount struct{ count, bytes int }

func (a amount) plus(b amount, times int) amount {
	return amount{a.count + times*b.count, a.bytes + times*b.bytes}
}

// tally counts one kind of object in the virtual hosts other than DefaultVHost. It is derived, and not stored.
type tally struct {
	byVHost persistent.Map[string, amount]
	all     amount
}

func (t *tally) fork() tally { return tally{t.byVHost.Fork(), t.all} }

// add counts one object of the given size. The argument by is 1 for an addition and -1 for a removal.
func (t *tally) add(vhost string, bytes, by int) {
	if vhost == DefaultVHost {
		return
	}
	one := amount{1, bytes}
	t.all = t.all.plus(one, by)
	if sum := t.byVHost.Get(vhost).plus(one, by); sum.count > 0 {
		t.byVHost.Set(vhost, sum)
	} else {
		t.byVHost.Delete(vhost)
	}
}

// tallies are those of the objects that the image holds directly.
type tallies struct{ exchanges, bindings, groups tally }

func (t *tallies) fork() tallies {
	return tallies{t.exchanges.fork(), t.bindings.fork(), t.groups.fork()}
}

// The following methods say which virtual host an object counts against, and with how many bytes. What only the
// cluster's administrators can create counts against DefaultVHost, so that a full team does not hinder them.

func (a ACL) weight() (vhost string, bytes int) {
	return HomeOf(a.Principal), len(a.Name) + len(a.Principal) + len(a.Host)
}

func (e QuotaEntity) weight() (vhost string, bytes int) {
	return e.VHost(), len(e.User.Name) + len(e.ClientID.Name)
}

func (p *QueuePolicy) weight(name QueueName) (vhost string, bytes int) {
	if strings.HasPrefix(name.Name, OperatorPrefix) {
		return DefaultVHost, 0
	}
	return name.VHost, len(name.Name) + len(p.Pattern) + len(p.Definition)
}

func (x *Exchange) bytes(name string) int { return len(name) + len(x.Arguments) }

func (b *Binding) bytes() int { return len(b.Exchange) + len(b.Key) + len(b.Arguments) }

// team returns the virtual host whose members can create the parameter, or DefaultVHost.
func (k ParameterKey) team() string {
	switch {
	case k.User != "":
		return QualifierOf(k.User)
	case k.Component == securityComponent:
		return HomeOf(k.Name)
	case k.PermissionOf() != "":
		return QualifierOf(k.PermissionOf())
	case k.VHost == "":
	case k.isShare(), k.Component == roleComponent, k.Component == roleMemberComponent, k.Component == wallComponent:
		return k.VHost
	}
	return DefaultVHost
}

func (a *ACLs) count(s ACLResource, rule ACLRule, by int) {
	vhost, bytes := ACL{s, rule}.weight()
	a.tally.add(vhost, bytes, by)
}

func (q *Quotas) count(entity QuotaEntity, by int) {
	vhost, bytes := entity.weight()
	q.tally.add(vhost, bytes, by)
}

// count ignores a nil policy.
func (p *Policies) count(name QueueName, policy *QueuePolicy, by int) {
	if policy != nil {
		vhost, bytes := policy.weight(name)
		p.tally.add(vhost, bytes, by)
	}
}

// countSettings ignores a nil topic.
func (s *topicTable) countSettings(t *Topic, by int) {
	if t != nil && t.VHost() != DefaultVHost {
		s.tally.add(t.VHost(), settingsBytes(t.Configs), by)
	}
}

func (i *Image) countBinding(source QueueName, b *Binding, by int) {
	i.BindingCount += by
	i.tallies.bindings.add(source.VHost, b.bytes(), by)
}

// putGroupConfigs replaces the settings of a group. The image must not have been published.
func (i *Image) putGroupConfigs(group string, configs map[string]string) {
	vhost := QualifierOf(group)
	if old := i.groupConfigs.Get(group); old != nil {
		i.tallies.groups.add(vhost, len(group)+settingsBytes(old), -1)
	}
	if len(configs) == 0 {
		i.groupConfigs.Delete(group)
		return
	}
	i.groupConfigs.Set(group, configs)
	i.tallies.groups.add(vhost, len(group)+settingsBytes(configs), +1)
}

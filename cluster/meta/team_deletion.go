package meta

import (
	"maps"
	"slices"
	"strings"
)

// dropTeam deletes what has the qualifier of a virtual host: topics, users, rules, group settings and quotas. None of
// it may pass to a later virtual host of the same name.
func (e *edit) dropTeam(vhost string) {
	img := e.img
	if img.Feature(FeatureBalsa) < TeamsLevel {
		return
	}
	prefix := Qualify(vhost, "")
	owned := func(stored string) bool { return strings.HasPrefix(stored, prefix) }

	for _, t := range slices.Collect(img.TopicsIn(vhost)) { // collected first, because the loop removes topics
		e.dropTopic(t)
	}
	groups, _ := img.ConfiguredGroups()
	for _, group := range groups {
		if owned(group) {
			img.putGroupConfigs(group, nil)
		}
	}

	// Delete the members. Removing a credential cannot fail.
	var removals []UserChange
	for _, name := range img.Members(vhost) {
		for _, mechanism := range slices.Sorted(maps.Keys(img.User(name))) {
			removals = append(removals, UserChange{Name: name, Mechanism: mechanism})
		}
	}
	if len(removals) > 0 {
		_, _ = SetUsers{Changes: removals}.apply(e)
	}

	// Certificates and tokens can make members that are not stored, so look for the names everywhere.
	rules := img.ACLs.matching(func(a ACL) bool { return owned(a.Name) || HomeOf(a.Principal) == vhost })
	if len(rules) > 0 {
		img.ACLs = img.ACLs.changed(SetACLs{Remove: rules})
	}
	img.Parameters = img.Parameters.without(func(key ParameterKey) bool {
		return (key.Component == securityComponent && HomeOf(key.Name) == vhost) || key.isOfferTo(vhost)
	})
	img.ClientQuotas = img.ClientQuotas.without(func(entity QuotaEntity) bool { return owned(entity.User.Name) })
}

// without returns the quotas that remain when those of some entities are deleted. q may be nil.
func (q *Quotas) without(deleted func(QuotaEntity) bool) *Quotas {
	if q == nil {
		return nil
	}
	next := &Quotas{q.Values.Fork(), q.tally.fork()}
	for entity := range q.Values.Keys() {
		if deleted(entity) {
			next.Values.Delete(entity)
			next.count(entity, -1)
		}
	}

	switch next.Values.Len() {
	case 0:
		return nil
	case q.Values.Len():
		return q
	}
	return next
}

package meta

import "slices"

// This file says which commands add to the brokers' memory. They are refused while a broker has no room for them.

// smallValue is the size up to which an update may always enlarge the settings of an object.
const smallValue = 4 << 10

// Grows reports whether a command would add stored state to this image. That is so unless the command is listed here as
// one that frees, updates, or keeps the cluster running. The state goes to the brokers in the result only, or to all
// brokers if that is nil.
func (i *Image) Grows(c Command) (grows bool, only []int32) {
	switch c := c.(type) {
	case DeleteTopic, DeleteTopics, DeleteExchange, Unbind, DeleteMirror, RemoveBroker, ReplicasRemoved:
		return false, nil
	case SetClusterID, RegisterBroker, FenceBroker, UnfenceBroker, DrainBroker, DecommissionBroker, RetireBroker,
		ReplaceReplica, ChooseReplica, FinishRecovery, DropChoice, ReplicasAdded, Appoint, AllocateProducerIDs,
		FinalizeFeatures, UpdateFeatures, AdvanceCredentials, InitCurveSecret, UpdateMirror, SetMirrorGaps,
		AdvanceRestore:
		return false, nil

	// A replica can always move to a broker that has room.
	case SetReplicas:
		return i.newHolders(c)
	case RaiseFactor:
		return i.newHolders(SetReplicas(c))

	case Sequence:
		return slices.ContainsFunc(c.Commands, func(inner Command) bool {
			grows, _ := i.Grows(inner)
			return grows
		}), nil
	}
	return !i.updates(c) && !i.isOperatorsAccess(c), nil
}

// updates reports whether a command repeats, changes or removes an object that exists.
func (i *Image) updates(c Command) bool {
	switch c := c.(type) {
	case SetExchange:
		return i.Exchange(c.Name.VHost, c.Name.Name) != nil
	case Bind:
		return i.storedBinding(c.Source, &c.Binding) != nil
	case SetVHost:
		return !c.Exists || i.HasVHost(c.Name)
	case SetPolicy:
		if old := i.Policies.Get(c.Name); old != nil {
			return fits(len(old.Definition), len(c.Policy.Definition))
		}
		return c.Policy.Pattern == "" && c.Policy.Definition == ""

	case SetTopicConfigs:
		t := i.TopicByID(c.Topic)
		return t == nil || settingsFit(t.Configs, c.Set, c.ReplaceAll)
	case SetBrokerConfigs:
		return true // There are few brokers, and a setting may be the remedy.
	case SetGroupConfigs:
		old := i.GroupConfig(c.Group)
		return settingsFit(old, c.Set, c.ReplaceAll) && (len(old) > 0 || len(Altered(old, c.Set, false)) == 0)
	case SetClientQuotas:
		exists := i.ClientQuotas != nil && i.ClientQuotas.Values.Get(c.Entity) != nil
		return exists || len(Altered(nil, c.Set, false)) == 0

	case SetUsers:
		return !slices.ContainsFunc(c.Changes, func(u UserChange) bool {
			return u.Credential != nil && (i.Users == nil || i.Users.ByName.Get(u.Name) == nil)
		})
	case SetACLs:
		return !slices.ContainsFunc(c.Add, func(a ACL) bool { return !i.ACLs.Has(a) })
	case SetParameters:
		return !slices.ContainsFunc(c.Changes, i.parameterGrows)
	}
	return false
}

// clientComponents are the runtime parameters of which clients can create any number. The others are the brokers' own
// records, which backups, mirrors and security depend on.
var clientComponents = []string{
	GlobalParameter, VHostMetadata, PermissionComponent, TopicPermissionComponent, curveKeyComponent,
	roleComponent, roleMemberComponent, offerComponent, takenComponent, takenByIDComponent,
	ShovelComponent, UpstreamComponent, UpstreamSetComponent, MoveComponent, moveQueueComponent,
}

func (i *Image) parameterGrows(p Parameter) bool {
	if p.Value == "" || !slices.Contains(clientComponents, p.Component) {
		return false
	}
	old := i.Parameters.Get(p.ParameterKey)
	return old == "" || !fits(len(old), len(p.Value))
}

// newHolders returns the brokers that a reassignment gives a replica.
func (i *Image) newHolders(c SetReplicas) (grows bool, brokers []int32) {
	_, p, ok := i.Lookup(c.Topic, c.Partition)
	if !ok {
		return false, nil
	}
	for _, node := range c.Nodes {
		on := func(r Replica) bool { return r.Node == node }
		if !slices.ContainsFunc(p.Replicas, on) && !slices.ContainsFunc(p.Removing, on) {
			brokers = append(brokers, node)
		}
	}
	return len(brokers) > 0, brokers
}

// fits reports whether a value of the size after may replace one of the size before.
func fits(before, after int) bool { return after <= max(before, smallValue) }

func settingsFit(old map[string]string, set map[string]*string, replaceAll bool) bool {
	return fits(settingsBytes(old), settingsBytes(Altered(old, set, replaceAll)))
}

func settingsBytes(settings map[string]string) (n int) {
	for name, value := range settings {
		n += len(name) + len(value)
	}
	return n
}

// Footprint is the approximate memory of the parts of an image that clients can enlarge, in bytes.
type Footprint struct {
	Topics   int64 // with queues, and with a local replica of each partition that was never written
	Bindings int64 // with exchanges and the tables that route by them
	Access   int64 // users, ACLs, quotas and runtime parameters
	Settings int64 // policies and the settings of groups
}

// Footprint walks the whole image.
func (i *Image) Footprint() (f Footprint) {
	const objectBytes, partitionBytes = 400, 900
	add := func(to *int64, objects, bytes int) { *to += int64(objects)*objectBytes + int64(bytes) }

	for t := range i.Topics() {
		add(&f.Topics, 2, settingsBytes(t.Configs)+len(t.Partitions)*partitionBytes)
	}
	for _, x := range i.Exchanges() {
		add(&f.Bindings, 1, len(x.Arguments))
		for b := range x.Bindings.All() {
			add(&f.Bindings, 1, len(b.Key)+3*len(b.Arguments))
		}
	}

	if i.Users != nil {
		for name, user := range i.Users.ByName.All() {
			add(&f.Access, 2, len(name))
			for _, credential := range user {
				add(&f.Access, 0, len(credential.Salt))
			}
		}
	}
	if i.ACLs != nil {
		for resource, rules := range i.ACLs.ByResource.All() {
			add(&f.Access, 0, len(resource.Name))
			for _, rule := range rules {
				add(&f.Access, 1, len(rule.Principal))
			}
		}
	}
	if i.ClientQuotas != nil {
		for entity := range i.ClientQuotas.Values.Keys() {
			add(&f.Access, 1, len(entity.User.Name)+len(entity.ClientID.Name))
		}
	}
	if i.Parameters != nil {
		add(&f.Access, i.Parameters.values.Len(), i.Parameters.bytes)
	}

	for _, name := range i.Policies.Names() {
		add(&f.Settings, 4, 2*len(i.Policies.Get(name).Definition))
	}
	for group, settings := range i.groupConfigs.All() {
		add(&f.Settings, 1, len(group)+settingsBytes(settings))
	}
	return f
}

package meta

import (
	"maps"
	"slices"
)

// This file turns the image of a backup into commands that recreate it in another cluster. They can be repeated.

// Definitions returns the commands that give the cluster with the image target everything that i has except its
// brokers, topics, bindings, mirrors, broker settings and Security. The commands of one step may be applied in any
// order, but after those of the previous step. The target's users and runtime parameters are not replaced, and the
// parameters of the component named by the argument except are left out.
func (i *Image) Definitions(target *Image, except string) (steps [][]Command) {
	if target.HasScopes() {
		i = i.withScopes()
	}
	// The members of a team need their virtual host.
	owners, second := i.BasicDefinitions(target)
	first := slices.Concat(i.userCommands(target), i.aclCommands())
	for group, configs := range i.groupConfigs.All() {
		first = append(first, SetGroupConfigs{Group: group, Set: AsChanges(configs)})
	}

	parameters := i.Parameters.list(func(key ParameterKey) bool {
		own := key.Component == except || key.Component == RestoreParameter || key.Component == securityComponent
		own = own || key.Component == ownFactorComponent // the restore decides anew which topics grow
		return !own && target.Parameters.Get(key) == ""
	})
	parameters = slices.DeleteFunc(parameters, func(p Parameter) bool {
		return !target.importsCurveParameter(p.ParameterKey)
	})
	for _, some := range ChunksBySize(parameters, MaxCommand/8, Parameter.size) {
		second = append(second, SetParameters{Changes: some})
	}
	return [][]Command{owners, first, second}
}

// BasicDefinitions is the part of Definitions with one command for each virtual host, quota, exchange and policy.
func (i *Image) BasicDefinitions(target *Image) (first, second []Command) {
	for _, name := range slices.Sorted(maps.Keys(i.VHosts)) {
		first = append(first, SetVHost{Name: name, Exists: true})
	}
	if i.ClientQuotas != nil {
		for entity, values := range i.ClientQuotas.Values.All() {
			first = append(first, SetClientQuotas{Entity: entity, Set: AsChanges(values)})
		}
	}
	for name, x := range i.Exchanges() {
		if target.Exchange(name.VHost, name.Name) == nil && predeclared[name.Name] == nil {
			second = append(second, SetExchange{Name: name, Exchange: Exchange{
				Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
				Arguments: x.Arguments,
			}})
		}
	}
	for _, name := range i.Policies.Names() {
		second = append(second, SetPolicy{Name: name, Policy: *i.Policies.Get(name)})
	}
	return first, second
}

// AllBindings returns the command that creates each binding.
func (i *Image) AllBindings() (all []Bind) {
	for name, x := range i.Exchanges() {
		for b := range x.Bindings.All() {
			all = append(all, Bind{Source: name, Binding: *b})
		}
	}
	return all
}

// userCommands keeps the credentials of a user in one command, so that a repeated import can skip existing users.
func (i *Image) userCommands(target *Image) (commands []Command) {
	if i.Users == nil {
		return nil
	}
	var users [][]UserChange
	for name, user := range i.Users.ByName.All() {
		if target.Users != nil && target.Users.ByName.Get(name) != nil {
			continue
		}
		var changes []UserChange
		for mechanism, credential := range user {
			changes = append(changes, UserChange{Name: name, Mechanism: mechanism, Credential: &credential})
		}
		users = append(users, changes)
	}
	size := func(changes []UserChange) int { return len(EncodeCommand(SetUsers{Changes: changes})) }
	for _, some := range ChunksBySize(users, MaxCommand/8, size) {
		commands = append(commands, SetUsers{Secret: i.Users.Secret, Changes: slices.Concat(some...)})
	}
	return commands
}

// AllACLs returns the ACLs in no particular order.
func (i *Image) AllACLs() []ACL { return i.ACLs.matching(func(ACL) bool { return true }) }

func (i *Image) aclCommands() (commands []Command) {
	size := func(a ACL) int { return len(EncodeCommand(SetACLs{Add: []ACL{a}})) }
	for _, some := range ChunksBySize(i.AllACLs(), MaxCommand/8, size) {
		commands = append(commands, SetACLs{Add: some})
	}
	return commands
}

// AsChanges returns the changes that set all values of m.
func AsChanges[V any](m map[string]V) map[string]*V {
	changes := make(map[string]*V, len(m))
	for key, value := range m {
		changes[key] = &value
	}
	return changes
}

// ChunksBySize splits items into parts. A part ends with the item that makes it reach the limit.
func ChunksBySize[T any](items []T, limit int, size func(T) int) (chunks [][]T) {
	for len(items) > 0 {
		n := 0
		for total := 0; n < len(items) && total < limit; n++ {
			total += size(items[n])
		}
		chunks, items = append(chunks, items[:n]), items[n:]
	}
	return chunks
}

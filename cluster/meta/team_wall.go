package meta

import "strings"

// The virtual host shop also sees the plain topics of DefaultVHost that are named shop.NAME; see Image.Queue. The
// broker dead-letters and forwards without a client, so a route that a member has set up could lead to such a topic,
// even to one that is created later. Before a member's first route, the virtual host therefore gets a wall: a parameter
// that lists the foreign topics that it sees then. It never sees any other, and members' routes must avoid those
// listed.
const wallComponent = "foreign-topics" // keyed by virtual host; the value lists the names without the prefix

func wallKey(vhost string) ParameterKey { return ParameterKey{Component: wallComponent, VHost: vhost} }

// HasWall reports whether the result of Wall is stored for a virtual host.
func (i *Image) HasWall(vhost string) bool { return i.Parameters.Get(wallKey(vhost)) != "" }

// Wall returns the parameter after which a virtual host sees no further topics of DefaultVHost.
func (i *Image) Wall(vhost string) Parameter {
	if value := i.Parameters.Get(wallKey(vhost)); value != "" {
		return Parameter{wallKey(vhost), value}
	}

	names, prefix := []string{}, QueueName{VHost: vhost}.Resource()
	for t := range i.TopicsFrom(prefix) {
		name, matches := strings.CutPrefix(t.Name, prefix)
		if !matches {
			break
		}
		if t.isOfDefaultVHost() {
			names = append(names, name)
		}
	}
	return jsonParameter(wallKey(vhost), names)
}

// Admits reports whether a wall lets its virtual host see a foreign topic under a name. That topic need not exist.
func (wall Parameter) Admits(name string) bool {
	return ValidateName("x"+name) == nil && strings.Contains(wall.Value, `"`+name+`"`) // such names need no escapes
}

// AdmitsAny reports whether a wall lets its virtual host see any foreign topic.
func (wall Parameter) AdmitsAny() bool { return wall.Value != "[]" }

// isBehindWall reports whether a wall hides the foreign topic that a virtual host would call name.
func (i *Image) isBehindWall(vhost, name string) bool {
	return vhost != DefaultVHost && i.HasWall(vhost) && !i.Wall(vhost).Admits(name)
}

// isOfDefaultVHost reports whether clients have created the topic in DefaultVHost, and not as a queue or stream.
func (t *Topic) isOfDefaultVHost() bool {
	return t.Queue == nil && !t.Internal && t.VHost() == DefaultVHost
}

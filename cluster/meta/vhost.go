package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MaxVHosts bounds the vhosts of a cluster.
const MaxVHosts = 10_000

// SetVHost creates a vhost, or deletes one with its queues, declared streams, exchanges, bindings, policies,
// permissions and allow rules, and with everything that has its qualifier. It is idempotent.
type SetVHost struct {
	Name   string
	Exists bool
}

// HasVHost reports whether a virtual host exists. DefaultVHost always does.
func (i *Image) HasVHost(name string) bool {
	if name == DefaultVHost {
		return true
	}
	_, ok := i.VHosts[name]
	return ok
}

// OwnerOf is the inverse of QueueName.Resource. If the names of several virtual hosts are prefixes of the resource
// name, the longest name is used.
func (i *Image) OwnerOf(resource string) QueueName {
	for dot := strings.LastIndexByte(resource, '.'); dot > 0; dot = strings.LastIndexByte(resource[:dot], '.') {
		if vhost := resource[:dot]; vhost != DefaultVHost && i.HasVHost(vhost) {
			return QueueName{vhost, resource[dot+1:]}
		}
	}
	return QueueName{DefaultVHost, resource}
}

// VHostNames lists the vhosts in order.
func (i *Image) VHostNames() []string {
	names := append(slices.Collect(maps.Keys(i.VHosts)), DefaultVHost)
	slices.Sort(names)
	return names
}

// checkQueuesAllowed returns an error if the cluster is below QueuesLevel or the vhost does not exist.
func (i *Image) checkQueuesAllowed(vhost string) error {
	if i.Feature(FeatureBalsa) < QueuesLevel {
		return refuse(kerr.UnsupportedVersion, "%s", NoQueues)
	}
	if !i.HasVHost(vhost) {
		return refuse(kerr.ResourceNotFound, "there is no vhost '%s'", vhost)
	}
	return nil
}

func (c SetVHost) apply(e *edit) (any, error) {
	img := e.img
	if err := img.checkQueuesAllowed(DefaultVHost); err != nil {
		return nil, err
	}
	switch {
	case c.Name == "" || len(c.Name) > MaxQueueName:
		return nil, refuse(kerr.InvalidRequest, "the name of a vhost has 1 to %d bytes", MaxQueueName)
	case c.Name == DefaultVHost && !c.Exists:
		return nil, refuse(kerr.InvalidRequest, "vhost '%s' cannot be deleted", DefaultVHost)
	case img.HasVHost(c.Name) == c.Exists:
		return nil, nil
	case c.Exists && len(img.VHosts) >= MaxVHosts:
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d vhosts, which is the limit", MaxVHosts)
	}
	next := cloneMap(img.VHosts)
	if c.Exists {
		next[c.Name] = struct{}{}
		img.VHosts = next
		return nil, nil
	}
	img.removed = img.Version
	e.emptyVHost(c.Name)
	e.dropTeam(c.Name)
	img.Parameters = img.Parameters.without(func(key ParameterKey) bool { return key.VHost == c.Name })
	if rules := img.ACLs.allowedIn(c.Name); len(rules) > 0 && img.HasScopes() {
		img.ACLs = img.ACLs.changed(SetACLs{Remove: rules}) // they must not open a later vhost of the same name
	}
	delete(next, c.Name)
	img.VHosts = next
	return nil, nil
}

// emptyVHost deletes the contents of a vhost. It proceeds in name order, so that cascading deletions of auto-delete
// exchanges are deterministic.
func (e *edit) emptyVHost(vhost string) {
	for _, t := range slices.Collect(e.img.Queues()) { // collected first, because the loop removes topics
		if t.Queue.VHost == vhost {
			e.dropTopic(t)
		}
	}
	for _, name := range e.img.ExchangeNames(vhost) {
		if x := (QueueName{vhost, name}); e.img.exchanges.Get(x) != nil {
			e.dropExchange(x)
		}
	}
	for _, p := range e.img.Policies.Names() {
		if p.VHost == vhost {
			e.img.Policies = e.img.Policies.with(p, nil)
		}
	}
}

package auth

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// denialCache caches the denials for one version of the metadata. They are computed when a client that has deny rules
// first needs them.
type denialCache struct {
	mu  sync.Mutex // held while the denials are computed, so that concurrent clients compute them once
	now atomic.Pointer[denials]
}

// denials records, for each virtual host, the rules that deny Write on one of its existing queues or topics. It is
// immutable.
//
// A rule's name alone does not determine the virtual host. For example, the prefix "shop." also matches the queue
// "shop.x" in "/", and every plain topic is a stream in "/".
type denials struct {
	img *meta.Image
	// vhosts maps the name or prefix of each deny rule to the virtual hosts in which it matches a queue or topic.
	vhosts map[meta.ACLResource]map[string]bool
	// restricted contains a principal and a virtual host if one of the principal's deny rules matches a queue or topic
	// there.
	restricted map[principalInVHost]bool
}

type principalInVHost struct{ principal, vhost string }

func (c *denialCache) of(img *meta.Image, index *grants) *denials {
	now := c.now.Load()
	if now == nil || now.img != img {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now = c.now.Load(); now == nil || now.img != img {
			if now != nil && now.holdFor(img) {
				now = &denials{img, now.vhosts, now.restricted}
			} else {
				now = newDenials(img, index)
			}
			c.now.Store(now)
		}
	}
	return now
}

func newDenials(img *meta.Image, index *grants) *denials {
	d := &denials{img: img, vhosts: map[meta.ACLResource]map[string]bool{}, restricted: map[principalInVHost]bool{}}
	for _, rules := range index.writeDenials {
		for _, rule := range rules {
			if d.vhosts[rule.ACLResource] == nil {
				d.vhosts[rule.ACLResource] = map[string]bool{}
			}
		}
	}
	for t := range img.Topics() {
		d.match(img, t, func(vhosts map[string]bool, vhost string) { vhosts[vhost] = true })
	}
	for principal, rules := range index.writeDenials {
		for _, rule := range rules {
			for vhost := range d.vhosts[rule.ACLResource] {
				d.restricted[principalInVHost{principal, vhost}] = true
			}
		}
	}
	return d
}

// holdFor reports whether the denials are the same for another image. It visits only the topics that differ, and may
// return false although they are the same.
func (d *denials) holdFor(img *meta.Image) bool {
	if img.ACLs != d.img.ACLs || img.HasScopes() != d.img.HasScopes() || !maps.Equal(img.VHosts, d.img.VHosts) {
		return false
	}
	// A request may have read its image before the image of the denials was published.
	older, newer := d.img, img
	if older.Version > newer.Version {
		older, newer = newer, older
	}
	same := true
	for _, c := range newer.TopicChanges(older) {
		was, is := d.img.TopicByID(c.ID()), img.TopicByID(c.ID())
		switch {
		case was != nil && is != nil: // the names of a topic never change
		case affectsOthers(img, was) || affectsOthers(img, is):
			return false
		case is != nil:
			d.match(img, is, func(vhosts map[string]bool, vhost string) { same = same && vhosts[vhost] })
		default: // this may have been the only topic that a rule matched
			d.match(d.img, was, func(map[string]bool, string) { same = false })
		}
	}
	return same
}

// affectsOthers reports whether the rules of other queues can depend on whether a topic exists. That is so if the names
// of its derived queues may be truncated, or if it decides who owns a dead-letter queue.
func affectsOthers(img *meta.Image, t *meta.Topic) bool {
	return t != nil && (len(topology.Name(t)) > meta.MaxQueueName*3/4 || decidesOwner(img, topicResource(t).queue))
}

// match calls found for each deny rule that matches a topic, and each virtual host in which Image.Queue finds the
// topic. The first argument of found is the rule's entry in d.vhosts. match tries the same names as
// evaluator.onResource.
func (d *denials) match(img *meta.Image, t *meta.Topic, found func(vhosts map[string]bool, vhost string)) {
	try := func(vhost string, res resource) {
		visit := func(s meta.ACLResource) {
			if vhosts := d.vhosts[s]; vhosts != nil {
				found(vhosts, vhost)
			}
		}
		res.eachACL(img, func(s meta.ACLResource, _ bool) { visit(s) })
		eachOwnerACL(img, res.queue, visit)
	}
	res := topicResource(t)
	if t.Queue == nil && t.VHost() != meta.DefaultVHost {
		try(t.VHost(), res)
		return
	}
	if t.Queue == nil {
		try(meta.DefaultVHost, res)
		for i := range len(t.Name) {
			if t.Name[i] == '.' && img.HasVHost(t.Name[:i]) {
				try(t.Name[:i], res)
			}
		}
		return
	}
	for from := range res.withOrigins(img) {
		try(t.Queue.VHost, from)
	}
}

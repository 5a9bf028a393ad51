package auth

import (
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/topology"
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
			now = newDenials(img, index)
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
	for _, t := range img.Topics {
		d.addTopic(t)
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

// addTopic records the deny rules that match a topic, for each virtual host in which Image.Queue finds the topic. It
// tries the same names as evaluator.onResource.
func (d *denials) addTopic(t *meta.Topic) {
	res := topicResource(t)
	if t.Queue == nil {
		d.addNames(meta.DefaultVHost, res)
		for i := range len(t.Name) {
			if t.Name[i] == '.' && d.img.HasVHost(t.Name[:i]) {
				d.addNames(t.Name[:i], res)
			}
		}
		return
	}
	vhost := t.Queue.VHost
	d.addNames(vhost, res)
	for range maxOrigins {
		name, derived := topology.Origin(d.img, res.queue.VHost, res.queue.Name)
		if !derived {
			break
		}
		res = queueResource(d.img, meta.QueueName{VHost: vhost, Name: name})
		d.addNames(vhost, res)
	}
}

func (d *denials) addNames(vhost string, res resource) {
	for _, name := range [...]string{res.name, res.alias} {
		if name == "" {
			continue
		}
		for s := range d.img.ACLs.About(kmsg.ACLResourceTypeTopic, name) {
			if vhosts := d.vhosts[s]; vhosts != nil {
				vhosts[vhost] = true
			}
		}
	}
}

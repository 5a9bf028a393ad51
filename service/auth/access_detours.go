package auth

// A queue that dead-letters or forwards to the default exchange without a fixed routing key lets each publisher choose
// the destination. Such a detour must not take a message to a topic that its publisher may not write to.

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// detourCache knows the virtual hosts that may have a detour.
type detourCache struct {
	mu  sync.Mutex // held during an update, so that concurrent clients make it once
	now atomic.Pointer[detours]
}

// detours is immutable. It forgets a deleted queue only when the policies change, so it is also valid for older images
// with the same policies.
type detours struct {
	img    *meta.Image
	vhosts map[string]bool
}

func (d *detours) holdFor(img *meta.Image) bool {
	return d != nil && d.img.Policies == img.Policies && d.img.Version >= img.Version
}

func (c *detourCache) has(img *meta.Image, vhost string) bool {
	now := c.now.Load()
	if !now.holdFor(img) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now = c.now.Load(); !now.holdFor(img) {
			now = newDetours(img, now)
			c.now.Store(now)
		}
	}
	return now.vhosts[vhost]
}

// newDetours visits only the changed topics if it can. previous may be nil.
func newDetours(img *meta.Image, previous *detours) *detours {
	d := &detours{img: img, vhosts: map[string]bool{}}
	visit := func(t *meta.Topic) {
		isDetour := func(r options.Route) bool { return r.Exchange == "" && r.KeepsKey }
		if t != nil && t.HasLedger() && slices.ContainsFunc(options.Routes(img, t), isDetour) {
			d.vhosts[t.Queue.VHost] = true
		}
	}
	if previous == nil || previous.img.Policies != img.Policies {
		for t := range img.Topics() {
			visit(t)
		}
		return d
	}

	maps.Copy(d.vhosts, previous.vhosts)
	for _, change := range img.TopicChanges(previous.img) {
		visit(img.TopicByID(change.ID()))
	}
	return d
}

// mayMisuseDetour reports whether the virtual host has a detour, and the client may not write to every topic.
func (q evaluator) mayMisuseDetour(vhost string) bool {
	isMember := q.home != meta.DefaultVHost
	if (q.lenient && !isMember) || !q.img.HasScopes() || !q.g.detours.has(q.img, vhost) {
		return false
	}
	return isMember || q.open || !q.allowsSomeWith(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "")
}

// checkDetour checks a message that reaches a topic or queue through the default exchange.
func (w *walk) checkDetour(t *meta.Topic) {
	res := topicResource(t)
	if w.found.denies() || !w.q.img.HasScopes() || !res.isForeign(w.q.img) {
		return
	}
	if w.q.isOutside(res) {
		w.found = verdict{ground: targetNotAllowed, target: res.ruleName()}
		return
	}
	q := w.q.g.evaluatorFor(w.q.id) // w.q may lack the settings
	q.img = w.q.img
	if v := q.onResource(kmsg.ACLOperationWrite, res); !q.lenient && !v.allows() && !v.denies() {
		w.found = verdict{ground: targetNotAllowed, target: res.ruleName()}
	}
}

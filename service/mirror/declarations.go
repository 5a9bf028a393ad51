package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func queueKey(topic string) string { return ownedKey(copiedQueue, topic) }

// queuesOf returns the lasting queues of a cluster by their keys.
func queuesOf(img *meta.Image) map[string]*meta.Topic {
	queues := map[string]*meta.Topic{}
	for t := range img.Topics() {
		if t.HasLedger() && !t.Internal && !t.Temporary() {
			queues[queueKey(t.Name)] = t
		}
	}
	return queues
}

// compareQueues reports the queues without a link that the source has deleted, or has declared with other arguments. It
// deletes none, because clients can publish to a queue in either cluster (rule M13).
func (w *worker) compareQueues(ctx context.Context, r *round) error {
	img := w.node.Image()
	m := w.mirror(img)
	if m == nil || !w.source.balsa {
		return nil
	}
	queues := queuesOf(img)
	maps.DeleteFunc(queues, func(_ string, t *meta.Topic) bool {
		return !r.config.CopiesTopic(t.Name) || r.isLinked(t, w.name)
	})
	if err := w.readDeclarations(ctx, r, queues); err != nil {
		return err
	}
	var copied []string
	for key, t := range queues {
		var stranded int64
		if r.ledgers != nil && isLeftBehind(img, m, t) {
			var err error
			if stranded, err = w.s.countStranded(ctx, t); err != nil {
				return err
			}
		}

		switch from := r.source[t.Name]; {
		case stranded > 0:
			r.leaveOut(api.NoticeQueue, t.Name, fmt.Sprintf("the failover had no copy of it. `balsa mirror rescue %s` "+
				"moves its %s to the source", w.name, humanize.Plural(stranded, "message")))
		case from == nil && owns(m, key):
			r.leaveOut(api.NoticeDeletedQueue, t.Name,
				"the source has deleted it, or hides it from its user. If it is obsolete, run "+deletion(t))
		case from == nil || w.declarations[from.id] == "":
		case !sameDeclaration(t, w.declarations[from.id]):
			r.leaveOut(api.NoticeQueue, t.Name, "the source has declared it with other arguments. The mirror "+
				"declares it again after "+deletion(t))
		case !owns(m, key):
			copied = append(copied, key)
		}
	}
	return cmp.Or(w.setOwned(ctx, copied, true), w.setOwned(ctx, unwanted(m, copiedQueue, queues), false))
}

// readDeclarations describes the source's topics that have the names of local queues. A declaration never changes, so
// each topic is described only once.
func (w *worker) readDeclarations(ctx context.Context, r *round, queues map[string]*meta.Topic) error {
	known := map[meta.TopicID]string{}
	var names []string
	for name, from := range r.source {
		if declaration, ok := w.declarations[from.id]; ok {
			known[from.id] = declaration
		} else if queues[queueKey(name)] != nil {
			names = append(names, name)
		}
	}
	settings, _, err := w.source.settings(ctx, names)
	for _, name := range names {
		if settings[name] != nil {
			known[r.source[name].id] = valueOf(settings[name], meta.QueueConfig)
		}
	}
	w.declarations = known
	return err
}

func sameDeclaration(t *meta.Topic, declaration string) bool {
	if declaration == t.Configs[meta.QueueConfig] {
		return true
	}
	other, err := meta.ParseQueue(t.Name, map[string]string{meta.QueueConfig: declaration})
	if err != nil {
		return false
	}
	_, ours := t.Queue.Config()
	_, theirs := other.Config()
	return ours == theirs
}

// deletion returns the command that deletes a queue.
func deletion(t *meta.Topic) string {
	vhost := ""
	if t.Queue.VHost != meta.DefaultVHost {
		vhost = " --vhost " + humanize.Shell(t.Queue.VHost)
	}
	return fmt.Sprintf("`balsa queue delete %s%s` in this cluster", humanize.Shell(t.Queue.Name), vhost)
}

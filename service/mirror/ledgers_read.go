package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file reads the ledgers of the source's queues. That is the first step of a round, because the topics and the
// ends that it reads later must cover whatever was made of a settled message (rule M23).

// replaceEvery is how often a standby tries to replace a queue that an earlier version has copied without messages.
const replaceEvery = time.Minute

// hasLedgers reports whether this cluster can copy the queues of a source with their messages.
func (s *source) hasLedgers(ctx context.Context, img *meta.Image) bool {
	if !s.mayHaveLedgers(img) {
		return false
	}
	_, err := s.api().MirrorLedgers(ctx, api.MirrorLedgerRequest{Only: []string{""}})
	return !isRefusal(err)
}

func (s *source) mayHaveLedgers(img *meta.Image) bool {
	return s.balsa && !s.names.renames() && img.MirrorsQueues()
}

// readLedgers sets r.ledgers, unless the source has none to offer.
func (w *worker) readLedgers(ctx context.Context, r *round, m *meta.Mirror) error {
	img := w.node.Image()
	if !m.Phase.Copies() || !w.source.mayHaveLedgers(img) {
		return nil
	}

	req := w.ledgerRequest(img, m)
	ledgers := map[meta.TopicID][]*api.MirrorLedger{}
	for asked := -1; asked != 0; {
		read, err := w.source.api().MirrorLedgers(ctx, req)
		if isRefusal(err) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading the state of the source's queues: %w", err)
		}

		// A full response omits images. Ask again for their queues, but not for the images that have arrived.
		req.Only = nil
		images := 0
		for _, q := range read.Queues {
			id := meta.TopicIDOf(q.ID)
			omitted, arrived := mergeLedgers(ledgers, id, q.Ledgers, req.Known[q.Topic])
			images += arrived
			if omitted {
				req.Only = append(req.Only, q.Topic)
				req.Known[q.Topic] = heldDigests(ledgers[id], req.Known[q.Topic])
			}
		}
		if len(req.Only) > 0 && images == 0 && len(req.Only) == asked {
			return errors.New("the source does not send the state of queue " + req.Only[0])
		}
		asked = len(req.Only)
	}
	r.ledgers, r.unasked = ledgers, setOf(req.Except)
	return nil
}

// ledgerRequest asks for the queues that the mirror copies or will create.
func (w *worker) ledgerRequest(img *meta.Image, m *meta.Mirror) api.MirrorLedgerRequest {
	req := api.MirrorLedgerRequest{Settings: maps.Clone(m.Settings), Known: map[string][]uint64{}}
	maps.DeleteFunc(req.Settings, func(name, _ string) bool {
		return name != config.MirrorTopicsInclude && name != config.MirrorTopicsExclude
	})

	selected := config.ResolveMirror(req.Settings)
	for t := range img.Queues() {
		switch {
		case !t.HasLedger() || t.Temporary():
		case !w.followsLedger(t):
			req.Except = append(req.Except, t.Name)
		case !selected.CopiesTopic(t.Name): // as with topics, excluding a copy does not end it
			req.Also = append(req.Also, t.Name)
			fallthrough
		default:
			if memory := w.topics[t.ID]; memory != nil && memory.digests != nil {
				req.Known[t.Name] = memory.digests
			}
		}
	}
	return req
}

// followsLedger reports whether a topic is a queue that this mirror keeps equal to the source's. It is false for a
// queue that has stopped with messages of its own.
func (w *worker) followsLedger(t *meta.Topic) bool {
	return t.HasLedger() && t.Mirrored() && t.Mirror.Name == w.name &&
		(t.Mirror.Stopped == "" || strings.HasPrefix(t.Mirror.Stopped, sourceChanged))
}

// lacksImage reports whether the source has omitted an image that the standby needs. The ledger may be nil.
func lacksImage(l *api.MirrorLedger, known uint64) bool {
	return l != nil && l.Image == nil && l.Digest != known && l.Digest != uint64(ledger.EmptyDigest)
}

// mergeLedgers adds a response for one queue to those before it. It reports whether an image is still missing, and how
// many have arrived.
func mergeLedgers(
	all map[meta.TopicID][]*api.MirrorLedger, id meta.TopicID, read []*api.MirrorLedger, known []uint64,
) (omitted bool, arrived int) {
	earlier := all[id]
	for p, l := range read {
		if p < len(earlier) && earlier[p] != nil && earlier[p].Image != nil {
			read[p] = earlier[p]
			continue
		}
		omitted = omitted || lacksImage(l, digestAt(known, int32(p)))
		if l != nil && l.Image != nil {
			arrived++
		}
	}
	all[id] = read
	return omitted, arrived
}

// heldDigests returns the known digests, with those of the images that have arrived.
func heldDigests(ledgers []*api.MirrorLedger, known []uint64) (held []uint64) {
	for p, l := range ledgers {
		held = append(held, digestAt(known, int32(p)))
		if l != nil && l.Image != nil {
			held[p] = l.Digest
		}
	}
	return held
}

// isDeleted reports whether the source has deleted the original of a queue that the mirror follows.
func (r *round) isDeleted(t *meta.Topic) bool {
	from := r.source[t.Name]
	_, listed := r.ledgers[t.Mirror.SourceID]
	return r.ledgers != nil && !listed && (from == nil || (from.id != t.Mirror.SourceID && from.id != meta.TopicID{}))
}

// checkLedger returns why a round lacks the state of a queue, or nil.
func (r *round) checkLedger(t *meta.Topic) error {
	if r.ledgers == nil {
		return errNoLedgers
	}
	if p := slices.Index(r.ledgers[t.Mirror.SourceID], nil); p >= 0 {
		return fmt.Errorf("the source does not report the state of %s", partitionName(t.Name, int32(p)))
	}
	return nil
}

var errNoLedgers = errors.New("the source's user needs ALTER on the cluster to read the state of queues")

// replaceQueues deletes a standby's empty queues that have no link, so that the round copies them with their messages.
// They are from a time when one of the clusters could not do that, or a failover has left them behind.
func (w *worker) replaceQueues(ctx context.Context, r *round) error {
	img := w.node.Image()
	m := w.mirror(img)
	if m == nil || r.ledgers == nil || !r.homes.standby {
		return nil
	}

	var err error
	maps.DeleteFunc(w.refusedReplacing, func(_ meta.TopicID, at time.Time) bool {
		return r.began.Sub(at) >= replaceEvery
	})
	for key, t := range queuesOf(img) {
		_, waits := w.refusedReplacing[t.ID]
		ours := owns(m, key) || isLeftBehind(img, m, t)
		if waits || !ours || !r.selects(t.Name) || t.Mirrored() || r.isLinked(t, w.name) ||
			w.declarations[r.source[t.Name].id] == "" || w.node.Metadata.TopicConfig(t).RetentionTime != 0 {
			continue
		}
		_, failed := w.s.o.Queues.DeleteTopic(ctx, t, true, true)
		if refusal.KindOf(failed) == refusal.Invalid { // it has messages or consumers, which findMessages reports
			w.refusedReplacing[t.ID] = r.began
		} else {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

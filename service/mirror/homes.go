package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// homes is what a round knows about the cluster in which each ACL and definition is maintained (rule M15).
type homes struct {
	reversed bool // the mirror has replaced one in the other direction
	standby  bool // it was reversed, or all topics of this cluster are copies

	opposite     []api.Mirror    // the source's mirrors of this cluster
	echoes       map[string]bool // the keys that those mirrors own
	echoesHidden bool            // the source does not report these keys
}

// isEcho reports whether the source may have copied something from this cluster. It is never copied back.
func (h *homes) isEcho(m *meta.Mirror, key string) bool {
	return h.echoes[key] || (!owns(m, key) && (h.echoesHidden || owns(m, homeIsHere+key)))
}

// staysInSource reports whether it is known that no mirror of the source owns a thing, so none will delete it there.
func (h *homes) staysInSource(key string) bool { return !h.echoes[key] && !h.echoesHidden }

// bothWays reports whether the source copies from this cluster too. What both have created then has two homes.
func (h *homes) bothWays() bool { return slices.ContainsFunc(h.opposite, stillCopies) }

func stillCopies(m api.Mirror) bool {
	return m.State != api.MirrorPromoted && m.State != api.MirrorClosed
}

// claim appends the key that a mirror must record, if any, for something in the source that it does not create.
func (h *homes) claim(keys []string, m *meta.Mirror, key string) []string {
	mark := seenInSource + key
	if h.isEcho(m, key) || h.bothWays() {
		mark = homeIsHere + key
	}
	if h.echoesHidden || owns(m, key) || owns(m, mark) {
		return keys
	}
	return append(keys, mark)
}

// revoked returns the entry for something that this cluster permits, and the source does not.
func revoked(name, reason string) api.MirrorNotice {
	return api.MirrorNotice{Kind: api.NoticeRevoked, Name: name, Reason: reason}
}

// The reasons for the ACLs and definitions that differ between the clusters, and that the mirror does not own.
const (
	onlyHere = "only this cluster has it, so the source may have revoked it, and a reversal would copy it there. " +
		"Delete it here, create it in the source, or accept this entry"
	otherPassword = "its password here may differ from the source's. Accept this entry, or have the user copied by " +
		"deleting it here. Do that only while the mirror is copying, or you may lose your access"
	changedInOne  = "it was equal in both clusters, but one has changed it. Delete it here, and set it in the source"
	deletedAtHome = "it was created and deleted in this cluster, but the source keeps it. Delete it there, or " +
		"create it here"
)

// isRefusal reports whether a source is too old for a request, or lacks the permission.
func isRefusal(err error) bool {
	return api.HasStatus(err, http.StatusForbidden) || api.HasStatus(err, http.StatusNotFound) ||
		errors.Is(err, api.ErrUnsupported)
}

// findEchoes adds what the source has copied from this cluster. A mirror owns a thing from before its creation until
// after its removal, so a round asks both before and after it reads the source's ACLs and definitions.
func (w *worker) findEchoes(ctx context.Context, r *round) error {
	if !r.balsa {
		return nil
	}
	h, self := &r.homes, w.node.ClusterID()
	mirrors, err := w.source.api().Mirrors(ctx)
	if err != nil && !isRefusal(err) {
		return fmt.Errorf("listing the source's mirrors: %w", err)
	}
	h.opposite = slices.DeleteFunc(mirrors, func(m api.Mirror) bool { return m.SourceClusterID != self })
	if !(r.config.CopiesACLs() || r.config.Definitions) || !slices.ContainsFunc(h.opposite, func(m api.Mirror) bool {
		return m.Definitions > 0 && stillCopies(m)
	}) {
		return nil
	}
	switch read, err := w.source.api().MirrorCopied(ctx, self); {
	case err != nil && !isRefusal(err):
		return fmt.Errorf("asking which ACLs and definitions the source has copied: %w", err)
	case err != nil || read.Following == nil:
		h.echoesHidden = true
		r.leaveOut(api.NoticeACL, api.NoticeAll, "new ACLs and definitions are not copied, because the source may have "+
			"copied them from this cluster. Upgrade the source, and give its user ALTER on the cluster")
	default:
		for _, key := range read.Following.Keys {
			h.echoes[string(key)] = true
		}
	}
	return nil
}

// settleOwnership brings the mirror's keys up to date, before the round changes ACLs and definitions.
func (w *worker) settleOwnership(ctx context.Context, r *round, m *meta.Mirror) error {
	if err := cmp.Or(w.inheritKeys(ctx, r, m), w.takeOver(ctx, r, m)); err != nil {
		return err
	}

	// A cluster whose topics are all copies is the home of nothing.
	img, h := w.node.Image(), &r.homes
	onlyCopies := r.balsa && len(slices.Collect(img.MirrorTopics(w.name))) > 0
	for t := range img.Topics() {
		onlyCopies = onlyCopies && (t.Internal || t.Mirrored() || (t.HasLedger() && r.selects(t.Name)))
	}
	h.standby = onlyCopies || h.reversed
	if m = w.mirror(img); m == nil || !h.standby {
		return nil
	}

	// In a standby, the mirror owns whatever is equal in both clusters.
	var seen [][]byte
	var homeless []string
	for mark := range m.Owned {
		switch key := thingOf(mark); {
		case mark == seenInSource+key && !owns(m, key) && !h.isEcho(m, key):
			seen = append(seen, []byte(key))
		case mark == homeIsHere+key && onlyCopies && !h.bothWays():
			homeless = append(homeless, mark)
		}
	}
	return cmp.Or(w.adopt(ctx, r, seen), w.setOwned(ctx, homeless, false))
}

// adopt adds keys to the mirror, except those of echoes and of the ACLs that it does not select.
func (w *worker) adopt(ctx context.Context, r *round, offered [][]byte) error {
	if len(offered) == 0 {
		return nil
	}
	acls := aclsOf(w.node.Image())
	var keys []string
	for _, raw := range offered {
		key := string(raw)
		a, isACL := acls[key]
		known := isDefinition(thingOf(key)) || strings.HasPrefix(key, copiedQueue)
		if known && !r.homes.echoes[key] && (!isACL || selectsACL(r.config, a)) {
			keys = append(keys, key)
		}
	}
	return w.setOwned(ctx, keys, true)
}

// takeOver makes the mirror own what its source had copied from this cluster before a reversal. It asks the source once
// for each reversal, so it also repairs one that an older version has made.
func (w *worker) takeOver(ctx context.Context, r *round, m *meta.Mirror) error {
	var due, done uint64 // the generations of the last reversal, and of the last one that was handed over
	for t := range w.node.Image().MirrorTopics(m.Name) {
		if t.Mirror.Adopted {
			due = max(due, t.Mirror.Generation)
		}
	}
	for key := range m.Owned {
		if generation, ok := strings.CutPrefix(key, takenOver); ok {
			done, _ = strconv.ParseUint(generation, 10, 64) // it is written below
		}
	}
	if done == handoverDue {
		due = max(due, handoverDue+1)
	}
	if r.homes.reversed = due+done > 0; due <= done {
		return nil
	}
	read, err := w.source.api().MirrorCopied(ctx, w.node.ClusterID())
	if isRefusal(err) || (err == nil && read.Copied == nil) { // The source may be older, or has deleted its mirror.
		return nil
	}
	if err != nil {
		return fmt.Errorf("asking which ACLs and definitions the source has copied: %w", err)
	}
	if err := w.adopt(ctx, r, read.Copied.Keys); err != nil {
		return err
	}
	return w.update(ctx, func(_ *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		c.Disown, c.Own = []string{fmt.Sprint(takenOver, done)}, []string{fmt.Sprint(takenOver, due)}
		return nil
	})
}

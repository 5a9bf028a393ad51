package mirror

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// The first byte of a key in meta.Mirror.Owned. Brokers ignore the classes that they do not know.
const (
	ownedACL        = "a"
	ownedDefinition = "d"
	copiedQueue     = "q" // never changed or removed
	// seenInSource precedes the key of something that the source has, but that the mirror did not create here. The
	// mirror never changes it, but a reversal hands it over like an owned key.
	seenInSource = "s"
	// takenOver precedes the generation of the newest link whose reversal has handed over its keys.
	takenOver = "h"
)

// keysPerCommand limits the keys that one command adds to or removes from meta.Mirror.Owned.
const keysPerCommand = 50_000

// maybeRevoked is the reason in the notice about a user or an ACL that a reversal could not hand over.
const maybeRevoked = "only this cluster has it, and the source does not say whether it was revoked there after the " +
	"reversal. Delete it here, or create it in the source"

// ownedKey returns the key under which a mirror remembers something that it has created. Keys are stored, and are
// compared between clusters, so the parts that identify a thing must not change between versions.
func ownedKey(class string, parts ...string) string {
	h := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(h, "%d:%s", len(part), part)
	}
	return class + string(h.Sum(nil)[:15])
}

func owns(m *meta.Mirror, key string) bool {
	_, owned := m.Owned[key]
	return owned
}

// countOwned returns the number of ACLs and definitions that a mirror owns.
func countOwned(m *meta.Mirror) (n int) {
	for key := range m.Owned {
		if strings.HasPrefix(key, ownedACL) || strings.HasPrefix(key, ownedDefinition) {
			n++
		}
	}
	return n
}

// setOwned adds keys to the mirror's set, or removes them.
func (w *worker) setOwned(ctx context.Context, keys []string, owned bool) error {
	for some := range slices.Chunk(keys, keysPerCommand) {
		err := w.update(ctx, func(_ *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
			if owned {
				c.Own = some
			} else {
				c.Disown = some
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// unwanted returns the mirror's keys for the things of a class that the source no longer has.
func unwanted[V any](m *meta.Mirror, class string, wanted map[string]V) (keys []string) {
	for key := range m.Owned {
		thing := strings.TrimPrefix(key, seenInSource)
		if _, ok := wanted[thing]; !ok && strings.HasPrefix(thing, class) {
			keys = append(keys, key)
		}
	}
	return keys
}

// handover says whether a mirror has received the keys of the mirror that it has replaced in a reversal.
type handover uint8

const (
	neverReversed handover = iota
	handedOver
	// handoverMissing means that the source runs an older version, refuses the request, or has deleted its mirror.
	handoverMissing
)

// notice returns the entry for a user or an ACL that only the standby has after a reversal.
func (h handover) notice(kind, name string) api.MirrorNotice {
	if h == handoverMissing {
		return api.MirrorNotice{Kind: api.NoticeRevoked, Name: name, Reason: maybeRevoked}
	}
	return api.MirrorNotice{Kind: kind, Name: name, Reason: "only this cluster has it, and a switch back would copy it"}
}

// claim appends the key that a mirror must record, if any, for something in the source that it does not create.
func (h handover) claim(keys []string, m *meta.Mirror, key string) []string {
	switch {
	case owns(m, key):
	case h != neverReversed:
		return append(keys, key)
	case !owns(m, seenInSource+key):
		return append(keys, seenInSource+key)
	}
	return keys
}

// takeOver makes the mirror own the ACLs and definitions that its source had copied from this cluster before a reversal
// (rule M15). It asks the source once for each reversal, so it also repairs one that an older version has made.
func (w *worker) takeOver(ctx context.Context, r *round, m *meta.Mirror) (handover, error) {
	img := w.node.Image()
	due, done := reversals(img, m)
	switch {
	case due == 0 && done == 0:
		return neverReversed, nil
	case due <= done:
		return handedOver, nil
	}
	copied, err := w.source.api().MirrorCopied(ctx, img.ClusterID)
	refused := api.HasStatus(err, http.StatusForbidden) || errors.Is(err, api.ErrUnsupported)
	if err != nil && !refused {
		return handoverMissing, fmt.Errorf("asking which ACLs and definitions the source has copied: %w", err)
	}
	if copied == nil {
		return handoverMissing, nil
	}
	acls, definitions, queues := aclsOf(img), definitionsOf(img), queuesOf(img)
	var keys []string
	for _, raw := range copied.Keys {
		key := string(raw)
		a, isACL := acls[key]
		_, isDefinition := definitions[key]
		if isDefinition || queues[key] != nil || (isACL && r.config.CopiesACL(a.Name, a.Principal)) {
			keys = append(keys, key)
		}
	}
	if err := w.setOwned(ctx, keys, true); err != nil {
		return handoverMissing, err
	}
	w.log.Info("A reversed mirror has taken over ACLs and definitions", "count", len(keys))
	return handedOver, w.update(ctx, func(_ *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		c.Disown, c.Own = []string{fmt.Sprint(takenOver, done)}, []string{fmt.Sprint(takenOver, due)}
		return nil
	})
}

// reversals returns the generations of the last reversal into a mirror, and of the last that was handed over, or 0.
func reversals(img *meta.Image, m *meta.Mirror) (due, done uint64) {
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Adopted {
			due = max(due, t.Mirror.Generation)
		}
	}
	for key := range m.Owned {
		if generation, ok := strings.CutPrefix(key, takenOver); ok {
			done, _ = strconv.ParseUint(generation, 10, 64) // takeOver has written it
		}
	}
	return due, done
}

// copiedFrom returns the keys of the promoted mirrors of a cluster, or nil if there is no such mirror.
func copiedFrom(img *meta.Image, clusterID string) (copied *api.MirrorCopied) {
	for _, name := range img.MirrorNames() {
		m := img.Mirror(name)
		if m.SourceClusterID != clusterID || m.Phase != meta.MirrorPromoted {
			continue
		}
		if copied == nil {
			copied = &api.MirrorCopied{}
		}
		for key := range m.Owned {
			if !strings.HasPrefix(key, takenOver) {
				copied.Keys = append(copied.Keys, []byte(strings.TrimPrefix(key, seenInSource)))
			}
		}
	}
	return copied
}

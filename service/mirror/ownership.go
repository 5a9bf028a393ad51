package mirror

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// The first byte of a key in meta.Mirror.Owned. Brokers ignore the classes that they do not know.
const (
	ownedACL        = "a"
	ownedDefinition = "d"
	copiedQueue     = "q" // never changed or removed
	copiedTopic     = "t" // precedes the name of a copy
	promotedTopic   = "p" // a topic of the source that has left the mirror
	userAtFailover  = "u" // a password or a secret that a user had at the last failover
	resetTopic      = "k" // precedes what the next copy of a topic keeps; see keptTopic
	fenceDue        = "f" // the whole key; a failover has yet to close the source
	// closedQueue precedes the topic ID of a queue that is closed after a failover of the other cluster. As a whole
	// key, it means that no reversal has followed yet.
	closedQueue = meta.MirrorClosedQueue
	// seenInSource precedes the key of something that the source has, but that the mirror did not create here. A standby
	// owns it from the next round on. Any other cluster reports it when the source revokes it.
	seenInSource = "s"
	// homeIsHere precedes the key of something that the source has copied from this cluster.
	homeIsHere = "o"
	// takenOver precedes the generation of the newest link whose reversal has handed over its keys.
	takenOver = "h"
	// handoverDue takes the place of that generation until then. It is lower than that of any link.
	handoverDue = 1
)

// keysPerCommand limits the keys that one command adds to or removes from meta.Mirror.Owned.
const keysPerCommand = 20_000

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

// hasCopied reports whether the source has had an ACL or a definition, as far as the mirror remembers.
func hasCopied(m *meta.Mirror, key string) bool { return owns(m, key) || owns(m, seenInSource+key) }

// isDefinition reports whether a key stands for an ACL or a definition that the mirror owns.
func isDefinition(key string) bool {
	return strings.HasPrefix(key, ownedACL) || strings.HasPrefix(key, ownedDefinition)
}

// thingOf removes the prefix that says where something has come from.
func thingOf(key string) string { return strings.TrimLeft(key, seenInSource+homeIsHere) }

// countOwned returns the number of ACLs and definitions that a mirror owns.
func countOwned(m *meta.Mirror) (n int) {
	for key := range m.Owned {
		if isDefinition(key) {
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
		thing := thingOf(key)
		if _, ok := wanted[thing]; !ok && strings.HasPrefix(thing, class) {
			keys = append(keys, key)
		}
	}
	return keys
}

// copiedFrom returns the keys of the mirrors of a cluster; see api.MirrorDefinitions.
func copiedFrom(img *meta.Image, clusterID string) (promoted, following *api.MirrorCopied) {
	following = &api.MirrorCopied{}
	for _, name := range img.MirrorNames() {
		m := img.Mirror(name)
		if m.SourceClusterID != clusterID || awaitsReversal(img, m) {
			continue
		}
		into := following
		if !m.Phase.Copies() {
			promoted = cmp.Or(promoted, &api.MirrorCopied{})
			into = promoted
		}
		for key := range m.Owned {
			if into == promoted {
				key = strings.TrimPrefix(key, seenInSource)
			}
			if isDefinition(key) || strings.HasPrefix(key, copiedQueue) {
				into.Keys = append(into.Keys, []byte(key))
			}
		}
	}
	return promoted, following
}

// The keys of a deleted mirror wait in runtime parameters for the next mirror with its source or its name. A parameter is
// named "MIRROR TIME NUMBER CLUSTERID", and its value is an api.MirrorCopied.
const (
	savedKeys        = "deleted-mirror" // the component
	keysPerParameter = 500
)

// saveKeys keeps the keys of a mirror that is about to be deleted. After a promotion, applications in this cluster may
// need what was copied, so it counts only as seen.
func (s *Service) saveKeys(ctx context.Context, name string) error {
	img := s.node.Image()
	m, err := img.FindMirror(name)
	if err != nil {
		return err
	}
	promoted := !m.Phase.Copies() || len(topicsIn(img, name, meta.MirrorPromoted)) > 0
	var keys [][]byte
	for _, key := range sortedKeys(m.Owned) {
		if promoted && isDefinition(key) {
			key = seenInSource + key
		}
		if isDefinition(thingOf(key)) {
			keys = append(keys, []byte(key))
		}
	}
	var commands []meta.Command
	for some := range slices.Chunk(keys, keysPerParameter) {
		value, _ := json.Marshal(api.MirrorCopied{Keys: some}) // cannot fail
		key := meta.ParameterKey{Component: savedKeys}
		key.Name = fmt.Sprintf("%s %d %d %.200s", m.Name, m.CreatedAt, len(commands), m.SourceClusterID)
		commands = append(commands, meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: key, Value: string(value)}}})
	}
	return cmp.Or(s.node.Metadata.Change(ctx, commands...)...)
}

// inheritKeys takes over the keys of deleted mirrors in the first rounds of a new one. A restored source has another
// cluster ID, so the mirror's name counts too.
func (w *worker) inheritKeys(ctx context.Context, r *round, m *meta.Mirror) error {
	if m.CompleteAt != 0 || !(r.config.CopiesACLs() || r.config.Definitions) {
		return nil
	}
	img := w.node.Image()
	saved := slices.DeleteFunc(img.Parameters.Of(savedKeys), func(p meta.Parameter) bool {
		return !strings.HasSuffix(p.Name, " "+m.SourceClusterID) && !(r.balsa && strings.HasPrefix(p.Name, m.Name+" "))
	})
	// A mirror that is being deleted is paused, and must not take its own keys.
	if m = w.mirror(img); len(saved) == 0 || m == nil || m.Paused {
		return nil
	}
	var all [][]byte
	for i := range saved {
		var some api.MirrorCopied
		if err := json.Unmarshal([]byte(saved[i].Value), &some); err != nil {
			return fmt.Errorf("reading what a deleted mirror had copied: %w", err)
		}
		all, saved[i].Value = append(all, some.Keys...), ""
	}
	if err := w.adopt(ctx, r, all); err != nil {
		return err
	}
	return w.node.Metadata.Change(ctx, meta.SetParameters{Changes: saved})[0]
}

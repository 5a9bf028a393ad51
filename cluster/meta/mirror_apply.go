package meta

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ErrMirrorChanged is the sentinel for an UpdateMirror that is based on an outdated revision.
var ErrMirrorChanged = &Error{Code: kerr.ConcurrentTransactions.Code, Message: "the mirror has changed"}

// CreateMirror adds a mirror without topics. The counter of producer IDs skips ahead by SkipProducerBlocks, so that
// new producers do not get the IDs that the copied batches carry (rule M11). All mirror commands need MirrorLevel.
type CreateMirror struct {
	Name               string
	SourceClusterID    string
	Settings           map[string]string
	At                 int64 // also identifies a retry
	SkipProducerBlocks int64
}

// UpdateMirror changes a mirror and the links of its topics atomically. It is rejected with ErrMirrorChanged unless
// Revision is the mirror's revision, so a retry of an applied command is rejected too.
type UpdateMirror struct {
	Name        string
	Revision    uint64
	State       MirrorState
	Links       []MirrorLink
	Own, Disown []string
}

// MirrorLink replaces the link of a topic. A Generation of 0 makes a new link, which must begin in MirrorClosed. A
// topic that has been deleted is skipped.
type MirrorLink struct {
	Topic TopicID
	Link  TopicMirror
}

// DeleteMirror removes a mirror, whose topics must all be promoted.
type DeleteMirror struct{ Name string }

// CreateMirroredTopic is CreateTopic for the copy of a source topic. Result: *Topic.
type CreateMirroredTopic struct {
	CreateTopic
	MirrorOrigin
}

// MirrorOrigin says what a new topic is a copy of.
type MirrorOrigin struct {
	Mirror   string
	SourceID TopicID
	At       int64
}

// CheckMirrorName checks that a name is short and can be part of a file name.
func CheckMirrorName(name string) error {
	if ValidateName(name) != nil || len(name) > MaxMirrorName || strings.HasPrefix(name, ".") {
		return refuse(kerr.InvalidRequest,
			"the name of a mirror has 1 to %d ASCII letters, digits, '.', '_' and '-', and does not begin with '.'",
			MaxMirrorName)
	}
	return nil
}

// NeedsMirrorLevel returns an error while the cluster may have brokers that do not know mirrors.
func (i *Image) NeedsMirrorLevel() error { return i.NeedsLevel(MirrorLevel, "Mirrors") }

// MirrorsQueues reports whether the cluster can copy queues with their messages, in either direction.
func (i *Image) MirrorsQueues() bool { return i.Feature(FeatureBalsa) >= StandbyLevel }

// FindMirror is like Mirror, but returns an error for a missing mirror.
func (i *Image) FindMirror(name string) (*Mirror, error) {
	if m := i.Mirror(name); m != nil {
		return m, nil
	}
	return nil, refuse(kerr.ResourceNotFound, "there is no mirror %.100q; `balsa mirror list` shows the mirrors", name)
}

// putMirror stores a copy of a mirror under a new revision.
func (e *edit) putMirror(m Mirror) {
	m.Revision = e.img.Version
	e.img.mirrors = cloneMap(e.img.mirrors)
	e.img.mirrors[m.Name] = &m
}

// link replaces or removes the link of a topic.
func (e *edit) link(t *Topic, link *TopicMirror) *Topic {
	next := *t
	next.Mirror = link
	e.putTopic(&next)
	return &next
}

func (c CreateMirror) apply(e *edit) (any, error) {
	img := e.img
	for _, err := range []error{img.NeedsMirrorLevel(), CheckMirrorName(c.Name), checkConfigs(c.Settings)} {
		if err != nil {
			return nil, err
		}
	}
	switch old := img.Mirror(c.Name); {
	case old != nil && old.CreatedAt == c.At && old.SourceClusterID == c.SourceClusterID:
		return nil, nil // a retry after a lost response
	case old != nil:
		return nil, refuse(kerr.DuplicateResource, "mirror %s exists; `balsa mirror status %[1]s` shows it", c.Name)
	case len(img.mirrors) >= MaxMirrors:
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d mirrors, which is the limit", MaxMirrors)
	case c.SourceClusterID == "" || len(c.SourceClusterID) > maxStringLength:
		return nil, refuse(kerr.InvalidRequest, "the source's cluster ID must have 1 to %d characters", maxStringLength)
	case c.SourceClusterID == img.ClusterID:
		return nil, refuse(kerr.InvalidRequest, "the source is this cluster; --from must name a broker of the other one")
	case c.SkipProducerBlocks < 0 || c.SkipProducerBlocks > (math.MaxInt64-img.NextProducerID)/ProducerIDBlock/2:
		return nil, refuse(kerr.InvalidRequest, "too few producer IDs are left for another mirror")
	}
	img.NextProducerID += c.SkipProducerBlocks * ProducerIDBlock
	e.putMirror(Mirror{
		Name: c.Name, SourceClusterID: c.SourceClusterID, CreatedAt: c.At,
		Settings: cloneMap(c.Settings),
	})
	return nil, nil
}

func (c UpdateMirror) apply(e *edit) (any, error) {
	img := e.img
	m, err := img.FindMirror(c.Name)
	if err != nil {
		return nil, err
	}
	if m.Revision != c.Revision {
		return nil, ErrMirrorChanged
	}
	if err := checkConfigs(c.State.Settings); err != nil {
		return nil, err
	}
	for _, l := range c.Links {
		if t := img.TopicByID(l.Topic); t != nil {
			if err := img.checkLink(c.Name, t, &l.Link); err != nil {
				return nil, err
			}
		}
	}
	next := *m
	next.MirrorState = c.State
	next.Settings = cloneMap(c.State.Settings)
	if !m.Phase.Copies() && next.Phase.Copies() { // a reversal uses the mirror again
		next.Gaps = MirrorGaps{}
	}
	if len(c.Own)+len(c.Disown) > 0 {
		next.Owned = cloneMap(m.Owned)
		for _, key := range c.Disown {
			delete(next.Owned, key)
		}
		for _, key := range c.Own {
			next.Owned[key] = struct{}{}
		}
		if len(next.Owned) > MaxMirrorOwned {
			return nil, refuse(kerr.PolicyViolation, "a mirror copies at most %d ACLs and definitions", MaxMirrorOwned)
		}
	}
	e.putMirror(next)
	for _, l := range c.Links {
		if t := img.TopicByID(l.Topic); t != nil {
			if l.Link.Generation == 0 {
				l.Link.Generation = img.Version
				if t.Mirror != nil { // a restored topic may have a link from another cluster
					l.Link.Generation = max(img.Version, t.Mirror.Generation+1)
				}
			}
			e.link(t, &l.Link)
		}
	}
	return nil, nil
}

// checkLink checks that a topic may get a link. In particular, a promotion that is decided cannot be taken back,
// because clients may have written since.
func (i *Image) checkLink(mirror string, t *Topic, next *TopicMirror) error {
	old := t.Mirror
	switch {
	case next.Name != mirror || len(next.Stopped) > maxConfigLength || t.Internal,
		t.HasLedger() && (t.Temporary() || !i.MirrorsQueues()):
		return refuse(kerr.InvalidRequest, "topic %s cannot be linked to mirror %s", t.Name, mirror)
	case next.Generation == 0 && old != nil && old.Phase != MirrorPromoted:
		return refuse(kerr.InvalidRequest,
			"topic %s is still a copy in mirror %s; promote it first with `balsa mirror promote %[2]s`", t.Name, old.Name)
	case next.Generation == 0 && next.Phase != MirrorClosed:
		return refuse(kerr.InvalidRequest, "topic %s must be closed before it is mirrored", t.Name)
	case next.Generation == 0:
		return nil
	case old == nil || old.Name != mirror || old.Generation != next.Generation:
		return refuse(kerr.InvalidRequest, "topic %s is not linked to mirror %s", t.Name, mirror)
	case old.Phase.Opens() && next.Phase != old.Phase && next.Phase != MirrorPromoted:
		return refuse(kerr.InvalidRequest, "topic %s is already promoted", t.Name)
	}
	return nil
}

func (c DeleteMirror) apply(e *edit) (any, error) {
	if _, err := e.img.FindMirror(c.Name); err != nil {
		return nil, err
	}
	var linked []*Topic
	for t := range e.img.MirrorTopics(c.Name) {
		if t.Mirror.Phase != MirrorPromoted {
			return nil, refuse(kerr.InvalidRequest, "topic %s of mirror %s is not promoted. To keep the copies, run "+
				"`balsa mirror promote %[2]s` or `balsa mirror failover %[2]s` first. To discard them, add --delete-topics",
				t.Name, c.Name)
		}
		linked = append(linked, t)
	}
	for _, t := range linked {
		e.link(t, &TopicMirror{Generation: t.Mirror.Generation, Phase: MirrorPromoted})
	}
	e.img.mirrors = cloneMap(e.img.mirrors)
	delete(e.img.mirrors, c.Name)
	return nil, nil
}

func (c CreateMirroredTopic) apply(e *edit) (any, error) {
	if t := e.img.TopicByID(c.ID); t != nil && t.Name == c.Name {
		return t, nil // a retry after a lost response
	}
	m, err := e.img.FindMirror(c.Mirror)
	if err != nil {
		return nil, err
	}
	if _, queue := c.Configs[QueueConfig]; (queue && !e.img.MirrorsQueues()) || c.Internal {
		return nil, refuse(kerr.InvalidRequest, "queues and internal topics cannot be mirrored")
	}
	if m.Paused || !m.Phase.Copies() {
		return nil, refuse(kerr.InvalidRequest, "mirror %s is paused or promoted", m.Name)
	}
	if _, err := c.CreateTopic.apply(e); err != nil {
		return nil, err
	}
	e.putMirror(*m)
	link := &TopicMirror{Name: m.Name, SourceID: c.SourceID, Generation: e.img.Version, Since: c.At, Phase: m.Phase}
	return e.link(e.img.TopicByID(c.ID), link), nil
}

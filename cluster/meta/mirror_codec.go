package meta

import (
	"maps"
	"slices"
)

// The commands of mirrors. They need MirrorLevel.
const (
	kindCreateMirror        kind = 60
	kindUpdateMirror        kind = 61
	kindDeleteMirror        kind = 62
	kindCreateMirroredTopic kind = 63
)

func (CreateMirror) kind() kind        { return kindCreateMirror }
func (UpdateMirror) kind() kind        { return kindUpdateMirror }
func (DeleteMirror) kind() kind        { return kindDeleteMirror }
func (CreateMirroredTopic) kind() kind { return kindCreateMirroredTopic }

func (c CreateMirror) encode(w *writer) {
	w.string(c.Name)
	w.string(c.SourceClusterID)
	w.strings(c.Settings)
	w.varint(c.At)
	w.varint(c.SkipProducerBlocks)
}

func (c UpdateMirror) encode(w *writer) {
	w.string(c.Name)
	w.uvarint(c.Revision)
	w.mirrorState(c.State)
	writeList(w, c.Links, w.mirrorLink)
	writeList(w, c.Own, w.string)
	writeList(w, c.Disown, w.string)
}

func (c DeleteMirror) encode(w *writer) { w.string(c.Name) }

func (c CreateMirroredTopic) encode(w *writer) {
	w.topicID(c.ID)
	w.string(c.Name)
	w.bool(c.Internal)
	w.assignment(c.Partitions)
	w.strings(c.Configs)
	w.bool(c.DefaultFactor)
	w.string(c.Mirror)
	w.topicID(c.SourceID)
	w.varint(c.At)
}

// mirrorCommand reads a command of one of the kinds above.
func (r *reader) mirrorCommand(k kind) Command {
	switch k {
	case kindCreateMirror:
		return CreateMirror{
			Name: r.string(), SourceClusterID: r.string(), Settings: r.strings(), At: r.varint(),
			SkipProducerBlocks: r.varint(),
		}
	case kindUpdateMirror:
		return UpdateMirror{
			Name: r.string(), Revision: r.uvarint(), State: r.mirrorState(), Links: r.mirrorLinks(),
			Own: readListOrNil(r, 1, r.string), Disown: readListOrNil(r, 1, r.string),
		}
	case kindDeleteMirror:
		return DeleteMirror{Name: r.string()}
	default:
		return CreateMirroredTopic{
			CreateTopic{
				ID: r.topicID(), Name: r.string(), Internal: r.bool(), Partitions: r.assignment(), Configs: r.strings(),
				DefaultFactor: r.bool(),
			},
			MirrorOrigin{Mirror: r.string(), SourceID: r.topicID(), At: r.varint()},
		}
	}
}

func (w *writer) mirrorState(s MirrorState) {
	w.strings(s.Settings)
	w.bool(s.Paused)
	w.byte(byte(s.Phase))
	w.varint(s.CompleteAt)
	w.string(s.Reverse)
}

func (r *reader) mirrorState() MirrorState {
	return MirrorState{
		Settings: r.strings(), Paused: r.bool(), Phase: r.mirrorPhase(), CompleteAt: r.varint(), Reverse: r.string(),
	}
}

func (r *reader) mirrorPhase() MirrorPhase {
	phase := MirrorPhase(r.Byte())
	if phase > MirrorClosed {
		r.fail("mirror phase")
	}
	return phase
}

// mirrorLink writes at least 41 bytes:
//
//	+----------+--------+-----------+------------+-------+-------+--------+---------+-------+-------------+------+
//	| topic ID | mirror | source ID | generation | since | phase | synced | stopped | flags | promoted at | ends |
//	+----------+--------+-----------+------------+-------+-------+--------+---------+-------+-------------+------+
func (w *writer) mirrorLink(link MirrorLink) {
	l := &link.Link
	w.topicID(link.Topic)
	w.string(l.Name)
	w.topicID(l.SourceID)
	w.uvarint(l.Generation)
	w.varint(l.Since)
	w.byte(byte(l.Phase))
	w.varint(int64(l.Synced))
	w.string(l.Stopped)
	w.flags(l.Adopted, l.Forced, l.FailedOver, l.Reversed)
	w.varint(l.PromotedAt)
	writeList(w, l.Ends, w.varint)
}

func (r *reader) mirrorLinks() []MirrorLink { return readListOrNil(r, 41, r.mirrorLink) }

func (r *reader) mirrorLink() MirrorLink {
	topic := r.topicID()
	l := TopicMirror{
		Name: r.string(), SourceID: r.topicID(), Generation: r.uvarint(), Since: r.varint(), Phase: r.mirrorPhase(),
		Synced: r.int32(), Stopped: r.string(),
	}
	flags := r.Byte()
	if flags >= 1<<4 {
		r.fail("mirror flags")
	}
	l.Adopted, l.Forced = flags&1 != 0, flags&2 != 0
	l.FailedOver, l.Reversed = flags&4 != 0, flags&8 != 0
	l.PromotedAt = r.varint()
	l.Ends = readListOrNil(r, 1, r.varint)
	return MirrorLink{topic, l}
}

// writeMirrors writes the section of mirrors: the mirrors by name, and then the links in the order of the topics'
// names.
func writeMirrors(w *writer, img *Image) {
	var links []MirrorLink
	for t := range img.Topics() {
		if t.Mirror != nil {
			links = append(links, MirrorLink{t.ID, *t.Mirror})
		}
	}
	if len(img.mirrors)+len(links) == 0 {
		return
	}
	writeMap(w, img.mirrors, func(m *Mirror) {
		w.string(m.SourceClusterID)
		w.varint(m.CreatedAt)
		w.uvarint(m.Revision)
		w.mirrorState(m.MirrorState)
		writeList(w, slices.Sorted(maps.Keys(m.Owned)), w.string)
	})
	writeList(w, links, w.mirrorLink)
}

func readMirrors(r *reader, img *Image) {
	img.mirrors = readMap(r, 10, func() *Mirror {
		m := &Mirror{SourceClusterID: r.string(), CreatedAt: r.varint(), Revision: r.uvarint()}
		m.MirrorState = r.mirrorState()
		m.Owned = readMap(r, 1, func() struct{} { return struct{}{} })
		return m
	})
	links := r.mirrorLinks()
	if len(img.mirrors)+len(links) == 0 {
		r.fail("mirrors")
	}
	for name, m := range img.mirrors {
		m.Name = name
	}
	last := ""
	for _, l := range links {
		t := img.TopicByID(l.Topic)
		if t == nil || t.Name <= last || (l.Link.Name != "" && img.mirrors[l.Link.Name] == nil) {
			r.fail("mirror links")
			return
		}
		t.Mirror, last = &l.Link, t.Name // the image is not published yet
	}
}

package meta

import "github.com/twmb/franz-go/pkg/kerr"

// MirrorGapsLevel is the balsa.version from which the metadata holds what each mirror lacks, and what the operator has
// accepted. Older brokers could not decode the list.
const MirrorGapsLevel = 12

// MaxMirrorGaps limits the entries of a MirrorGaps.
const MaxMirrorGaps = 2000

const kindSetMirrorGaps kind = 68

// MirrorGaps lists what a mirror has not copied. It is stored because a failover cannot ask the source.
type MirrorGaps struct {
	Known   bool // a round has read the whole source, so nothing else was missing then
	Entries []MirrorGap
}

// MirrorGap is something that the source has and this cluster lacks; see api.MirrorNotice.
type MirrorGap struct{ Kind, Name, Reason string }

// SetMirrorGaps replaces the gaps of a mirror. Like UpdateMirror, it is rejected with ErrMirrorChanged unless Revision
// is the mirror's revision. It does not change the revision.
type SetMirrorGaps struct {
	Name     string
	Revision uint64
	Gaps     MirrorGaps
}

func (SetMirrorGaps) kind() kind { return kindSetMirrorGaps }

func (c SetMirrorGaps) encode(w *writer) {
	w.string(c.Name)
	w.uvarint(c.Revision)
	w.mirrorGaps(c.Gaps)
}

func (c SetMirrorGaps) apply(e *edit) (any, error) {
	if err := e.img.NeedsLevel(MirrorGapsLevel, "Lists of what a mirror lacks"); err != nil {
		return nil, err
	}
	m, err := e.img.FindMirror(c.Name)
	switch {
	case err != nil:
		return nil, err
	case m.Revision != c.Revision:
		return nil, ErrMirrorChanged
	case len(c.Gaps.Entries) > MaxMirrorGaps:
		return nil, refuse(kerr.InvalidRequest, "a mirror lists at most %d things that it lacks", MaxMirrorGaps)
	}
	next := *m
	next.Gaps = c.Gaps
	e.img.mirrors = cloneMap(e.img.mirrors)
	e.img.mirrors[c.Name] = &next
	return nil, nil
}

// mirrorGaps writes:
//
//	+-------+-------+------+------+--------+-----+
//	| known | count | kind | name | reason | ... |
//	+-------+-------+------+------+--------+-----+
func (w *writer) mirrorGaps(g MirrorGaps) {
	w.bool(g.Known)
	w.uvarint(uint64(len(g.Entries)))
	for _, entry := range g.Entries {
		w.string(entry.Kind)
		w.string(entry.Name)
		w.string(entry.Reason)
	}
}

func (r *reader) mirrorGaps() MirrorGaps {
	entry := func() MirrorGap { return MirrorGap{Kind: r.string(), Name: r.string(), Reason: r.string()} }
	return MirrorGaps{Known: r.bool(), Entries: readListOrNil(r, 3, entry)}
}

// IsZero reports whether nothing has been recorded.
func (g MirrorGaps) IsZero() bool { return !g.Known && len(g.Entries) == 0 }

// writeMirrorGaps writes the section with the gaps, by the name of their mirror.
func writeMirrorGaps(w *writer, img *Image) {
	all := map[string]MirrorGaps{}
	for name, m := range img.mirrors {
		if !m.Gaps.IsZero() {
			all[name] = m.Gaps
		}
	}
	if len(all) > 0 {
		writeMap(w, all, w.mirrorGaps)
	}
}

func readMirrorGaps(r *reader, img *Image) {
	all := readMap(r, 3, r.mirrorGaps)
	if len(all) == 0 {
		r.fail("mirror gaps")
	}
	for name, gaps := range all {
		if img.mirrors[name] == nil || gaps.IsZero() {
			r.fail("mirror gaps")
			return
		}
		img.mirrors[name].Gaps = gaps // the image is not published yet
	}
}

package meta

import "slices"

// section is a part of the image that follows the parts of version 6. A new kind of metadata gets a new section, and a
// feature level that keeps it empty while older brokers are in the cluster. Tags are never reused.
type section struct {
	tag   uint64
	write func(w *writer, img *Image) // writes nothing if the image has nothing to store
	read  func(r *reader, img *Image)
}

// sections is sorted by tag.
var sections = []section{
	{1, writeMirrors, readMirrors},
	{3, writeRestore, readRestore},
	{4, writeEpochs, readEpochs},
	{8, writeMirrorGaps, readMirrorGaps},
	{10, writeCredentials, readCredentials},
}

// sections writes the sections that are not empty, in the order of their tags:
//
//	+-----+--------+----------+-----+---+
//	| tag | length | contents | ... | 0 |
//	+-----+--------+----------+-----+---+
func (w *writer) sections(img *Image) {
	for _, s := range sections {
		var contents writer
		s.write(&contents, img)
		if len(contents.b) > 0 {
			w.uvarint(s.tag)
			w.uvarint(uint64(len(contents.b)))
			w.b = append(w.b, contents.b...)
		}
	}
	w.uvarint(0)
}

// sections reads the sections into img. It stops at a tag that it does not know, and returns that tag. Otherwise it
// returns 0.
func (r *reader) sections(img *Image) (unknown uint64) {
	for last := uint64(0); ; {
		tag := r.uvarint()
		if tag == 0 || r.Bad {
			return 0
		}
		at := slices.IndexFunc(sections, func(s section) bool { return s.tag == tag })
		if at < 0 {
			return tag
		}
		contents := newReader(r.Bytes(r.count(1)))
		if tag <= last || len(contents.Rest) == 0 {
			r.fail("sections")
			return 0
		}
		sections[at].read(contents, img)
		if contents.end() != nil {
			r.fail(contents.what)
		}
		last = tag
	}
}

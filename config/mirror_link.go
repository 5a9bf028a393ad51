package config

// MirrorLink connects a topic to the mirror that copies records into it. It comes from the metadata, not from a
// setting. The zero value means that the topic has never been mirrored.
type MirrorLink struct {
	Name string // the name of the mirror
	// Generation is positive, and higher each time the topic is linked to a mirror. A partition's log records it, so
	// that a broker with outdated metadata can neither close nor open the partition (rule M2).
	Generation uint64
	Phase      MirrorPhase
}

// MirrorPhase says what the leaders of a mirrored topic must do.
type MirrorPhase uint8

const (
	// MirrorCopying means that records are copied from the source, and that producers are rejected.
	MirrorCopying MirrorPhase = iota + 1
	// MirrorPromoting is like MirrorCopying, but producers get an error that they retry.
	MirrorPromoting
	// MirrorPromoted means that the leaders stop copying and accept producers. It is the last phase of a generation.
	MirrorPromoted
	// MirrorClosing means that a topic with records of its own is becoming a mirror. Producers are rejected, open
	// transactions may still end, and nothing is copied yet.
	MirrorClosing
)

// ReadOnly reports whether the link forbids clients to write to the topic.
func (l MirrorLink) ReadOnly() bool { return l.Generation > 0 && l.Phase != MirrorPromoted }

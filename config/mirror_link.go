package config

// MirrorLink connects a topic to the mirror that copies records into it. It comes from the metadata, not from a
// setting. The zero value means that the topic has never been mirrored.
type MirrorLink struct {
	Name string // the name of the mirror
	// Generation is positive, and higher each time the topic is linked to a mirror. A partition's log records it, so
	// that a broker with outdated metadata can neither close nor open the partition (rule M2).
	Generation uint64
	Phase      MirrorPhase // never MirrorOpening, which means the same to a partition as MirrorPromoted
	// FailedOver is set if the copy has ended without waiting for its source.
	FailedOver bool
}

// MirrorPhase is the progress of a mirrored topic. The numbers are stored in the metadata.
type MirrorPhase uint8

const (
	// MirrorCopying means that the leaders copy the topic, and that clients cannot write to it.
	MirrorCopying MirrorPhase = iota
	// MirrorPromoting is like MirrorCopying, but a promotion is waiting for the source. Producers get an error that
	// they retry.
	MirrorPromoting
	// MirrorOpening means that the promotion is decided. Each leader stops copying, aborts the open transactions and
	// opens its partition for clients.
	MirrorOpening
	// MirrorPromoted means that all partitions are open.
	MirrorPromoted
	// MirrorClosed is the first step of a reversal at the former source. Clients cannot write, and nothing is copied
	// yet. Open transactions may still end.
	MirrorClosed
)

// Copies reports whether leaders fetch from the source in this phase.
func (p MirrorPhase) Copies() bool { return p == MirrorCopying || p == MirrorPromoting }

// Opens reports whether the promotion is decided or complete.
func (p MirrorPhase) Opens() bool { return p == MirrorOpening || p == MirrorPromoted }

// ReadOnly reports whether the link forbids clients to write to the topic.
func (l MirrorLink) ReadOnly() bool { return l.Generation > 0 && l.Phase != MirrorPromoted }

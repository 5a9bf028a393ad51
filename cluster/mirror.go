package cluster

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// MirrorLink returns a topic's link to its mirror in the form that partitions use.
func MirrorLink(t *meta.Topic) config.MirrorLink {
	if t.Mirror == nil {
		return config.MirrorLink{}
	}
	link := config.MirrorLink{Name: t.Mirror.Name, Generation: t.Mirror.Generation}
	switch t.Mirror.Phase {
	case meta.MirrorCopying:
		link.Phase = config.MirrorCopying
	case meta.MirrorPromoting:
		link.Phase = config.MirrorPromoting
	case meta.MirrorOpening, meta.MirrorPromoted:
		link.Phase = config.MirrorPromoted
	case meta.MirrorClosed:
		link.Phase = config.MirrorClosing
	}
	return link
}

// checkNotMirrored refuses to add partitions to a mirrored topic, because the source would not have them.
func checkNotMirrored(t *meta.Topic) error {
	if t == nil || !t.Mirrored() {
		return nil
	}
	return &meta.Error{Code: kerr.PolicyViolation.Code, Message: fmt.Sprintf(
		"Topic %s is a copy in mirror %s. Add the partitions in the source, or run `balsa mirror promote %[2]s` first.",
		t.Name, t.Mirror.Name)}
}

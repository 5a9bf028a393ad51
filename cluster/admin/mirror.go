package admin

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// checkNotMirrored refuses to add partitions to a mirrored topic, because the source would not have them.
func checkNotMirrored(t *meta.Topic) error {
	if t == nil || !t.Mirrored() {
		return nil
	}
	return &meta.Error{Code: kerr.PolicyViolation.Code, Message: fmt.Sprintf(
		"Topic %s is a copy in mirror %s. Add the partitions in the source, or run `balsa mirror promote %[2]s` first.",
		t.Name, t.Mirror.Name)}
}

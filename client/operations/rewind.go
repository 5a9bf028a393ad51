package operations

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// RewindTruncated warns of a result with api.RewindResult.Truncated.
const RewindTruncated = "retention or a purge may have removed some of the messages since that time"

// RewoundMessages describes the messages that a rewind delivers again.
func RewoundMessages(r *api.RewindResult) string {
	if r.Messages == 0 {
		return "no messages"
	}
	return fmt.Sprintf("%s, the first from %s", humanize.Plural(int(r.Messages), "message"),
		r.First.UTC().Format(time.RFC3339))
}

package amqp

import (
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Clients act on these codes and parse these texts.
func TestRefusalsKeepTheirReplyCodesAndTexts(t *testing.T) {
	for kind, want := range map[refusal.Kind]string{
		refusal.Isolated:    "320 CONNECTION_FORCED - why",
		refusal.Forbidden:   "403 ACCESS_REFUSED - why",
		refusal.NotFound:    "404 NOT_FOUND - why",
		refusal.Locked:      "405 RESOURCE_LOCKED - why",
		refusal.Invalid:     "406 PRECONDITION_FAILED - why",
		refusal.NoVHost:     "530 NOT_ALLOWED - why",
		refusal.Unsupported: "540 NOT_IMPLEMENTED - why",
		refusal.Unavailable: "541 INTERNAL_ERROR - why",
	} {
		code, text := replyOf(fmt.Errorf("wrapped: %w", refusal.Errorf(kind, "why")))
		if got := fmt.Sprintf("%d %s", code, text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

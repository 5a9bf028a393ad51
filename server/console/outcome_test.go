package console

import (
	"errors"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/client/operations"
)

func TestRefusalByAQuotaIsNoUnknownOutcome(t *testing.T) {
	err := withOutcome(operations.BrokerError("orders", kerr.ThrottlingQuotaExceeded, ""), "/")
	if _, unknown := errors.AsType[*unknownOutcome](err); unknown || statusOf(err) != http.StatusTooManyRequests {
		t.Errorf("a change beyond the quota fails with %d and %q, want 429 and a certain outcome", statusOf(err), err)
	}
}

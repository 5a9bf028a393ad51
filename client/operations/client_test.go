package operations

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAFrozenBrokerDoesNotStallARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent atomic.Int32
		send := func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
			if sent.Add(1) == 1 {
				<-ctx.Done()
			}
			return req.ResponseKind(), ctx.Err()
		}
		_, err := firstResponse(t.Context(), send, func() kmsg.Request { return kmsg.NewPtrMetadataRequest() })
		if err != nil || sent.Load() != 2 {
			t.Errorf("%v after %d requests", err, sent.Load())
		}
	})
}

package base

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A command that waits repeats a request to an unreachable broker, so a changed password must not look like one.
func TestFailedLoginOfATunnelIsARefusal(t *testing.T) {
	client := api.Tunnel(func(context.Context, kmsg.Request) (kmsg.Response, error) {
		return nil, kerr.SaslAuthenticationFailed
	}).Client()
	client.Transport = apiTransport{next: client.Transport}
	if _, err := client.BackupStatus(t.Context()); ExitCode(err) != ExitRefused {
		t.Errorf("the request fails with %q and the exit code %d, want %d", err, ExitCode(err), ExitRefused)
	}
}

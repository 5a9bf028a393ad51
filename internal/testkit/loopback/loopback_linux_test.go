package loopback

import (
	"net"
	"os/exec"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestFixedPortIsFreeWhileProcessesStart(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 2 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.CommandContext(t.Context(), "true").Run(); err != nil && t.Context().Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 500 {
		l, err := net.Listen("tcp", Fixed(t))
		testkit.Must(t, err)
		testkit.Must(t, l.Close())
	}
}

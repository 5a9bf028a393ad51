package image

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// `docker compose down -v` without the profile "scale" leaves broker 4 running, so no new cluster is bootstrapped.
func TestNewBrokersNameALeftoverBroker(t *testing.T) {
	t.Parallel()
	e := newChroots(t, buildContext(t), viaProxy)
	services := map[string]options{}
	for _, name := range []string{"broker-1", "broker-2", "broker-3", "broker-4"} {
		services[name] = composeBroker(t, name)
	}
	containers := e.startTogether(t, services)

	// The first three get empty volumes, and keep their names.
	leftover := containers["broker-4"]
	delete(containers, "broker-4")
	startAfresh := func(names ...string) {
		for _, c := range containers {
			c.remove()
			c.shell(t, `find "$1" -mindepth 1 -delete`, c.root+e.volume)
		}
		for _, name := range names {
			containers[name].run(t, services[name].args)
		}
	}

	// All three could bootstrap a cluster before broker 4 has found them.
	startAfresh("broker-1", "broker-2")
	testkit.UntilOK(t, "a new broker names the remedy", func() error {
		const remedy = "remembered by brokers [4]; to start a new one instead, stop them"
		if answer := fmt.Sprint(containers["broker-1"].health()); !strings.Contains(answer, remedy) {
			return fmt.Errorf("the health check says %s, want %q", answer, remedy)
		}
		return nil
	})

	leftover.remove()
	startAfresh("broker-1", "broker-2", "broker-3")
	for _, c := range containers {
		testkit.UntilOK(t, "the new cluster is healthy", c.health)
	}
}

package image

import (
	"errors"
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
	for _, c := range containers {
		c.remove()
	}
	for name, c := range containers {
		c.shell(t, `find "$1" -mindepth 1 -delete`, c.root+e.volume)
		c.run(t, services[name].args)
	}
	for _, c := range containers {
		testkit.UntilOK(t, "the new broker names the remedy", func() error {
			err := c.health()
			if err == nil {
				return errors.New("it is healthy")
			}
			if !strings.Contains(err.Error(), "remembered by brokers [4]; to start a new one instead, stop them") {
				return err
			}
			return nil
		})
	}

	leftover.remove()
	for _, c := range containers {
		testkit.UntilOK(t, "the new cluster is healthy", c.health)
	}
}

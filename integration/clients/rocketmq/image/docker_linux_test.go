package image

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// docker runs a command of Docker. It does not end with the test, because cleanups use it.
func docker(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	return output(exec.CommandContext(ctx, "docker", args...))
}

func uniqueName() string { return "balsa-test-" + strings.ToLower(rand.Text()) }

// buildImage builds a context with Docker, and returns the name of the image.
func buildImage(t *testing.T, dir string) string {
	if _, err := docker("version"); err != nil {
		t.Skipf("no Docker engine answers: %v", err)
	}
	image := uniqueName()
	// Cached layers would be shared with concurrent tests, which remove them.
	value(docker("build", "--no-cache", "--quiet", "--tag", image, dir))(t)
	t.Cleanup(func() { docker("image", "rm", "--force", image) })
	return image
}

// dockerEngine is the engine of this machine. The names of its volumes start with the name of its network.
type dockerEngine struct{ image, network string }

func newDocker(t *testing.T, image string) dockerEngine {
	e := dockerEngine{image, uniqueName()}
	value(docker("network", "create", e.network))(t)
	t.Cleanup(func() { docker("network", "rm", e.network) })
	return e
}

// create calls `docker create`, and removes the container when the test ends.
func (e dockerEngine) create(t testing.TB, flags, args []string) dockerContainer {
	c := dockerContainer{t, uniqueName()}
	t.Cleanup(c.remove)
	flags = append(flags, "--name", c.name, "--network", e.network, e.image)
	value(docker(slices.Concat([]string{"create"}, flags, args)...))(t)
	return c
}

func (e dockerEngine) start(t testing.TB, o options) container {
	flags := []string{"--network-alias", "balsa"}
	if o.user != "" {
		flags = append(flags, "--user", o.user)
	}
	if o.tmpfs != "" {
		flags = append(flags, "--tmpfs", o.tmpfs)
	}
	for _, variable := range o.env {
		flags = append(flags, "--env", variable)
	}
	for path, name := range o.volumes {
		flags = append(flags, "--volume", e.network+name+":"+path)
		t.Cleanup(func() { docker("volume", "rm", e.network+name) })
	}
	for port, hostPort := range o.ports {
		address := "127.0.0.1:"
		if hostPort != 0 {
			address += fmt.Sprint(hostPort)
			socket, err := net.Listen("tcp", address)
			if err != nil {
				t.Skipf("the check needs this port of the host: %v", err)
			}
			testkit.Must(t, socket.Close())
		}
		flags = append(flags, "--publish", fmt.Sprint(address, ":", port))
	}
	c := e.create(t, flags, o.args)
	value(docker("start", c.name))(t)
	return c
}

func (e dockerEngine) onHost(t testing.TB, targets ...string) error {
	_, err := output(clientProcess(t, targets))
	return err
}

func (e dockerEngine) asNeighbour(t testing.TB, targets ...string) error {
	flags := []string{"--user", "0:0", "--no-healthcheck", "--entrypoint", "/test"}
	c := e.create(t, flags, append([]string{clientCommand}, targets...))
	value(docker("cp", staticSelf(t), c.name+":/test"))(t)
	_, err := docker("start", "--attach", c.name)
	return err
}

// pace limits the commands with which the checks poll a container, because each one starts a process.
var pace = time.NewTicker(200 * time.Millisecond)

type dockerContainer struct {
	t    testing.TB
	name string
}

func (c dockerContainer) inspect(field string) string {
	<-pace.C
	return value(docker("inspect", "--format", "{{json "+field+"}}", c.name))(c.t)
}

func (c dockerContainer) exec(args ...string) (string, error) {
	<-pace.C
	return docker(append([]string{"exec", c.name}, args...)...)
}

func (c dockerContainer) health() error {
	if state := c.inspect(".State.Health"); !strings.Contains(state, `"Status":"healthy"`) {
		return fmt.Errorf("the health is %s", state)
	}
	return nil
}

func (c dockerContainer) published(port int) string {
	return value(docker("port", c.name, fmt.Sprint(port)))(c.t)
}

func (c dockerContainer) running() bool { return c.inspect(".State.Running") == "true" }

func (c dockerContainer) logs() string {
	text, _ := docker("logs", c.name)
	return text
}

func (c dockerContainer) remove() { docker("rm", "--force", "--volumes", c.name) }

package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Containers is a private Docker network in which each broker runs in a container with its own address. The data
// directory and the binary are mounted, so that tests can replace them. Clients run on the host.
type Containers struct {
	id    int
	image string
}

// NewContainers creates the network. image must be built from this repository's Dockerfile.
func NewContainers(image string) (*Containers, error) {
	c := &Containers{image: image}
	var err error
	for range 20 { // A concurrent run may have chosen the same ID.
		c.id = rand.IntN(256)
		if err = run(fmt.Sprintf("docker network create --subnet 10.198.%d.0/24 %s", c.id, c.network())); err == nil {
			return c, nil
		}
	}
	return nil, err
}

func (c *Containers) network() string           { return fmt.Sprintf("balsa-test-%d", c.id) }
func (c *Containers) container(node int) string { return fmt.Sprintf("balsa-test-%d-%d", c.id, node) }

func (c *Containers) host(node int) string { return fmt.Sprintf("10.198.%d.%d", c.id, 10+node) }

// command wraps a command line so that it runs as the image's user, in a container that is removed on exit.
func (c *Containers) command(n *Node, env, args []string) ([]string, error) {
	const user = 65532
	if err := os.Chown(n.Dir, user, user); err != nil {
		return nil, err
	}
	out := []string{
		"docker", "run", "--rm", "--no-healthcheck", "--name", c.container(n.ID), "--network", c.network(), "--ip", c.host(n.ID),
		"--volume", n.Dir + ":" + n.Dir, "--volume", args[0] + ":/balsa:ro",
		"--env", "BALSA_CONTAINER_DEFAULTS", // Without a value, this unsets a variable that older binaries reject.
	}
	for _, kv := range env {
		out = append(out, "--env", kv)
	}
	return append(append(out, c.image), args[1:]...), nil
}

// signal sends a signal to the broker in a container. The container may still be starting, so signal retries until it
// succeeds or ended is closed.
func (c *Containers) signal(node int, s syscall.Signal, ended <-chan struct{}) error {
	for {
		err := run(fmt.Sprintf("docker kill --signal %d %s", s, c.container(node)))
		if err == nil {
			return nil
		}
		select {
		case <-ended:
			return os.ErrProcessDone
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Close removes the network and any remaining containers.
func (c *Containers) Close() error {
	left, err := exec.Command("docker", "ps", "--all", "--quiet", "--filter", "network="+c.network()).Output()
	if ids := strings.Fields(string(left)); len(ids) > 0 {
		err = errors.Join(err, run("docker rm --force "+strings.Join(ids, " ")))
	}
	return errors.Join(err, run("docker network rm "+c.network()))
}

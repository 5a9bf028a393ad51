//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// containers is the cluster of docker-compose.yml under names and on ports of its own, so that it doesn't meet what
// `make up` runs on the same host.
type containers struct {
	*harness.Cluster
	project string
	dir     string   // has copies of the compose files and scripts, so that the test has its own directory secure
	compose []string // the command
	env     []string
	fourth  *harness.Node // of the profile scale
}

// composeCommand finds docker compose, or says why containers can't be used here.
func composeCommand(ctx context.Context) ([]string, error) {
	if _, err := exec.LookPath("docker"); err != nil {
		return nil, fmt.Errorf("docker is not installed: %w", err)
	}
	if out, err := exec.CommandContext(ctx, "docker", "version", "--format", "{{.Server.Version}}").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("no docker engine answers: %w: %s", err, bytes.TrimSpace(out))
	}
	for _, c := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		if exec.CommandContext(ctx, c[0], append(c[1:len(c):len(c)], "version")...).Run() == nil {
			return c, nil
		}
	}
	return nil, errors.New("neither docker compose nor docker-compose is installed")
}

// command runs a program and gives up after two minutes. It doesn't end with the test: cleaning up uses it too.
func command(env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return string(out), err
}

func docker(args ...string) error {
	_, err := command(nil, append([]string{"docker"}, args...)...)
	return err
}

// startContainers builds the image from the binary under test and runs three containers for the length of the test.
func startContainers(t *testing.T) *containers {
	t.Helper()
	compose, err := composeCommand(deadline(t, 20*time.Second))
	if err != nil {
		t.Skipf("the container tests need a docker engine and docker compose: %v", err)
	}
	ports, err := harness.FreePorts(8)
	testkit.Must(t, err)
	c := &containers{project: fmt.Sprintf("balsa-test-%d-%d", os.Getpid(), time.Now().UnixMilli()), compose: compose}
	c.dir = t.TempDir()
	_, err = command(nil, "cp", "-R", "../docker-compose.yml", "../deploy", c.dir)
	testkit.Must(t, err)
	image := c.project + ":latest"
	c.env = []string{"CLUSTER_NAME=" + c.project, "CLUSTER_IMAGE=" + image, "COMPOSE_PROJECT_NAME=" + c.project}
	var kafka, http []string
	for i := range 4 {
		c.env = append(c.env, fmt.Sprintf("CLUSTER_KAFKA_%d=%d", i+1, ports[i]), fmt.Sprintf("CLUSTER_HTTP_%d=%d", i+1, ports[4+i]))
		nameServer, gateway, err := harness.FreeRocketMQPorts()
		testkit.Must(t, err)
		c.env = append(c.env, fmt.Sprintf("CLUSTER_ROCKETMQ_%d=%d", i+1, nameServer), fmt.Sprintf("CLUSTER_GATEWAY_%d=%d", i+1, gateway))
		grpc, err := harness.FreePorts(1)
		testkit.Must(t, err)
		c.env = append(c.env, fmt.Sprintf("CLUSTER_GRPC_%d=%d", i+1, grpc[0]))
		kafka = append(kafka, net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[i])))
		http = append(http, net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[4+i])))
	}
	c.Cluster = harness.Attach(kafka[:3], http[:3])
	c.fourth = harness.Attach(kafka[3:], http[3:]).Nodes[0]

	remove := func() error {
		return errors.Join(c.run("--profile", "scale", "down", "--volumes", "--remove-orphans", "--timeout", "1"), docker("image", "rm", "--force", image))
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				out, _ := command(nil, "docker", "logs", "--tail", "60", c.container(n))
				t.Logf("--- broker %d\n%s", n.ID, out)
			}
		}
		if err := remove(); err != nil {
			t.Error(err)
		}
	})
	// An interrupted test runs no cleanup, and containers outlive it.
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() {
		select {
		case <-interrupted:
			fmt.Fprintln(os.Stderr, "interrupted; removing the containers", remove())
			os.Exit(130)
		case <-t.Context().Done():
			signal.Stop(interrupted)
		}
	}()
	buildImage(t, image)
	testkit.Must(t, c.run("up", "-d"))
	testkit.Must(t, c.ready(t))
	return c
}

// buildImage does what `make image` does, with the binary under test.
func buildImage(t *testing.T, image string) {
	t.Helper()
	binary, err := harness.Build()
	testkit.Must(t, err)
	dir := t.TempDir()
	_, err = command(nil, "../deploy/image/context.sh", binary, dir)
	testkit.Must(t, err)
	testkit.Must(t, docker("build", "--no-cache", "--quiet", "--tag", image, dir))
}

// containerNetwork is where the brokers of harness.Options.Containers run, for the length of the test.
func containerNetwork(t *testing.T) *harness.Containers {
	t.Helper()
	if _, err := composeCommand(deadline(t, 20*time.Second)); err != nil {
		t.Skipf("containers need a docker engine and docker compose: %v", err)
	}
	image := fmt.Sprintf("balsa-test-%d:latest", os.Getpid())
	buildImage(t, image)
	t.Cleanup(func() { testkit.Must(t, docker("image", "rm", "--force", image)) })
	c, err := harness.NewContainers(image)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

func (c *containers) run(args ...string) error {
	file := []string{"--file", filepath.Join(c.dir, "docker-compose.yml")}
	_, err := command(c.env, slices.Concat(c.compose, file, args)...)
	return err
}

func (c *containers) container(n *harness.Node) string { return fmt.Sprintf("%s-%d", c.project, n.ID) }
func (c *containers) network() string                  { return c.project + "_balsa" }

func (c *containers) ready(t *testing.T) error {
	t.Helper()
	ctx := deadline(t, 60*time.Second)
	for _, n := range c.Nodes {
		if err := n.WaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// mute drops (--append), or no longer (--delete), what a broker sends to the others; it still hears them, and talks to clients.
// The rules are in the container's network namespace and go with it.
func (c *containers) mute(n *harness.Node, what string) error {
	pid, err := command(nil, "docker", "inspect", "--format", "{{.State.Pid}}", c.container(n))
	for _, other := range c.Nodes {
		if other == n || err != nil {
			continue
		}
		var ip string
		ip, err = command(nil, "docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", c.container(other))
		if err == nil {
			_, err = command(nil, "nsenter", "--net=/proc/"+strings.TrimSpace(pid)+"/ns/net",
				"iptables", "-w", what, "OUTPUT", "--destination", strings.TrimSpace(ip), "--jump", "DROP")
		}
	}
	return err
}

// TestContainers kills the containers of a leader and of the controller under load, and freezes, disconnects and mutes those of
// leaders. Leaders are spread over the brokers, so that a kill meets followers of other partitions too. At the end every
// acknowledged record is there once, in order, and the replicas' files are equal.
func TestContainers(t *testing.T) {
	t.Parallel()
	const topic, partitions = "faults", 3
	c := startContainers(t)
	for _, n := range c.Nodes {
		out, err := command(nil, "docker", "inspect", "--format", "{{.Config.User}}", c.container(n))
		testkit.Must(t, err)
		if user := strings.TrimSpace(out); user == "" || user == "0" || strings.HasPrefix(user, "0:") || strings.HasPrefix(user, "root") {
			t.Errorf("broker %d runs as %q", n.ID, user)
		}
	}
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), topic, partitions, 3, nil))
	load, err := c.StartLoad(topic, partitions, harness.LoadOptions{Readers: 1, Pace: time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))

	leader := func(partition int32) (int32, error) { return c.Leader(deadline(t, 30*time.Second), topic, partition) }
	kill := func(n *harness.Node) error { return docker("kill", "--signal", "KILL", c.container(n)) }
	restart := func(n *harness.Node) error { return docker("start", c.container(n)) }
	killController := func(n *harness.Node) error { // returns when there is another
		ctx := deadline(t, 30*time.Second)
		err := kill(n)
		for id := int32(n.ID); err == nil && int(id) == n.ID; time.Sleep(20 * time.Millisecond) {
			id, err = c.Controller(ctx)
		}
		return err
	}
	type fault struct {
		name         string
		victim       func(partition int32) (int32, error)
		inject, heal func(n *harness.Node) error
	}
	faults := []fault{
		{"kill", leader, kill, restart},
		{"kill as controller", func(int32) (int32, error) { return c.Controller(deadline(t, 30*time.Second)) }, killController, restart},
		{
			"pause", leader, func(n *harness.Node) error { return docker("pause", c.container(n)) },
			func(n *harness.Node) error { return docker("unpause", c.container(n)) },
		},
		{
			"disconnect", leader, func(n *harness.Node) error { return docker("network", "disconnect", c.network(), c.container(n)) },
			func(n *harness.Node) error {
				return docker("network", "connect", "--alias", fmt.Sprintf("broker-%d", n.ID), c.network(), c.container(n))
			},
		},
	}
	if err := harness.NetworkUnavailable(); err != nil {
		t.Logf("no cut one way: %v", err)
	} else {
		faults = append(faults, fault{
			"mute", leader, func(n *harness.Node) error { return c.mute(n, "--append") },
			func(n *harness.Node) error { return c.mute(n, "--delete") },
		})
	}
	for round := range rounds(1) {
		for i, f := range faults {
			partition := int32((round + i) % partitions)
			id, err := f.victim(partition)
			testkit.Must(t, err)
			n, begin := c.Node(id), time.Now()
			load.ResetGaps()
			testkit.Must(t, f.inject(n))
			testkit.Must(t, c.WaitNewLeader(deadline(t, 30*time.Second), n, topic, partition))
			if err := load.WaitAcks(deadline(t, 30*time.Second)); err != nil {
				t.Fatalf("round %d, %s of broker %d: %v", round, f.name, n.ID, err)
			}
			gap := load.Gap(partition)
			testkit.Must(t, f.heal(n))
			testkit.Must(t, c.ready(t))
			if err := load.WaitAcks(deadline(t, 30*time.Second)); err != nil {
				t.Fatalf("round %d, after %s of broker %d: %v", round, f.name, n.ID, err)
			}
			t.Logf("round %d: %s of broker %d, %v without an acknowledgement, whole again after %v", round, f.name, n.ID,
				gap.Round(time.Millisecond), time.Since(begin).Round(time.Millisecond))
		}
	}
	final, err := load.Finish(deadline(t, 3*time.Minute))
	if err != nil {
		t.Error(err)
	}
	t.Logf("%d acknowledged records checked", load.History.Count())
	waitReplicasEqual(t, c.Cluster, topic, partitions)

	// The profile with a fourth broker: it joins, and leaves the others as they are.
	testkit.Must(t, c.run("--profile", "scale", "up", "-d"))
	testkit.Must(t, c.fourth.WaitReady(deadline(t, 60*time.Second)))
	ids, err := c.Brokers(deadline(t, 30*time.Second))
	testkit.Must(t, err)
	if len(ids) != 4 {
		t.Errorf("brokers %v after the fourth joined", ids)
	}
	testkit.Must(t, c.ready(t))

	testkit.Must(t, c.run("--profile", "scale", "stop"))
	for _, n := range c.Nodes {
		n.Dir = t.TempDir()
		testkit.Must(t, docker("cp", c.container(n)+":/var/lib/balsa/topics", n.Dir))
	}
	for p, records := range final {
		if err := c.CompareReplicas(topic, p, int64(len(records))); err != nil {
			t.Error(err)
		}
	}
}

// TestContainersKeepSecurityAndMembers runs the script of `make up` with a real engine. deploy/compose has the same
// scenario without one.
func TestContainersKeepSecurityAndMembers(t *testing.T) {
	t.Parallel()
	c := startContainers(t)
	binary, err := harness.Build()
	testkit.Must(t, err)
	binary, err = filepath.Abs(binary)
	testkit.Must(t, err)
	sh := func(line, says string) {
		t.Helper()
		cmd := exec.CommandContext(deadline(t, 6*time.Minute), "bash", "-c", line)
		cmd.Dir, cmd.WaitDelay = c.dir, 10*time.Second
		cmd.Env = append(slices.Concat(os.Environ(), c.env),
			"SECURE=", "BALSA="+binary, "COMPOSE="+strings.Join(c.compose, " "))
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), says) {
			t.Fatalf("$ %s\n%s%v; want %q", line, out, err, says)
		}
	}
	const (
		up        = "deploy/compose/up.sh"
		admin     = `"$BALSA" --client-config secure/client.properties `
		anonymous = `"$BALSA" --brokers 127.0.0.1:$CLUSTER_KAFKA_1 `
	)
	sh(anonymous+"topic create orders && echo tea | "+anonymous+"produce orders", "")
	sh("SECURE=1 "+up, "amqps://")
	sh(up+" --profile scale", "stays secured")
	sh(anonymous+"consume orders; echo exit $?", "exit 7")

	sh("$COMPOSE --profile scale down && $COMPOSE up -d", "")
	testkit.Until(t, "the broker refuses to start without security", func() bool {
		log, _ := command(nil, "docker", "logs", c.container(c.Nodes[0]))
		return strings.Contains(log, "was secured")
	})
	sh(up, "Starting broker 4")

	sh(admin+"cluster decommission 4 --wait", "")
	removal := fmt.Sprintf("docker rm --force %s-4 && docker volume rm %[1]s_broker-4", c.project)
	sh("! "+up+" --profile scale", removal)
	sh(removal, "")
	sh("SECURE=0 "+up, "amqp://")
	sh(anonymous+"consume orders", "tea")
}

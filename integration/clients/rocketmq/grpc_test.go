package rocketmq

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// These variables have the directories of the packages for gRPC, or else the reasons why they could not be installed.
const (
	grpcPythonEnv = "ROCKETMQ_TEST_GRPC_PYTHON"
	grpcNodeEnv   = "ROCKETMQ_TEST_GRPC_NODE"
)

var (
	grpc50, grpc52 = grpcClient("5.0.8"), grpcClient("5.2.2")
	popClient      = &library{
		version: "pop", sources: []string{filepath.Join("pop", "*.java")},
		install: java53.install,
	}
)

func grpcClient(version string) *library {
	return &library{
		version: "grpc-" + version, sources: []string{filepath.Join("grpc", "*.java")},
		install: func(ctx context.Context) (string, error) {
			return peers.InstallJars(ctx, "rocketmq-client-java-"+version,
				"org.apache.rocketmq:rocketmq-client-java:"+version)
		},
	}
}

// installGRPCPackages installs the clients for Python and Node.js, and returns the variables for them.
func installGRPCPackages(ctx context.Context) (variables []string, _ error) {
	python, errPython := peers.InstallWheel(ctx, "python3", "rocketmq-python-client", "5.1.2")
	node, errNode := peers.InstallNodePackage(ctx, "rocketmq-client-nodejs", "1.0.8")
	for name, err := range map[string]error{
		grpcPythonEnv + "=" + python: errPython, grpcNodeEnv + "=" + node: errNode,
	} {
		if errors.Is(err, peers.ErrUnavailable) {
			name += err.Error()
		} else if err != nil {
			return nil, err
		}
		variables = append(variables, name)
	}
	return variables, nil
}

// grpcResults is what every client prints, against Balsa and against RocketMQ.
const grpcResults = `delay: [[delayed] true]
fifo: [01234 01234 01234]
filter: [[blue red] [blue green]]
invisible: [1 2]
normal: [größe red k1 5 1 true]
retry: [[1 2] [poison]]
transaction: [checked commit]`

// grpcPrograms returns the command that runs the scenarios, for each client. The argument is the prefix for names.
var grpcPrograms = map[string]func(t *testing.T, c *target, prefix string) *exec.Cmd{
	"java50": func(t *testing.T, c *target, prefix string) *exec.Cmd {
		needJava(t)
		return grpc50.command(deadline(t), t, c, "-Dstdout.encoding=UTF-8", "Scenarios", prefix)
	},
	"java52": func(t *testing.T, c *target, prefix string) *exec.Cmd {
		needJava(t)
		return grpc52.command(deadline(t), t, c, "-Dstdout.encoding=UTF-8", "Scenarios", prefix)
	},
	"python": func(t *testing.T, c *target, prefix string) *exec.Cmd {
		return script(t, c, grpcPythonEnv, "PYTHONPATH", "python3", "-X", "utf8", "grpc/scenarios.py", prefix)
	},
	"node": func(t *testing.T, c *target, prefix string) *exec.Cmd {
		return script(t, c, grpcNodeEnv, "NODE_PATH", "node", "grpc/scenarios.cjs", prefix)
	},
}

func script(t *testing.T, c *target, installed, path string, args ...string) *exec.Cmd {
	dir := os.Getenv(installed)
	if !filepath.IsAbs(dir) {
		t.Skip(dir)
	}
	cmd := exec.CommandContext(deadline(t), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), path+"="+dir, "HOME="+t.TempDir(), "ROCKETMQ_ENDPOINTS="+c.endpoints)
	if c.secure { // These clients verify the certificate, so they need the broker's name.
		first, _, _ := strings.Cut(c.endpoints, ";")
		cmd.Env = append(cmd.Env, "ROCKETMQ_ACCESS_KEY="+user, "ROCKETMQ_SECRET_KEY="+secret,
			"GRPC_DEFAULT_SSL_ROOTS_FILE_PATH="+c.caFile(), "ROCKETMQ_ENDPOINTS="+strings.Replace(first, "127.0.0.1",
				"localhost", 1))
	}
	return cmd
}

// TestGRPCClients runs against `balsa dev` with its default ports, or against RocketMQ's proxy with -peer.
func TestGRPCClients(t *testing.T) {
	t.Parallel()
	c := startDev(t)
	runGRPCScenarios(t, c, func(prefix string) {
		for scenario, kind := range map[string]string{
			"normal": "NORMAL", "filter": "NORMAL", "invisible": "NORMAL", "retry": "NORMAL", "fifo": "FIFO",
			"delay":       "DELAY",
			"transaction": "TRANSACTION",
		} {
			if *onPeer { // Balsa creates them at the first send.
				c.createTypedTopic(t, prefix+scenario, kind)
			}
		}
		if *onPeer {
			c.createTypedTopic(t, "%DLQ%"+prefix+"retry", "NORMAL")
		}
		for _, group := range []string{
			"normal", "filter", "filter-sql", "invisible", "delay", "transaction", "retry-audit",
		} {
			if *onPeer {
				c.updateGroup(t, prefix+group, "")
			}
		}
		c.updateGroup(t, prefix+"fifo", `,"consumeMessageOrderly":true`)
		c.updateGroup(t, prefix+"retry", `,"retryMaxTimes":1`)
	})
	t.Run("refusals", func(t *testing.T) { checkRefusals(t, c) })
	t.Run("pop", func(t *testing.T) { checkPop(t, c) })
}

func TestGRPCClientsInClosedCluster(t *testing.T) {
	t.Parallel()
	c := startSecure(t)
	c.allowAll(t)
	c.command(t, "acl", "allow", user, "create", "--topic", "*")
	runGRPCScenarios(t, c, func(prefix string) {
		c.command(t, "config", "set", "--group", prefix+"fifo", "balsa.rocketmq.ordered=true")
		c.command(t, "config", "set", "--group", prefix+"retry", "balsa.rocketmq.retries=1")
	})
}

func runGRPCScenarios(t *testing.T, c *target, prepare func(prefix string)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, 2) // The scenarios mostly wait, but each program is expensive to start.
	for name, program := range grpcPrograms {
		prepare(name + "-")
		running.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) {
				out, err := output(program(t, c, name+"-"))
				testkit.Must(t, err)
				got := strings.Join(slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")), "\n")
				if got != grpcResults {
					t.Errorf("got\n%s\nwant\n%s", got, grpcResults)
				}
			})
		})
	}
	running.Wait()
}

func startDev(t *testing.T) *target {
	if *onPeer {
		needJava(t)
		c, err := peers.StartRocketMQ(deadline(t), t.TempDir(), peers.RocketMQOptions{
			Nodes: 1, Proxy: true, JVM: quickJVM[:2],
			Settings: []string{"transactionCheckInterval=5000", "recallMessageEnable=true"},
		})
		testkit.Must(t, err)
		t.Cleanup(c.Close)
		return &target{nameServers: c.NameServer, gateway: c.Nodes[0].Addr, endpoints: c.Proxy}
	}

	bin, err := harness.Build()
	testkit.Must(t, err)
	dir := filepath.Join(t.TempDir(), "dev")
	dev := func(args ...string) {
		cmd := exec.Command(bin, append([]string{"dev", "--data-dir", dir}, args...)...)
		cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
		_, err := output(cmd)
		testkit.Must(t, err)
	}
	dev("--detach")
	t.Cleanup(func() { dev("stop", "all") })
	return &target{nameServers: "127.0.0.1:9876", gateway: "127.0.0.1:10911", endpoints: "127.0.0.1:8081"}
}

// createTypedTopic and updateGroup send the requests of mqadmin.
func (c *target) createTypedTopic(t *testing.T, name, kind string) {
	_, err := call(deadline(t), c.gateway, codeCreateTopic, map[string]string{
		"topic": name, "defaultTopic": "TBW102", "readQueueNums": "4", "writeQueueNums": "4", "perm": "6",
		"topicFilterType": "SINGLE_TAG", "attributes": "+message.type=" + kind,
	}, nil)
	testkit.Must(t, err)
	await(t, "the route of "+name, func() error {
		_, err := call(deadline(t), c.nameServers, codeRoute, map[string]string{"topic": name}, nil)
		return err
	})
}

func (c *target) updateGroup(t *testing.T, name, settings string) {
	const codeUpdateGroup = 200
	_, err := call(deadline(t), c.gateway, codeUpdateGroup, nil, fmt.Appendf(nil, `{"groupName":%q%s}`, name, settings))
	testkit.Must(t, err)
}

// checkPop runs a POP consumer of the remoting protocol.
func checkPop(t *testing.T, c *target) {
	const name, codeSetMode = "popped", 401
	needJava(t)
	c.createTypedTopic(t, name, "NORMAL")
	c.updateGroup(t, name, "")
	_, err := call(deadline(t), c.gateway, codeSetMode, nil,
		[]byte(`{"topic":"popped","consumerGroup":"popped","mode":"POP","popShareQueueNum":8}`))
	testkit.Must(t, err)

	cmd := popClient.command(deadline(t), t, c, "Pop", name)
	_, err = cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	defer func() { _ = errors.Join(cmd.Process.Kill(), cmd.Wait()) }()
	if got, _ := bufio.NewReader(out).ReadString('\n'); got != "[a0, b0, b1]\n" {
		t.Fatalf("the deliveries are %q, want a0, b0 and b1", got)
	}

	await(t, "the offsets pass all three messages", func() error {
		sum := 0
		for queue := range 4 {
			fields := map[string]string{"consumerGroup": name, "topic": name, "queueId": strconv.Itoa(queue)}
			if r, err := call(deadline(t), c.gateway, codeOffset, fields, nil); err == nil {
				offset, _ := strconv.Atoi(r.Fields["offset"])
				sum += offset
			}
		}
		if sum != 3 {
			return fmt.Errorf("their sum is %d", sum)
		}
		return nil
	})
}

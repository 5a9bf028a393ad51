package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	pythonEnv   = "ROCKETMQ_TEST_PYTHON"    // the directory of the Python package
	noPythonEnv = "ROCKETMQ_TEST_NO_PYTHON" // the reason why it could not be installed
)

// installReleased builds the program in ./tagged into dir, and installs the Python package. It returns the variable
// that tells the tests about that package.
func installReleased(ctx context.Context, dir string) (variable string, err error) {
	if _, err := output(exec.CommandContext(ctx, "go", "build", "-C", "tagged", "-o", dir, ".")); err != nil {
		return "", err
	}
	if runtime.GOARCH != "amd64" {
		return noPythonEnv + "=the Python package rocketmq exists only for amd64", nil
	}
	path, err := peers.InstallWheel(ctx, "python3", "rocketmq", "0.4.4")
	if errors.Is(err, peers.ErrUnavailable) {
		return noPythonEnv + "=" + err.Error(), nil
	}
	return pythonEnv + "=" + path, err
}

// The Python package rocketmq 0.4.4 and the Go client 2.1.2 check fewer errors than later clients. Each scenario is a
// process that ends when its message has arrived, and has a topic and a group of its own name.
func TestReleasedClientsLoseNothing(t *testing.T) {
	t.Parallel()
	c := startBalsa(t, harness.Options{Set: []string{
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ROCKETMQ:SASL_PLAINTEXT", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"balsa.rocketmq.delay.levels=1s", "balsa.rocketmq.unsigned.routes.enable=true",
		"offsets.topic.num.partitions=1", "balsa.cluster.security=plaintext",
	}})
	file := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(file, []byte(secret), 0o600))
	c.command(t, "user", "create", user, "--password-file", file)
	c.command(t, "user", "secret", user, "--secret-file", file)
	c.allowAll(t)
	c.command(t, "acl", "deny", user, "write", "--topic", "%RETRY%go-refused", "--topic", "%RETRY%python-refused")
	names := []string{
		"python-retry", "python-refused", "python-reset",
		"go-retry", "go-refused", "go-orderly", "go-transaction", "go-unsigned",
	}
	c.createTopics(t, 1, names...)
	var running sync.WaitGroup // the scenarios mostly wait
	for _, name := range names {
		running.Go(func() { t.Run(name, func(t *testing.T) { runReleased(t, c, name) }) })
	}
	running.Wait()
}

func runReleased(t *testing.T, c *target, name string) {
	language, scenario, _ := strings.Cut(name, "-")
	cmd := exec.CommandContext(deadline(t), filepath.Join(os.Getenv(scratchEnv), "tagged"), scenario, name)
	if language == "python" {
		if reason := os.Getenv(noPythonEnv); reason != "" {
			t.Skip(reason)
		}
		cmd = exec.CommandContext(deadline(t), "python3", filepath.Join("python", "scenarios.py"), scenario, name)
	}
	home := t.TempDir()
	defer showClientLog(t, home)
	cmd.Env = append(os.Environ(), "NAMESRV_ADDR="+c.nameServers, "PYTHONPATH="+os.Getenv(pythonEnv),
		"HOME="+home, "ROCKETMQ_ACCESS_KEY="+user, "ROCKETMQ_SECRET_KEY="+secret)
	ended := make(chan error, 1)
	go func() {
		_, err := output(cmd)
		ended <- err
	}()
	if scenario == "reset" {
		await(t, "the commit", func() error {
			r, err := call(deadline(t), c.gateway, codeOffset,
				signed(map[string]string{"consumerGroup": name, "topic": name, "queueId": "0"}), nil)
			if err == nil && r.Fields["offset"] != "1" && len(ended) == 0 {
				err = fmt.Errorf("the offset is %s", r.Fields["offset"])
			}
			return err
		})
		_, err := call(deadline(t), c.gateway, codeReset,
			signed(map[string]string{"group": name, "topic": name, "timestamp": "0", "isForce": "true"}), nil)
		testkit.Must(t, err)
	}
	testkit.Must(t, <-ended)
}

// showClientLog prints the log of the Python package's library after a failure. Its errors all say "No route info".
func showClientLog(t *testing.T, home string) {
	if !t.Failed() {
		return
	}
	files, _ := filepath.Glob(filepath.Join(home, "logs", "rocketmq-cpp", "*")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		t.Logf("the client's log (%v):\n%s", err, text)
	}
}

//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Each example runs on a cluster of its own. Those of docs/patterns.md check their results themselves. The programs
// that the manual prints run in docs/commandtest.
func TestExamples(t *testing.T) {
	t.Parallel()
	examples, err := filepath.Abs(filepath.Join("..", "examples"))
	testkit.Must(t, err)
	queues := []string{"published tea\n", "took tea\n", "took milk\n", "took bread\n"}
	for _, c := range []struct {
		name   string
		args   func(t *testing.T) []string
		scheme string
		want   []string
	}{
		{"share group in go", func(*testing.T) []string {
			return []string{"go", "run", filepath.Join(examples, "go", "share")}
		}, "", []string{"did wash in delivery 1\n", "did fold in delivery 1\n", "did dry in delivery 2\n"}},
		{"queues in go", func(*testing.T) []string {
			return []string{"go", "-C", filepath.Join(examples, "go", "queues"), "run", "."}
		}, "amqp://", queues},
		{"patterns", func(*testing.T) []string {
			return []string{"go", "-C", filepath.Join(examples, "go", "patterns"), "run", "."}
		}, "amqp://", []string{
			"request-reply: ok\n", "publish-subscribe: ok\n", "pipeline: ok\n", "router-dealer: ok\n", "work-queue: ok\n", "retry: ok\n", "outbox: ok\n",
		}},
		{"queues in c", func(t *testing.T) []string {
			probe := exec.CommandContext(t.Context(), "cc", "-E", "-")
			probe.Stdin = strings.NewReader("#include <amqp.h>\n")
			if probe.Run() != nil {
				t.Skip("a C compiler or librabbitmq is missing (Debian: apt-get install gcc librabbitmq-dev)")
			}
			program := filepath.Join(t.TempDir(), "queues")
			cc := exec.CommandContext(t.Context(), "cc", "-Wall", "-Wextra", "-Werror", filepath.Join(examples, "c", "queues.c"), "-o", program, "-lrabbitmq")
			if out, err := cc.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			return []string{program}
		}, "amqp://", queues},
		{"queues in java", func(t *testing.T) []string {
			const jars = "/usr/share/java/"
			_, noJava := exec.LookPath("java")
			if _, noClient := os.Stat(jars + "amqp-client.jar"); noJava != nil || noClient != nil {
				t.Skip("Java or its client is missing (Debian: apt-get install default-jdk-headless librabbitmq-client-java)")
			}
			return []string{"java", "-cp", jars + "amqp-client.jar:" + jars + "slf4j-api.jar:" + jars + "slf4j-nop.jar", filepath.Join(examples, "java", "Queues.java")}
		}, "amqp://", queues},
	} {
		t.Run(c.name, func(t *testing.T) {
			args := c.args(t)
			cluster := harness.StartForTest(t, harness.Options{Nodes: 1})
			args = append(args, c.scheme+cluster.Bootstrap()[0])
			out, err := exec.CommandContext(deadline(t, 2*time.Minute), args[0], args[1:]...).CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			for _, want := range c.want {
				if !strings.Contains(string(out), want) {
					t.Errorf("%q is missing in\n%s", want, out)
				}
			}
		})
	}
}

// pythonWith finds an interpreter that has the module. Debian's own interpreter may not be the first in PATH.
func pythonWith(t *testing.T, module string) string {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.CommandContext(t.Context(), python, "-c", "import "+module).Run() == nil {
			return python
		}
	}
	t.Skipf("no python3 has %s (Debian: apt-get install python3-%s)", module, strings.ReplaceAll(module, "_", "-"))
	return ""
}

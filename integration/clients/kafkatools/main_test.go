package kafkatools

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// patience is how long a test waits for something that must happen. The machine may be busy.
const patience = 5 * time.Minute

// quickSettings only save time.
var quickSettings = []string{
	"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
}

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites downloads the programs before CI starts the tests that have timeouts.
func TestPrerequisites(t *testing.T) {
	installTools(t)
	installConnect(t)
}

func installTools(t *testing.T) (classPath string) {
	classPath, err := peers.InstallKafka(t.Context(), peers.KafkaVersion)
	skipIfUnavailable(t, err)
	return classPath
}

func installConnect(t *testing.T) (classPath string) {
	classPath, err := peers.InstallJars(t.Context(), "kafka-connect-"+peers.KafkaVersion,
		"org.apache.kafka:connect-runtime:"+peers.KafkaVersion, "org.apache.kafka:connect-file:"+peers.KafkaVersion,
		"org.slf4j:slf4j-simple:1.7.36")
	skipIfUnavailable(t, err)
	return classPath
}

func skipIfUnavailable(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, peers.ErrUnavailable) {
		t.Skip(err)
	}
	testkit.Must(t, err)
}

// java returns a command that runs until the test ends.
func java(t *testing.T, classPath, logLevel string, args ...string) *exec.Cmd {
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip("javac is not installed (Debian: apt-get install default-jdk-headless)")
	}
	options := []string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=" + logLevel, "-cp", classPath}
	return exec.CommandContext(t.Context(), "java", slices.Concat(strings.Fields(peers.LightJVM), options, args)...)
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// await waits until check returns nil.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	testkit.Must(t, harness.Until(deadline(t), 200*time.Millisecond, what, check))
}

// writeLines creates a temporary file, and returns its path.
func writeLines(t *testing.T, lines ...string) string {
	file, err := os.CreateTemp(t.TempDir(), "")
	testkit.Must(t, err)
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	testkit.Must(t, errors.Join(err, file.Close()))
	return file.Name()
}

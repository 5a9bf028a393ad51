package clitest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Flags win over --set, --set over the environment, the environment over the file.
func TestConfigPrecedence(t *testing.T) {
	file := filepath.Join(t.TempDir(), "balsa.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("num.partitions: 2\nnode.id: 2\nmessage.max.bytes: 2000\nbroker.rack: a\n"), 0o600))
	t.Setenv("BALSA_NUM_PARTITIONS", "3")
	t.Setenv("BALSA_NODE_ID", "3")
	t.Setenv("BALSA_MESSAGE_MAX_BYTES", "3000")
	var stdout, stderr bytes.Buffer
	code := cli.Run(t.Context(), []string{
		"balsa", "config", "show", "--config-file", file,
		"--set", "message.max.bytes=4000", "--set", "node.id=4", "--node-id", "5",
	}, strings.NewReader(""), &stdout, &stderr)
	if code != base.ExitOK {
		t.Fatal(stderr.String())
	}
	shown := map[string]string{}
	for line := range strings.Lines(stdout.String()) {
		if f := strings.Fields(line); len(f) >= 2 {
			shown[f[0]] = f[1]
		}
	}
	for name, want := range map[string]string{"num.partitions": "3", "message.max.bytes": "4000", "node.id": "5", "broker.rack": "a"} {
		if shown[name] != want {
			t.Errorf("%s is %q, want %q\n%s", name, shown[name], want, stdout.String())
		}
	}
}

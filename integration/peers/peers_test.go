package peers

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

// onlyTools makes the given shell scripts the only programs in PATH, and empties the directory of installations.
func onlyTools(t *testing.T, scripts map[string]string) {
	if runtime.GOOS == "windows" {
		t.Skip("the stand-ins for the tools are shell scripts")
	}
	bin := t.TempDir()
	for name, script := range scripts {
		testkit.Must(t, os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	t.Setenv("PATH", bin)
	t.Setenv("BALSA_PEERS_DIR", t.TempDir())
}

func TestOnlyMissingToolsAndRegistriesMakeAPeerUnavailable(t *testing.T) {
	for _, c := range []struct {
		name, packageManager, kafka, rabbitMQ string
		unavailable                           bool
	}{
		{"no tool", "", "mvn is not installed", "micromamba is not installed", true},
		{"no registry", "echo Connection refused; exit 1", "cannot reach Maven Central", "cannot reach conda-forge", true},
		{"no such version", "echo no such version; exit 1", "no such version", "no such version", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			tools := map[string]string{"java": "exit 1"}
			if c.packageManager != "" {
				tools["mvn"], tools["micromamba"] = c.packageManager, c.packageManager
			}
			onlyTools(t, tools)
			_, kafka := StartKafka(t.Context(), t.TempDir())
			_, rabbitMQ := StartRabbitMQ(t.Context(), t.TempDir(), false)
			for want, err := range map[string]error{c.kafka: kafka, c.rabbitMQ: rabbitMQ} {
				if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, ErrUnavailable) != c.unavailable {
					t.Errorf("got %v; want %q, unavailable: %v", err, want, c.unavailable)
				}
			}
		})
	}
}

func TestInstalledPeersNeedNoPackageManager(t *testing.T) {
	onlyTools(t, nil)
	dir := os.Getenv("BALSA_PEERS_DIR")
	testkit.Must(t, os.MkdirAll(filepath.Join(dir, "jars-1", "lib"), 0o755))
	testkit.Must(t, os.MkdirAll(filepath.Join(dir, "some-server-1.2", ".complete"), 0o755))
	_, err := InstallJars(t.Context(), "jars-1", "group:artifact:1")
	testkit.Must(t, err)
	_, err = conda.Install(t.Context(), "some-server==1.2")
	testkit.Must(t, err)
	if _, err := conda.Install(t.Context(), "some-server==1.3"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("another version counts as installed: %v", err)
	}
}

package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A Go panic exits with status 2, as invalid settings do. systemd must restart the broker after either.
func TestUnitRestartsAfterAPanic(t *testing.T) {
	unit, err := os.ReadFile(filepath.Join("..", "..", "deploy", "systemd", "balsa.service"))
	testkit.Must(t, err)
	if !strings.Contains(string(unit), "\nRestart=on-failure\n") || strings.Contains(string(unit), "\nRestartPreventExitStatus=") {
		t.Error("a broker that panicked stays down")
	}
}

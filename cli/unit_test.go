package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Go ends a process that panics with status 2, which is also that of wrong settings. systemd has to start the broker again after either.
func TestUnitRestartsAfterAPanic(t *testing.T) {
	unit, err := os.ReadFile(filepath.Join("..", "deploy", "systemd", "balsa.service"))
	testkit.Must(t, err)
	if !strings.Contains(string(unit), "\nRestart=on-failure\n") || strings.Contains(string(unit), "\nRestartPreventExitStatus=") {
		t.Error("a broker that panicked stays down")
	}
}

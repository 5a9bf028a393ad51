//go:build integration

// Package workflows checks the files in .github/workflows.
package workflows

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

// If shellcheck is installed, actionlint also checks the scripts in the workflows.
func TestActionlint(t *testing.T) {
	files, err := filepath.Glob("../../.github/workflows/*.yml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no workflows: %v", err)
	}
	actionlint := filepath.Join(conda.Bin(t, "actionlint==1.7.12"), "actionlint")
	if out, err := exec.CommandContext(t.Context(), actionlint, files...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

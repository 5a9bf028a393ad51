package compose

import (
	"os"
	"regexp"
	"testing"
)

// The manual's steps for a mirror between two clusters of balsa dev work as printed, on the default ports.
func TestMirrorBetweenDevClusters(t *testing.T) {
	if !isolated(t) {
		return
	}
	page, err := os.ReadFile("../../docs/local.md")
	must(t, err)
	steps := regexp.MustCompile(`(?s)## Try a mirror and a switch\n.*?\n\n(    .*?)\n\n`).FindSubmatch(page)
	if steps == nil {
		t.Fatal("docs/local.md has no steps for a mirror")
	}

	sh := newShell(t)
	sh("set -e -o pipefail\n"+string(steps[1]), "\neast\nwest\n")
	sh("balsa dev purge --data-dir east && balsa dev purge --data-dir west", "")
}

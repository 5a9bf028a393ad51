package config

import (
	"os"
	"strings"
	"testing"
)

func TestMirrorsPageHasEverySetting(t *testing.T) {
	page, err := os.ReadFile("../docs/mirror-rules.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range MirrorSettings() {
		if !strings.Contains(string(page), "`"+s.Name+"`") {
			t.Errorf("mirror-rules.md lacks %s", s.Name)
		}
	}
}

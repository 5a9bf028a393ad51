package cli

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// A binary of `go install` has the version of its module, though no linker flag set it.
func TestBuildVersion(t *testing.T) {
	for _, c := range []struct {
		main     string
		settings []debug.BuildSetting
		version  string
		commit   string
	}{
		{main: "v1.2.3", version: "v1.2.3"},
		{main: "(devel)", version: "dev"},
		{main: "", version: "dev"},
		{
			main: "v1.2.4-0.20261222050240-49aa284f1c2d", settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "49aa284f1c2d99887766"}},
			version: "v1.2.4-0.20261222050240-49aa284f1c2d", commit: "49aa284f1c2d",
		},
	} {
		version, commit := buildVersion(&debug.BuildInfo{Main: debug.Module{Version: c.main}, Settings: c.settings})
		if version != c.version || commit != c.commit {
			t.Errorf("%q: %q %q, want %q %q", c.main, version, commit, c.version, c.commit)
		}
	}
}

// A command that prints data prints it as JSON too.
func TestJSONEverywhere(t *testing.T) {
	// The exports print JSON only.
	without := []string{"serve", "completion", "cert create", "definitions export", "schema export"}
	eachLeaf(testApp().Commands, nil, func(path []string, c *cli.Command) {
		has := slices.ContainsFunc(c.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), "output") })
		if name := strings.Join(path, " "); has == slices.Contains(without, name) {
			t.Errorf("%s: has --output: %v", name, has)
		}
	})
}

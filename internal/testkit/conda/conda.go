// Package conda installs programs from conda-forge for tests, with micromamba.
package conda

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// Bin installs packages as Install does, and returns the directory of their programs. It skips the test if micromamba
// is missing or conda-forge is unreachable.
func Bin(t testing.TB, specs ...string) string {
	t.Helper()
	prefix, err := Install(t.Context(), specs...)
	if errors.Is(err, install.ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(prefix, "bin")
}

// Install installs packages, given as in "etcd==3.4.16", and returns the prefix of their environment. Each list of
// specs has its own environment, which later calls reuse without network access. Calls may overlap.
func Install(ctx context.Context, specs ...string) (string, error) {
	name := strings.NewReplacer("==", "-", "=", "_").Replace(strings.Join(specs, "_"))
	prefix, err := install.Dir(url.QueryEscape(name))
	if err != nil {
		return "", err
	}
	complete := filepath.Join(prefix, ".complete")
	if _, err := os.Stat(complete); err == nil {
		return prefix, nil
	}
	if err := install.RequireTool("micromamba", "it installs "+strings.Join(specs, ", ")); err != nil {
		return "", err
	}
	unlock, err := install.Lock(ctx, prefix)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(complete); err == nil {
		return prefix, nil
	}
	if err := os.RemoveAll(prefix); err != nil { // the remains of an interrupted installation
		return "", err
	}
	args := []string{"create", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge"}
	if err := install.Download(ctx, "", "conda-forge", "micromamba", append(args, specs...)...); err != nil {
		return "", err
	}
	return prefix, os.WriteFile(complete, nil, 0o644)
}

// Version returns the version of a package in an environment, or "" if the package is not installed.
func Version(prefix, name string) string {
	records, _ := filepath.Glob(filepath.Join(prefix, "conda-meta", name+"-[0-9]*.json")) // NAME-VERSION-BUILD.json
	if len(records) == 0 {
		return ""
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(records[0]), name+"-"), "-")
	return version
}

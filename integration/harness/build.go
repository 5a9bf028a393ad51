package harness

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

var (
	buildOnce sync.Once
	buildPath string
	errBuild  error
)

// Build returns the path of the binary under test. It uses $BALSA_BIN if that is set, and otherwise builds this module
// once per process.
func Build() (string, error) {
	if p := os.Getenv("BALSA_BIN"); p != "" {
		return p, nil
	}
	buildOnce.Do(func() {
		dir, err := os.MkdirTemp("", "balsa-bin-")
		if err != nil {
			errBuild = err
			return
		}
		buildPath = filepath.Join(dir, "balsa")
		cmd := exec.Command("go", "build", "-o", buildPath, "github.com/balsa-broker/balsa")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			errBuild = fmt.Errorf("build balsa: %w\n%s", err, out)
		}
	})
	return buildPath, errBuild
}

// ErrNoCommit means that the repository does not contain a commit, for example because it is a shallow clone.
var ErrNoCommit = errors.New("the commit is not in this repository")

// BuildCommit returns the path of the binary of a commit (a hash or a tag). The binary is built once, and kept in the
// user's cache directory.
func BuildCommit(ctx context.Context, commit string) (string, error) {
	out, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel", "--verify", commit+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s: %w", ErrNoCommit, commit, err)
	}
	repository, hash, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "balsa-releases", hash)
	bin := filepath.Join(dir, "balsa-"+url.PathEscape(commit)) // The binary reports this name as its version.
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	tree, err := os.MkdirTemp(dir, "source-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(tree) }()
	flags := "-s -w -X github.com/balsa-broker/balsa/cli.Version=" + commit
	for _, args := range [][]string{
		{"git", "-C", repository, "archive", "--output", filepath.Join(tree, "source.tar"), hash},
		{"tar", "-xf", "source.tar"},
		{"go", "build", "-trimpath", "-buildvcs=false", "-ldflags", flags, "-o", "balsa", "."},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
		}
	}
	return bin, os.Rename(filepath.Join(tree, "balsa"), bin)
}

// RemoveBuild removes the binary that Build created. Call it once, when no broker is running.
func RemoveBuild() {
	if buildPath != "" {
		_ = os.RemoveAll(filepath.Dir(buildPath))
	}
}

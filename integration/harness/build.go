package harness

import (
	"context"
	"errors"
	"fmt"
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

// BuildCommit builds the binary of a commit (a hash or a tag) into dir, using a temporary worktree, and returns its
// path.
func BuildCommit(ctx context.Context, dir, commit string) (string, error) {
	do := func(in, name string, args ...string) error {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir, cmd.Env = in, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
		}
		return nil
	}
	if err := do("", "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return "", fmt.Errorf("%w: %s: %w", ErrNoCommit, commit, err)
	}
	tree, err := filepath.Abs(filepath.Join(dir, "tree-"+commit))
	if err != nil {
		return "", err
	}
	if err := do("", "git", "worktree", "add", "--quiet", "--detach", tree, commit); err != nil {
		return "", err
	}
	bin := filepath.Join(filepath.Dir(tree), "balsa-"+commit)
	err = do(tree, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-X github.com/balsa-broker/balsa/cli.Version="+commit, "-o", bin, ".")
	return bin, errors.Join(err, do("", "git", "worktree", "remove", "--force", tree))
}

// RemoveBuild removes the binary that Build created. Call it once, when no broker is running.
func RemoveBuild() {
	if buildPath != "" {
		_ = os.RemoveAll(filepath.Dir(buildPath))
	}
}

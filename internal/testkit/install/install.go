// Package install has the common steps with which tests install programs from package registries.
//
// A program is installed on first use, into $BALSA_PEERS_DIR or else into balsa-peers in the user's cache directory.
package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
)

// ErrUnavailable means that a program cannot be installed, because a tool is missing or a registry is unreachable.
var ErrUnavailable = errors.New("unavailable")

// Dir returns the absolute path of the directory for the named installation.
func Dir(name string) (string, error) {
	if dir := os.Getenv("BALSA_PEERS_DIR"); dir != "" {
		return filepath.Abs(filepath.Join(dir, name))
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("%w: set BALSA_PEERS_DIR: %w", ErrUnavailable, err)
	}
	return filepath.Join(cache, "balsa-peers", name), nil
}

// RequireTool returns ErrUnavailable if tool is not in PATH. hint says how to get it.
func RequireTool(tool, hint string) error {
	if _, err := exec.LookPath(tool); err != nil {
		return fmt.Errorf("%w: %s is not installed (%s)", ErrUnavailable, tool, hint)
	}
	return nil
}

// unreachable matches what Go, Maven, npm, pip and micromamba print when they cannot connect to their registry.
var unreachable = regexp.MustCompile(`(?i)unknown host|resolve (host|proxy)|name resolution|` +
	`name or service not known|network is unreachable|no route to host|connection refused|` +
	`(n't|not|failed to) connect|timed out|no such host|` +
	`\b(ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ENETUNREACH|EHOSTUNREACH|ETIMEDOUT)\b`)

// Download runs a package manager in dir. An unreachable registry results in ErrUnavailable. Any other failure, such as
// a version that does not exist, is an ordinary error.
func Download(ctx context.Context, dir, registry, tool string, args ...string) error {
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	if reason := unreachable.Find(out); reason != nil {
		return fmt.Errorf("%w: %s cannot reach %s (%s)", ErrUnavailable, tool, registry, reason)
	}
	return fmt.Errorf("%s: %w\n%s", cmd.Path, err, out[max(0, len(out)-2000):])
}

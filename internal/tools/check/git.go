package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

func git(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// gitFiles runs a command of git that lists files.
func gitFiles(ctx context.Context, command string, args ...string) ([]string, error) {
	out, err := git(ctx, append([]string{command, "-z"}, args...)...)
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), err
}

// changedFiles lists the files of the working tree that differ from a commit, including deleted and untracked ones.
// A renamed file is listed under both names.
func changedFiles(ctx context.Context, commit string) ([]string, error) {
	changed, err := gitFiles(ctx, "diff", "--name-only", "--no-renames", commit, "--")
	if err != nil {
		return nil, err
	}
	untracked, err := gitFiles(ctx, "ls-files", "--others", "--exclude-standard")
	return append(changed, untracked...), err
}

// cleanCommit returns the commit that equals the working tree, or "" if there are uncommitted changes.
func cleanCommit(ctx context.Context) string {
	if changed, err := changedFiles(ctx, "HEAD"); err != nil || len(changed) > 0 {
		return ""
	}
	commit, _ := git(ctx, "rev-parse", "HEAD")
	return commit
}

// findBase returns the commit after which all work counts as the change, or an error that says why there is none.
//
// Without a named commit, it uses the latest ancestor that has passed on this machine. A remote branch is no evidence,
// because a clone of unchecked work has that work in origin/main too.
func findBase(ctx context.Context, named string, passed []string) (string, error) {
	if named != "" {
		return git(ctx, "merge-base", "--end-of-options", named, "HEAD")
	}

	ancestors, err := git(ctx, "rev-list", "--topo-order", "HEAD")
	if err != nil {
		return "", err
	}
	// A commit is never its own base, so a second run checks the same change again.
	current := cleanCommit(ctx)
	for commit := range strings.FieldsSeq(ancestors) {
		if commit != current && slices.Contains(passed, commit) {
			return commit, nil
		}
	}
	return "", errNoBase
}

var errNoBase = errors.New("no earlier commit has passed on this machine, and BASE names none (try BASE=origin/main)")

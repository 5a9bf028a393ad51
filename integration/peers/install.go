package peers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// installDir returns the absolute path of the directory in which the named peer is installed.
func installDir(name string) (string, error) {
	if dir := os.Getenv("BALSA_PEERS_DIR"); dir != "" {
		return filepath.Abs(filepath.Join(dir, name))
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("%w: set BALSA_PEERS_DIR: %w", ErrUnavailable, err)
	}
	return filepath.Join(cache, "balsa-peers", name), nil
}

// requireTool returns ErrUnavailable if tool is not in PATH. hint says how to get it.
func requireTool(tool, hint string) error {
	if _, err := exec.LookPath(tool); err != nil {
		return fmt.Errorf("%w: %s is not installed (%s)", ErrUnavailable, tool, hint)
	}
	return nil
}

// unreachable matches what Maven, pip and micromamba print when they cannot connect to their registry.
var unreachable = regexp.MustCompile(`(?i)unknown host|resolve (host|proxy)|name resolution|name or service not known|` +
	`network is unreachable|no route to host|connection refused|(n't|not|failed to) connect|timed out`)

// download runs a package manager in dir. An unreachable registry results in ErrUnavailable. Any other failure, such as
// a version that does not exist, is an ordinary error.
func download(ctx context.Context, dir, registry, tool string, args ...string) error {
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = dir
	out, err := output(cmd)
	if reason := unreachable.Find(out); err != nil && reason != nil {
		return fmt.Errorf("%w: %s cannot reach %s (%s)", ErrUnavailable, tool, registry, reason)
	}
	return err
}

// InstallJars installs Maven artifacts, given as GROUP:ARTIFACT:VERSION, with their dependencies. It returns the class
// path. The name must change whenever the artifacts do.
func InstallJars(ctx context.Context, name string, artifacts ...string) (string, error) {
	dir, err := installDir(name)
	if err != nil {
		return "", err
	}
	lib := filepath.Join(dir, "lib")
	classPath := filepath.Join(lib, "*")
	if _, err := os.Stat(lib); err == nil {
		return classPath, nil
	}
	if err := requireTool("mvn", "Debian: apt-get install maven"); err != nil {
		return "", err
	}
	unlock, err := lockInstall(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(lib); err == nil {
		return classPath, nil
	}
	var pom strings.Builder
	pom.WriteString("<project><modelVersion>4.0.0</modelVersion><groupId>balsa</groupId><artifactId>peer</artifactId>" +
		"<version>1</version><packaging>pom</packaging><dependencies>\n")
	for _, artifact := range artifacts {
		part := strings.Split(artifact, ":")
		fmt.Fprintf(&pom, "<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>\n",
			part[0], part[1], part[2])
	}
	pom.WriteString("</dependencies></project>\n")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "pom.xml"), []byte(pom.String()), 0o644); err != nil {
		return "", err
	}
	// Download into a temporary directory and rename it, so that an interrupted download is not mistaken for an
	// installation.
	partial := lib + ".partial"
	err = download(ctx, dir, "Maven Central", "mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies",
		"-DoutputDirectory="+partial)
	if err != nil {
		return "", err
	}
	return classPath, os.Rename(partial, lib)
}

// InstallWheel installs a binary package from PyPI for python3, and returns the directory for PYTHONPATH.
func InstallWheel(ctx context.Context, name, version string) (string, error) {
	const printTag = "import pip, sys; print(sys.implementation.cache_tag)"
	tag, err := exec.CommandContext(ctx, "python3", "-c", printTag).Output()
	if err != nil {
		return "", fmt.Errorf("%w: pip is not installed (Debian: apt-get install python3-pip): %w", ErrUnavailable, err)
	}
	dir, err := installDir(name + "-" + version + "-" + strings.TrimSpace(string(tag)))
	if err != nil {
		return "", err
	}
	unlock, err := lockInstall(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	partial := dir + ".partial"
	err = download(ctx, "", "PyPI", "python3", "-m", "pip", "install", "--quiet", "--retries=1", "--upgrade",
		"--only-binary=:all:", "--target", partial, name+"=="+version)
	if err != nil {
		return "", err
	}
	return dir, os.Rename(partial, dir)
}

// installConda installs a package from conda-forge into an environment of its own, and returns the environment's
// prefix. It replaces an installation that is incomplete or has another version.
func installConda(ctx context.Context, name, version string) (string, error) {
	prefix, err := installDir(name)
	if err != nil {
		return "", err
	}
	if condaVersion(prefix, name) == version {
		return prefix, nil
	}
	if err := requireTool("micromamba", "it installs "+name+" from conda-forge"); err != nil {
		return "", err
	}
	// Parallel tests need the same package, and would otherwise delete or overwrite the installation in progress.
	unlock, err := lockInstall(ctx, prefix)
	if err != nil {
		return "", err
	}
	defer unlock()
	if condaVersion(prefix, name) == version {
		return prefix, nil
	}
	if err := os.RemoveAll(prefix); err != nil {
		return "", err
	}
	return prefix, download(ctx, "", "conda-forge", "micromamba", "create", "--yes", "--prefix", prefix,
		"--override-channels", "--channel", "conda-forge", name+"=="+version)
}

// condaVersion returns the version of a package in an environment, or "" if the package is not installed.
func condaVersion(prefix, name string) string {
	records, _ := filepath.Glob(filepath.Join(prefix, "conda-meta", name+"-[0-9]*.json")) // NAME-VERSION-BUILD.json
	if len(records) == 0 {
		return ""
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(records[0]), name+"-"), "-")
	return version
}

// Dist builds a release of Balsa: `make dist VERSION=v0.1.0`. It builds the commit HEAD, without uncommitted changes,
// for every target, and writes these files into one directory:
//
//	balsa-VERSION-OS-ARCH.tar.gz     binary, man page, completions, licences and files from deploy/ (.zip for Windows)
//	balsa-VERSION-OS-ARCH.cdx.json   the modules linked into the binary, in CycloneDX format
//	balsa_VERSION_ARCH.deb, balsa-VERSION-1.ARCH.rpm
//	SHA256SUMS
//
// The same commit, version and Go release give the same bytes on every machine and in every directory: all times are
// the commit's, names are sorted, the owner is root, and paths are trimmed. Dist is a separate module, so that its
// dependencies stay out of the product's go.mod.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

const module = "github.com/balsa-broker/balsa"

// target is a platform that Balsa is built for. On Windows, only the client commands and `balsa dev` are supported.
type target struct{ os, arch string }

func (t target) String() string { return t.os + "-" + t.arch }

// internal/tools/notices has the same list.
var targets = []target{
	{"darwin", "amd64"},
	{"darwin", "arm64"},
	{"linux", "amd64"},
	{"linux", "arm64"},
	{"windows", "amd64"},
	{"windows", "arm64"},
}

// release describes the release being built.
type release struct {
	version, commit string
	time            time.Time // the commit time, in UTC
	source          string    // the directory with the commit's files
	out             string
}

// versionForm matches the versions that package managers can sort, such as v1.2.3 and v1.2.3-rc.1.
var versionForm = regexp.MustCompile(`^v(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)(-[0-9A-Za-z.]+)?$`)

func main() {
	version := flag.String("version", "", "the release's `VERSION`, v1.2.3 or v1.2.3-rc.1")
	out := flag.String("out", "dist", "`DIRECTORY` for the release; the files of an earlier release are removed")
	repository := flag.String("repository", ".", "`DIRECTORY` of the git work tree")
	only := flag.String("only", "", "`OS-ARCH,...` instead of all targets")
	flag.Parse()
	if err := run(*version, *out, *repository, *only); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

func run(version, out, repository, only string) error {
	if !versionForm.MatchString(version) {
		return fmt.Errorf("version %q: want v1.2.3 or v1.2.3-rc.1 (make dist VERSION=v0.1.0)", version)
	}
	wanted := targets
	if only != "" {
		wanted = nil
		for name := range strings.SplitSeq(only, ",") {
			i := slices.IndexFunc(targets, func(t target) bool { return t.String() == name })
			if i < 0 {
				return fmt.Errorf("no target %q; there are %v", name, targets)
			}
			wanted = append(wanted, targets[i])
		}
	}
	work, err := os.MkdirTemp("", "balsa-dist-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	r := &release{version: version, source: filepath.Join(work, "source")}
	if r.out, err = filepath.Abs(out); err != nil {
		return err
	}
	if err := r.export(repository); err != nil {
		return err
	}
	if err := emptyOut(r.out); err != nil {
		return err
	}
	extras, err := r.extras(filepath.Join(work, "host"))
	if err != nil {
		return err
	}
	for _, t := range wanted {
		begin := time.Now()
		binary := filepath.Join(work, t.String(), "balsa")
		if t.os == "windows" {
			binary += ".exe"
		}
		if err := r.build(t, binary); err != nil {
			return err
		}
		if err := r.archive(t, binary, extras); err != nil {
			return err
		}
		if err := r.sbom(t, binary); err != nil {
			return err
		}
		if t.os == "linux" {
			if err := r.packages(t, binary, extras); err != nil {
				return err
			}
		}
		fmt.Printf("%-14s %.1fs\n", t, time.Since(begin).Seconds())
	}
	return r.sums()
}

// export writes the files of HEAD into the source directory, and sets the commit's hash and time.
func (r *release) export(repository string) error {
	described, err := git(repository, "log", "-1", "--format=%H %ct")
	if err != nil {
		return err
	}
	hash, seconds, _ := strings.Cut(strings.TrimSpace(string(described)), " ")
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("the commit's time: %w", err)
	}
	r.commit, r.time = hash[:12], time.Unix(unix, 0).UTC()
	if changed, err := git(repository, "status", "--porcelain"); err != nil {
		return err
	} else if len(changed) > 0 {
		fmt.Fprintf(os.Stderr, "dist: these uncommitted changes are not part of the release:\n%s", changed)
	}
	tarball, err := git(repository, "archive", "--format=tar", "HEAD")
	if err != nil {
		return err
	}
	return unpack(tarball, r.source, r.time)
}

func git(dir string, args ...string) ([]byte, error) {
	return command(dir, nil, "git", args...)
}

func command(dir string, env []string, name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, stderr.Bytes())
	}
	return out, nil
}

// build builds the binary as `make build` does, and pins every variable that could differ between machines.
func (r *release) build(t target, binary string) error {
	env := []string{
		"CGO_ENABLED=0", "GOOS=" + t.os, "GOARCH=" + t.arch, "GOAMD64=v1", "GOARM64=v8.0",
		"GOFLAGS=", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off", "PWD=" + r.source,
	}
	flags := fmt.Sprintf("-s -w -buildid= -X %s/cli.Version=%s -X %s/cli.Commit=%s", module, r.version, module, r.commit)
	_, err := command(r.source, env, "go", "build", "-trimpath", "-buildvcs=false", "-gcflags=all=-dwarf=false",
		"-ldflags", flags, "-o", binary, ".")
	return err
}

// extras generates the man page and the shell completions, with a binary built for this machine.
func (r *release) extras(dir string) (map[string][]byte, error) {
	binary := filepath.Join(dir, "balsa")
	if err := r.build(target{runtime.GOOS, runtime.GOARCH}, binary); err != nil {
		return nil, err
	}
	out := map[string][]byte{}
	for name, args := range map[string][]string{
		"man/balsa.1":            {"__man"},
		"completions/balsa.bash": {"completion", "bash"},
		"completions/_balsa":     {"completion", "zsh"},
		"completions/balsa.fish": {"completion", "fish"},
	} {
		text, err := command(dir, nil, binary, args...)
		if err != nil {
			return nil, err
		}
		out[name] = text
	}
	return out, nil
}

// emptyOut creates the output directory, and removes the files of an earlier release from it. Other files are kept.
func emptyOut(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, pattern := range []string{"balsa-v*", "balsa_*.deb", "balsa-*.rpm", "SHA256SUMS"} {
		old, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return err
		}
		for _, name := range old {
			if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

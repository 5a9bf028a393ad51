package image

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// stage is the last stage of the Dockerfile.
type stage struct {
	copies                            []copyStep
	user, volume, labels              string
	env, entrypoint, cmd, healthCheck []string
}

type copyStep struct{ from, to, owner string }

// readStage parses the Dockerfile of a build context. It fails on an instruction that it does not know.
func readStage(t testing.TB, dir string) (s stage) {
	_, text, _ := strings.Cut(string(value(os.ReadFile(filepath.Join(dir, "Dockerfile")))(t)), "FROM scratch\n")
	lists := map[string]*[]string{"ENTRYPOINT": &s.entrypoint, "CMD": &s.cmd, "HEALTHCHECK": &s.healthCheck}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		switch instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " "); instruction {
		case "", "#", "ARG", "EXPOSE":
		case "COPY":
			words, owner := strings.Fields(strings.TrimPrefix(rest, "--from=build ")), "0:0"
			if given, ok := strings.CutPrefix(words[0], "--chown="); ok {
				words, owner = words[1:], given
			}
			s.copies = append(s.copies, copyStep{filepath.Join(dir, words[0]), words[1], owner})
		case "ENV":
			s.env = append(s.env, strings.Fields(rest)...)
		case "USER":
			s.user = rest
		case "VOLUME":
			s.volume = rest
		case "LABEL":
			s.labels += rest
		case "ENTRYPOINT", "CMD", "HEALTHCHECK":
			testkit.Must(t, json.Unmarshal([]byte(rest[strings.Index(rest, "["):]), lists[instruction]))
		default:
			t.Fatalf("unknown instruction: %s", line)
		}
	}
	return s
}

func TestLabelsAndLicences(t *testing.T) {
	s := readStage(t, buildContext(t))
	for _, label := range []string{"title", "description", "source", "licenses", "version", "revision"} {
		contains(t, s.labels, "org.opencontainers.image."+label+"=")
	}
	for _, c := range s.copies {
		if c.to == "/usr/share/doc/balsa" {
			must(t, "cmp", repository+"/LICENSE", c.from+"/LICENSE")
			must(t, "cmp", repository+"/NOTICES", c.from+"/NOTICES")
			return
		}
	}
	t.Error("the image has no licences")
}

// fakeTools returns an environment in which go and docker only report how they were called.
func fakeTools(t *testing.T) []string {
	dir := t.TempDir()
	for name, script := range map[string]string{
		"go": `all="$*"; for word; do [ "$last" != -o ] || file=$word; last=$word; done
			[ -z "$file" ] || { mkdir -p "${file%/*}"; echo "$GOOS/$GOARCH cgo=$CGO_ENABLED $all" >"$file"; }`,
		"docker": `if [ "$1" = version ]; then echo riscv64; else echo "called docker $*"; fi`,
	} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755))
	}
	return []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "VERSION=v1.2.3"}
}

func TestMakeImageBuildsForTheEngine(t *testing.T) {
	bin := t.TempDir()
	cmd := exec.Command("make", "-C", repository, "image", "BIN="+bin)
	cmd.Env = append(fakeTools(t), "GOOS=darwin", "GOARCH=arm64")
	contains(t, value(output(cmd))(t), "called docker build --build-arg VERSION=v1.2.3")
	contains(t, must(t, "cat", bin+"/image/out/balsa"), "linux/riscv64 cgo=0")
	if from := must(t, "grep", "^FROM", bin+"/image/Dockerfile"); from != "FROM scratch AS build\nFROM scratch" {
		t.Errorf("the build needs a registry:\n%s", from)
	}
}

// runFirstStage runs the first stage in a build context, without its compiler. It returns the directory of the results.
func runFirstStage(t *testing.T, dir string) string {
	out := filepath.Join(t.TempDir(), "out")
	text, _, _ := strings.Cut(must(t, "cat", repository+"/Dockerfile"), "\nFROM scratch\n")
	minor := must(t, "sed", "-n", `s/^go \(1\.[0-9]*\).*/\1/p`, repository+"/go.mod")
	contains(t, text, "FROM golang:"+minor+" AS build")
	script := "umask 022\n"
	for line := range strings.Lines(strings.NewReplacer("\\\n", "", " /out/", " "+out+"/").Replace(text)) {
		switch instruction, rest, _ := strings.Cut(line, " "); {
		case instruction == "RUN":
			script += rest
		case instruction == "COPY" && strings.Contains(rest, out):
			script += "mkdir -p " + rest[strings.Index(rest, out):] + "cp " + rest
		}
	}
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, fakeTools(t)
	value(output(cmd))(t)
	return out
}

// Compose passes no build argument.
func TestFirstStageFindsTheCommit(t *testing.T) {
	const commit, onBranch = "0123456789abcdef0123456789abcdef01234567", "echo ref: refs/heads/main >.git/HEAD; "
	for prepare, want := range map[string]string{
		"echo $1 >.git/HEAD":                                   commit[:12],
		onBranch + "echo $1 >.git/refs/heads/main":             commit[:12],
		onBranch + "echo $1 refs/heads/main >.git/packed-refs": commit[:12],
		"rm -r .git": "",
	} {
		dir := t.TempDir()
		const clone = `cd "$0"; mkdir -p .git/refs/heads; touch CHANGELOG.md LICENSE NOTICES; `
		must(t, "sh", "-ec", clone+prepare, dir, commit)
		contains(t, must(t, "cat", runFirstStage(t, dir)+"/balsa"), "cli.Commit="+want+" ")
	}
	ignored := must(t, "cat", repository+"/.dockerignore")
	contains(t, ignored, "!.git/HEAD\n", "!.git/packed-refs\n", "!.git/refs/heads\n")
}

// The first stage must produce the files with which all other tests run. Only its compiler is replaced.
func TestFirstStageNeedsOnlyAClone(t *testing.T) {
	out := runFirstStage(t, repository)
	contains(t, must(t, "cat", out+"/balsa"), "cgo=0", "github.com/balsa-broker/balsa/cli.Version=v1.2.3")
	must(t, "chmod", "755", out+"/balsa")
	list := func(dir string) string { return must(t, "sh", "-c", `find "$0" -printf '%P %m\n' | sort`, dir) }
	if got, want := list(out), list(buildContext(t)+"/out"); got != want {
		t.Errorf("the first stage has\n%s\nbut context.sh has\n%s", got, want)
	}
}

func TestContextHasTheSourcesAndNoSecrets(t *testing.T) {
	ignored := must(t, "grep", "^[^#]", repository+"/.dockerignore")
	contains(t, ignored, "**/secure\n", "**/balsa-data\n", "**/balsa-dev\n", ".git\n", "bin\n", "dist\n")
	packages := must(t, "go", "-C", repository, "list", "-deps", ".")
	for name := range strings.FieldsSeq(packages) {
		dir, own := strings.CutPrefix(name+"/", "github.com/balsa-broker/balsa/")
		for pattern := range strings.FieldsSeq(ignored) {
			base, anywhere := strings.CutPrefix(pattern+"/", "**")
			if own && (strings.HasPrefix(dir, base) || (anywhere && strings.Contains("/"+dir, base))) {
				t.Errorf("%s excludes %s", pattern, name)
			}
		}
	}
}
